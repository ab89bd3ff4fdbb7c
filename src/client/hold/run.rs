//! Holds a lock around a closure. The library then sees how the work ends, which decides about the minimum hold.

use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::task::Poll;
use std::{slice, thread};

use futures_util::future::BoxFuture;

use super::group::first_loss;
use super::{
    HeldExclusive, HeldLock, HeldLocks, Hold, HoldAll, HoldError, HoldExclusive, HoldSlot, Resume,
    ResumeError, UntilHeld,
};
use crate::base::error::Error;
use crate::leases::lost::LockLost;

/// Why [`Hold::run`] has failed. `E` is the error of the work, and `A` that of the hold.
///
/// `?` converts it to `Box<dyn Error>` or `anyhow::Error`, even if `E` is one of these. Those types do not implement
/// [`Error`](std::error::Error), so `RunError` has no `source`: match [`Work`](Self::Work) to get the original.
#[derive(Debug)]
pub enum RunError<E, A = HoldError> {
    /// The work has not started. A hold inside the work never causes this.
    NotAcquired(A),
    /// The lock was lost, so another holder may have had it during the work.
    Lost(LockLost),
    /// The work has returned this error.
    Work(E),
}

impl<E: fmt::Display, A: fmt::Display> fmt::Display for RunError<E, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotAcquired(error) => error.fmt(f),
            Self::Lost(lost) => lost.fmt(f),
            // In this form, anyhow and eyre include their causes.
            Self::Work(error) => write!(f, "{error:#}"),
        }
    }
}

impl<E: fmt::Debug + fmt::Display, A: std::error::Error> std::error::Error for RunError<E, A> {}

impl Hold {
    /// Acquires the resource, runs `work`, and releases the lock. Use this for a job with a
    /// [minimum hold](Self::at_least).
    ///
    /// ```no_run
    /// # use fencepost::{Client, HoldError, RunError, grant::Ttl, sequencer::Sequencer};
    /// # async fn write_report(_: &Sequencer) -> std::io::Result<()> { Ok(()) }
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let job = client.hold(&"jobs/report".parse()?).at_least(Ttl::from_ms(300_000)?);
    /// match job.run(async |lock| write_report(lock.sequencer()).await).await {
    ///     Err(RunError::NotAcquired(HoldError::HeldByOther { .. })) => println!("it runs elsewhere"),
    ///     result => result?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **If the lock is lost, this drops the work**, as [`while_held`](HeldLock::while_held) does. The lock is released
    /// next, so the work must not leave a task or a thread running. To finish in time, use
    /// [`running_out`](HeldLock::running_out).
    ///
    /// The minimum hold stays only after a success. If the work returns an error or panics, if the lock is lost, or if
    /// this future is dropped during the work, the lock is released at once, unless the hold has
    /// [`keep_after_failure`](Self::keep_after_failure). A dropped future releases it in the background, so call
    /// [`finish`](crate::Client::finish) before the program exits.
    ///
    /// The future is `Send` if the work and its result are. If the closure uses `?`, name its error, as in
    /// `Ok::<_, anyhow::Error>(())`. Without async code, use [`BlockingClient::run`](super::BlockingClient::run).
    ///
    /// # Errors
    ///
    /// See [`RunError`]. A loss counts even if only the release shows it, but the error of the work takes precedence. A
    /// release that gets no response is no error: the client logs a warning, and goes on trying in the background.
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&HeldLock) -> Result<T, E>,
    ) -> Result<T, RunError<E>> {
        run(self, work).await
    }
}

impl HoldSlot {
    /// Runs `work` with a slot; see [`Hold::run`].
    ///
    /// # Errors
    ///
    /// As [`Hold::run`].
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&HeldLock) -> Result<T, E>,
    ) -> Result<T, RunError<E>> {
        run(self, work).await
    }
}

impl HoldAll {
    /// Runs `work` with all locks; see [`Hold::run`].
    ///
    /// # Errors
    ///
    /// As [`Hold::run`].
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&HeldLocks) -> Result<T, E>,
    ) -> Result<T, RunError<E>> {
        run(self, work).await
    }
}

impl HoldExclusive {
    /// Runs `work` as the exclusive holder; see [`Hold::run`].
    ///
    /// # Errors
    ///
    /// As [`Hold::run`].
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&HeldExclusive) -> Result<T, E>,
    ) -> Result<T, RunError<E>> {
        run(self, work).await
    }
}

impl Resume {
    /// Runs `work` with the ticket's lock; see [`Hold::run`].
    ///
    /// # Errors
    ///
    /// As [`Hold::run`].
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&HeldLock) -> Result<T, E>,
    ) -> Result<T, RunError<E, ResumeError>> {
        run(self, work).await
    }
}

impl UntilHeld {
    /// Runs `work` once the resource is acquired; see [`Hold::run`].
    ///
    /// # Errors
    ///
    /// As [`Hold::run`].
    pub async fn run<T, E>(
        self,
        work: impl AsyncFnOnce(&HeldLock) -> Result<T, E>,
    ) -> Result<T, RunError<E, Error>> {
        run(self, work).await
    }
}

async fn run<R: HoldRequest, T, E>(
    request: R,
    work: impl AsyncFnOnce(&R::Held) -> Result<T, E>,
) -> Result<T, RunError<E, R::Error>> {
    let held = request.acquire_for_closure().await;
    let held = held.map_err(RunError::NotAcquired)?;
    let running = Running::new(&held);
    let result = tokio::select! {
        biased;
        lost = first_loss(held.locks()) => Ok(Err(RunError::Lost(lost))),
        result = catch_panic(async { work(&held).await.map_err(RunError::Work) }) => result,
    };
    running.end(matches!(result, Ok(Ok(_))));
    release(held, result).await
}

async fn catch_panic<T>(work: impl Future<Output = T>) -> thread::Result<T> {
    let mut work = pin!(work);
    poll_fn(
        |context| match catch_unwind(AssertUnwindSafe(|| work.as_mut().poll(context))) {
            Ok(poll) => poll.map(Ok),
            Err(panic) => Poll::Ready(Err(panic)),
        },
    )
    .await
}

/// Releases the locks of work that has ended with `result`. A panic of the work continues only afterwards, because it may end
/// the runtime, and with it a release in the background.
pub(super) async fn release<T, E, A>(
    held: impl Held,
    result: thread::Result<Result<T, RunError<E, A>>>,
) -> Result<T, RunError<E, A>> {
    let ended = held.into_group().end().await;
    let value = result.unwrap_or_else(|panic| resume_unwind(panic))?;
    ended.map(|_| value).map_err(RunError::Lost)
}

/// Work that runs under these locks. Dropping it reports a failure, which covers a cancellation.
pub(super) struct Running<'a>(&'a [HeldLock]);

impl<'a> Running<'a> {
    pub(super) fn new(held: &'a impl Held) -> Self {
        Self(held.locks())
    }

    pub(super) fn end(mut self, has_succeeded: bool) {
        if has_succeeded {
            self.0 = &[];
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(HeldLock::mark_failed);
    }
}

/// A hold that can run a closure; see [`BlockingClient::run`](super::BlockingClient::run). Only this crate implements it.
pub trait HoldRequest {
    /// What the closure borrows.
    type Held: Held;
    /// Why the hold did not result in a lock.
    type Error;

    #[doc(hidden)]
    fn acquire_for_closure(self) -> BoxFuture<'static, Result<Self::Held, Self::Error>>;
}

impl HoldRequest for Hold {
    type Held = HeldLock;
    type Error = HoldError;

    fn acquire_for_closure(mut self) -> BoxFuture<'static, Result<HeldLock, HoldError>> {
        self.limits.sees_result = true;
        self.into_future()
    }
}

impl HoldRequest for HoldSlot {
    type Held = HeldLock;
    type Error = HoldError;

    fn acquire_for_closure(mut self) -> BoxFuture<'static, Result<HeldLock, HoldError>> {
        self.hold.limits.sees_result = true;
        self.into_future()
    }
}

impl HoldRequest for HoldAll {
    type Held = HeldLocks;
    type Error = HoldError;

    fn acquire_for_closure(mut self) -> BoxFuture<'static, Result<HeldLocks, HoldError>> {
        self.limits.sees_result = true;
        self.into_future()
    }
}

impl HoldRequest for HoldExclusive {
    type Held = HeldExclusive;
    type Error = HoldError;

    fn acquire_for_closure(mut self) -> BoxFuture<'static, Result<HeldExclusive, HoldError>> {
        self.0.limits.sees_result = true;
        self.into_future()
    }
}

impl HoldRequest for Resume {
    type Held = HeldLock;
    type Error = ResumeError;

    fn acquire_for_closure(mut self) -> BoxFuture<'static, Result<HeldLock, ResumeError>> {
        self.limits.sees_result = true;
        self.into_future()
    }
}

impl HoldRequest for UntilHeld {
    type Held = HeldLock;
    type Error = Error;

    fn acquire_for_closure(mut self) -> BoxFuture<'static, Result<HeldLock, Error>> {
        self.hold.limits.sees_result = true;
        Box::pin(self)
    }
}

/// The handle of any kind of lock. The crate does not export it.
pub trait Held {
    /// Its locks, which are lost together.
    fn locks(&self) -> &[HeldLock];

    /// Converts the handle to a group, which can release all its locks.
    fn into_group(self) -> HeldLocks;
}

impl Held for HeldLock {
    fn locks(&self) -> &[HeldLock] {
        slice::from_ref(self)
    }

    fn into_group(self) -> HeldLocks {
        HeldLocks::from_locks(vec![self])
    }
}

impl Held for HeldLocks {
    fn locks(&self) -> &[HeldLock] {
        self.locks()
    }

    fn into_group(self) -> HeldLocks {
        self
    }
}

impl Held for HeldExclusive {
    fn locks(&self) -> &[HeldLock] {
        self.as_lock().locks()
    }

    fn into_group(self) -> HeldLocks {
        self.into_parts().0.into_group()
    }
}
