//! openraft's runtime: tokio, with timers that count [the running time](crate::clock::running) of this process.
//!
//! These timers decide only when a node sends heartbeats, campaigns, votes or gives way, and Raft is safe with any timing. But
//! openraft's metrics have instants of this clock too. A leader that was suspended alone must not believe that it has just heard
//! from a quorum, so our own code takes their age from [`RaftInstant::real_age`].

use std::{
    cmp::Ordering,
    ops::{Add, AddAssign, Sub, SubAssign},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use openraft::{AsyncRuntime, Instant as _, OptionalSend, impls::TokioRuntime};

use crate::clock::running::{self, Reading, Sleep};

/// A moment of the running time, which remembers the real one.
#[derive(Clone, Copy, Debug)]
pub struct RaftInstant(Reading);

impl RaftInstant {
    /// The time since this moment, including suspensions.
    pub(in crate::raft) fn real_age(self) -> Duration {
        running::now().real.saturating_duration_since(self.0.real)
    }
}

impl openraft::Instant for RaftInstant {
    fn now() -> Self {
        Self(running::now())
    }

    fn checked_add(&self, time: Duration) -> Option<Self> {
        Some(Self(Reading {
            running: self.0.running.checked_add(time)?,
            real: self.0.real.checked_add(time)?,
        }))
    }

    fn checked_sub(&self, time: Duration) -> Option<Self> {
        Some(Self(Reading {
            running: self.0.running.checked_sub(time)?,
            real: self.0.real.checked_sub(time)?,
        }))
    }
}

impl Ord for RaftInstant {
    fn cmp(&self, other: &Self) -> Ordering {
        self.0.running.cmp(&other.0.running)
    }
}

impl PartialOrd for RaftInstant {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RaftInstant {
    fn eq(&self, other: &Self) -> bool {
        self.0.running == other.0.running
    }
}

impl Eq for RaftInstant {}

impl Add<Duration> for RaftInstant {
    type Output = Self;

    fn add(self, time: Duration) -> Self {
        self.checked_add(time).expect("the sum is an instant")
    }
}

impl AddAssign<Duration> for RaftInstant {
    fn add_assign(&mut self, time: Duration) {
        *self = *self + time;
    }
}

impl Sub<Duration> for RaftInstant {
    type Output = Self;

    fn sub(self, time: Duration) -> Self {
        self.checked_sub(time)
            .expect("the difference is an instant")
    }
}

impl SubAssign<Duration> for RaftInstant {
    fn sub_assign(&mut self, time: Duration) {
        *self = *self - time;
    }
}

impl Sub for RaftInstant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.0.running - earlier.0.running
    }
}

/// Waits for a future until a moment of the running time.
#[derive(Debug)]
pub struct Timeout<F> {
    future: Pin<Box<F>>,
    sleep: Sleep,
}

#[derive(Debug, thiserror::Error)]
#[error("the deadline has passed")]
pub struct Elapsed;

impl<F: Future> Future for Timeout<F> {
    type Output = Result<F::Output, Elapsed>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(output) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(output));
        }
        Pin::new(&mut self.sleep)
            .poll(context)
            .map(|()| Err(Elapsed))
    }
}

/// [`TokioRuntime`] with another clock.
#[derive(Debug)]
pub struct RaftRuntime(TokioRuntime);

impl AsyncRuntime for RaftRuntime {
    type Instant = RaftInstant;
    type Sleep = Sleep;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = Timeout<F>;
    type TimeoutError = Elapsed;

    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn sleep(time: Duration) -> Sleep {
        running::sleep(time)
    }

    fn sleep_until(until: RaftInstant) -> Sleep {
        running::sleep(until.saturating_duration_since(RaftInstant::now()))
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(time: Duration, future: F) -> Timeout<F> {
        let (future, sleep) = (Box::pin(future), Self::sleep(time));
        Timeout { future, sleep }
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        deadline: RaftInstant,
        future: F,
    ) -> Timeout<F> {
        let (future, sleep) = (Box::pin(future), Self::sleep_until(deadline));
        Timeout { future, sleep }
    }

    fn spawn<F>(future: F) -> Self::JoinHandle<F::Output>
    where
        F: Future + OptionalSend + 'static,
        F::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
