//! Reads slowly from a connection whose calls are refused for lack of resources.
//!
//! A refusal takes almost as much CPU time as a call. A client that repeats thousands of refused calls at once would keep the
//! node as busy as it likes. So each refusal adds to a debt of its connection, which time pays off. While the debt is high,
//! the node pauses between its reads, and the calls stay in the socket. Responses are still sent.

use std::{
    pin::Pin,
    sync::atomic::{AtomicU32, Ordering},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use tokio::time::Sleep;

use crate::clock;

/// The debt for one refusal.
const REFUSAL_COST: Duration = Duration::from_millis(1);

/// A debt up to this causes no pause.
const FREE_DEBT: Duration = Duration::from_millis(250);

/// The longest pause. Client libraries suspect a node that does not answer a probe or a renewal in twice this time.
const PAUSE_MAX: Duration = Duration::from_millis(250);

/// The refusals of a connection that are not in its debt yet.
#[derive(Debug, Default)]
pub(super) struct Refusals(AtomicU32);

impl Refusals {
    pub(super) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn take(&self) -> u32 {
        // Most connections never have one, and then need no write.
        match self.0.load(Ordering::Relaxed) {
            0 => 0,
            _ => self.0.swap(0, Ordering::Relaxed),
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When the debt is paid off.
    paid_at: Option<Instant>,
    pause: Option<Pin<Box<Sleep>>>,
    /// After a pause, the node reads all that has arrived. So a ping or a single call waits for one pause at most.
    is_catching_up: bool,
}

impl Pace {
    /// Ready if the connection may be read.
    pub(super) fn poll_ready(
        &mut self,
        refusals: &Refusals,
        context: &mut Context<'_>,
    ) -> Poll<()> {
        if self.pause.is_none() && !self.is_catching_up {
            let count = refusals.take();
            if count > 0 {
                let pause = self.add_debt(count, clock::now());
                self.pause = pause.map(|pause| Box::pin(tokio::time::sleep(pause)));
            }
        }
        if let Some(pause) = &mut self.pause {
            ready!(pause.as_mut().poll(context));
            (self.pause, self.is_catching_up) = (None, true);
        }
        Poll::Ready(())
    }

    /// There was nothing more to read.
    pub(super) fn caught_up(&mut self) {
        self.is_catching_up = false;
    }

    /// Returns how long to pause.
    fn add_debt(&mut self, refusals: u32, now: Instant) -> Option<Duration> {
        let before = self.paid_at.unwrap_or(now).saturating_duration_since(now);
        let debt = (before + REFUSAL_COST * refusals).min(FREE_DEBT + PAUSE_MAX);
        self.paid_at = Some(now + debt);
        (debt > FREE_DEBT).then(|| debt - FREE_DEBT)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_refusals_in_a_short_time_cause_a_pause() {
        let (mut pace, start) = (Pace::default(), clock::now());
        let ms = Duration::from_millis;
        assert_eq!(pace.add_debt(250, start), None);
        assert_eq!(pace.add_debt(100, start + ms(100)), None);
        assert_eq!(pace.add_debt(30, start + ms(100)), Some(ms(30)));
        assert_eq!(pace.add_debt(u32::MAX, start + ms(200)), Some(PAUSE_MAX));
        assert_eq!(pace.add_debt(250, start + ms(700)), None);
    }

    #[tokio::test]
    async fn further_refusals_wait_until_the_connection_was_read() {
        let (mut pace, refusals) = (Pace::default(), Refusals::default());
        let refuse = || (0..1_000).for_each(|_| refusals.add());
        let mut context = Context::from_waker(std::task::Waker::noop());
        refuse();
        assert!(pace.poll_ready(&refusals, &mut context).is_pending());
        refuse();
        std::future::poll_fn(|context| pace.poll_ready(&refusals, context)).await;
        assert!(pace.poll_ready(&refusals, &mut context).is_ready());
        pace.caught_up();
        assert!(pace.poll_ready(&refusals, &mut context).is_pending());
    }
}
