//! tokio as openraft's runtime, with timeouts that leave the deadlines of calls to our transport.
//!
//! openraft gives up a vote request after `election_min` and a heartbeat after one heartbeat interval, and has no setting
//! for either. But a vote takes two syncs of the voter's disk, and a heartbeat takes a round trip. If these are slower, no
//! reply ever counts, although all nodes work.
//!
//! Late replies are safe: openraft compares each with its current vote, and dates a heartbeat by the time when it was
//! sent. Its other timers (ticks, backoff, deadlines of reads) do not use [`AsyncRuntime::timeout`].

use std::time::Duration;

use openraft_rt::{AsyncRuntime, OptionalSend};
use openraft_rt_tokio::TokioRuntime as Tokio;

/// Added to openraft's timeouts. It is longer than the deadline of any call with valid settings.
const EXTENSION: Duration = Duration::from_secs(60);

/// openraft's runtime.
#[derive(Debug)]
pub struct Runtime(Tokio);

impl AsyncRuntime for Runtime {
    type Instant = <Tokio as AsyncRuntime>::Instant;
    type JoinError = <Tokio as AsyncRuntime>::JoinError;
    type Mpsc = <Tokio as AsyncRuntime>::Mpsc;
    type Oneshot = <Tokio as AsyncRuntime>::Oneshot;
    type Sleep = <Tokio as AsyncRuntime>::Sleep;
    type ThreadLocalRng = <Tokio as AsyncRuntime>::ThreadLocalRng;
    type TimeoutError = <Tokio as AsyncRuntime>::TimeoutError;
    type Watch = <Tokio as AsyncRuntime>::Watch;
    type JoinHandle<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::JoinHandle<T>;
    type Mutex<T: OptionalSend + 'static> = <Tokio as AsyncRuntime>::Mutex<T>;
    type Timeout<R, F: Future<Output = R> + OptionalSend> = <Tokio as AsyncRuntime>::Timeout<R, F>;

    fn timeout<R, F: Future<Output = R> + OptionalSend>(
        limit: Duration,
        call: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout(limit.saturating_add(EXTENSION), call)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(
        at: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        Tokio::timeout_at(at, future)
    }

    fn sleep(time: Duration) -> Self::Sleep {
        Tokio::sleep(time)
    }

    fn sleep_until(at: Self::Instant) -> Self::Sleep {
        Tokio::sleep_until(at)
    }

    fn spawn<F>(task: F) -> Self::JoinHandle<F::Output>
    where
        F: Future<Output: OptionalSend + 'static> + OptionalSend + 'static,
    {
        Tokio::spawn(task)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        Tokio::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        Tokio::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(Tokio::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}
