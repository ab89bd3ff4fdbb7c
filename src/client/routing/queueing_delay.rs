//! Estimates how long calls wait at one node, as TCP Vegas does: the duration of the latest `Status`, minus that of the
//! fastest call. Pure: the time is an argument.
//!
//! A call can be slow because it waits in a node's queue, or because disks or links are slow. The first needs a smaller
//! [window](super::window), and the second a large one. `Status` tells them apart. It needs no disk, so only a node
//! that is short of CPU time answers it more slowly than its fastest call.

use std::time::Duration;

use crate::base::clock::BootInstant;

/// A node with a longer delay is *congested*. Less may be jitter, and a long link has more, so a quarter of its time
/// is added.
const IDLE_DELAY_MAX: Duration = Duration::from_millis(100);

pub(crate) const SAMPLE_VALID_FOR: Duration = Duration::from_secs(4);

/// The fastest call is forgotten after this time, because the link may have become slower.
const FASTEST_REMEMBERED_FOR: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) sent: BootInstant,
    pub(crate) received: BootInstant,
    pub(crate) delay: Duration,
    pub(crate) is_congested: bool,
}

#[derive(Debug, Default)]
pub(crate) struct QueueingDelay {
    /// When the fastest call or `Status` ended, and how long it took. It is set whenever `latest` is.
    fastest: Option<(BootInstant, Duration)>,
    latest: Option<Sample>,
    /// No measurement begins before this time. It is no flag, because the task of a measurement may be dropped.
    busy_until: Option<BootInstant>,
}

impl QueueingDelay {
    /// Records any response. Returns the duration of the fastest one.
    pub(crate) fn record_call(&mut self, sent: BootInstant, now: BootInstant) -> Duration {
        let took = now.since(sent);
        self.fastest
            .take_if(|(at, fastest)| took <= *fastest || now.since(*at) >= FASTEST_REMEMBERED_FOR);
        self.fastest.get_or_insert((now, took)).1
    }

    pub(crate) fn record_status(&mut self, sent: BootInstant, now: BootInstant) {
        let fastest = self.record_call(sent, now);
        let delay = now.since(sent).saturating_sub(fastest);
        self.latest = Some(Sample {
            sent,
            received: now,
            delay,
            is_congested: delay > IDLE_DELAY_MAX + fastest / 4,
        });
    }

    /// The latest sample, unless it is too old.
    pub(crate) fn sample(&self, now: BootInstant) -> Option<Sample> {
        self.latest
            .filter(|sample| now.since(sample.received) < SAMPLE_VALID_FOR)
    }

    /// Returns whether a measurement may begin. If so, no other one may for `timeout`.
    pub(crate) fn begin_measurement(&mut self, timeout: Duration, now: BootInstant) -> bool {
        let may_begin = self.busy_until <= Some(now);
        if may_begin {
            self.busy_until = Some(now.plus(timeout));
        }
        may_begin
    }

    pub(crate) fn end_measurement(&mut self, next: BootInstant) {
        self.busy_until = Some(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(50_000 + ms))
    }

    #[test]
    fn only_a_status_that_is_slower_than_the_fastest_call_shows_congestion() {
        for (case, call, status, is_congested) in [
            ("a long queue", 2, 120, true),
            ("jitter", 2, 60, false),
            ("slow disks", 900, 1, false),
            ("a long link", 400, 500, false),
            ("a queue behind a long link", 400, 700, true),
        ] {
            let mut delay = QueueingDelay::default();
            delay.record_call(at(0), at(call));
            delay.record_status(at(1_000), at(1_000 + status));
            let sample = delay.sample(at(2_000)).unwrap();
            assert_eq!(sample.is_congested, is_congested, "{case}");
            assert!(delay.sample(at(5_000 + status)).is_none());
        }
    }

    #[test]
    fn a_link_that_has_become_slower_stops_looking_congested() {
        let mut delay = QueueingDelay::default();
        delay.record_call(at(0), at(1));
        for (sent, is_congested) in [(59_000, true), (60_000, false)] {
            delay.record_status(at(sent), at(sent + 200));
            let sample = delay.sample(at(sent + 200)).unwrap();
            assert_eq!(sample.is_congested, is_congested);
        }
    }
}
