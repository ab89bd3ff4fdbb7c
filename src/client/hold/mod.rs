//! Locks that the client keeps alive in the background.
//!
//! A [`Hold`] acquires one resource and returns a [`HeldLock`], whose lease the [`renewer`] extends until it is
//! released or lost. Semaphores ([`slots`]), several resources ([`group`]) and read-write locks ([`shared_lock`]) are
//! recipes on top of that: the cluster knows only exclusive locks. [`detach`] and [`resume`] move a lock to another
//! process. [`run`] holds any of these around a closure, and [`blocking`] serves programs without async code.

mod blocking;
mod detach;
mod error;
mod group;
mod handle;
mod holders;
mod outage;
mod pending;
mod queue;
mod reads;
mod renewer;
mod resume;
mod run;
mod shared_lock;
mod slot_watch;
mod slots;
mod until_held;

pub use blocking::BlockingClient;
pub use detach::DetachError;
pub use error::HoldError;
pub use group::{HeldLocks, HoldAll};
pub use handle::HeldLock;
pub use holders::{CurrentHolder, Holders};
pub use resume::{Resume, ResumeError, TicketRefused, TicketRefusedReason};
pub use run::{HoldRequest, RunError};
pub use shared_lock::{HeldExclusive, HoldExclusive, HoldShared, SharedLockNames};
pub use slots::HoldSlot;
pub use until_held::UntilHeld;

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use tokio::runtime::Handle;
use tracing::warn;

use crate::api::Client;
use crate::api::holder::parse_owner;
use crate::base::error::Error;
use crate::base::outcome::AcquiredGrant;
use crate::leases::limits::HoldLimits;
use pending::PendingHold;

/// A request to acquire and hold a resource; see [`Client::hold`]. Await it.
#[derive(Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct Hold {
    client: Client,
    resource: ResourceName,
    holder: HolderChoice,
    wait: Duration,
    limits: HoldLimits,
}

/// How the holder is named.
#[derive(Debug, Clone)]
enum HolderChoice {
    /// A new name for each hold, which begins with this one.
    Unique(Option<Holder>),
    /// The same, but the start is refused if it does not fit.
    Owner(String),
    /// Exactly this name.
    TakeOver(Holder),
}

impl HolderChoice {
    fn choose(&self, client: &Client) -> Result<Holder, Error> {
        Ok(match self {
            Self::Unique(name) => client.unique_holder(name.as_ref()),
            Self::Owner(owner) => client.unique_holder(Some(&parse_owner("hold", owner)?)),
            Self::TakeOver(holder) => holder.clone(),
        })
    }
}

impl Client {
    /// Acquires `resource` and holds it: the client renews the lease in the background until the lock is released,
    /// dropped or lost. If another holder has the resource, this returns an error.
    ///
    /// ```no_run
    /// # use fencepost::Client;
    /// # use std::time::Duration;
    /// # async fn work(_: fencepost::token::Token) -> Result<(), Box<dyn std::error::Error>> { Ok(()) }
    /// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let resource = "nightly-report".parse()?;
    /// let lock = client.hold(&resource).wait(Duration::from_secs(60)).await?;
    /// lock.while_held(work(lock.token())).await??;
    /// lock.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Each hold has its own holder name, so two holds of one resource exclude each other, even in the same
    /// process. See [`named`](Hold::named) and [`take_over`](Hold::take_over). Holds are not reentrant: a nested hold
    /// waits for the outer one, and logs a warning when its wait ends.
    pub fn hold(&self, resource: &ResourceName) -> Hold {
        Hold {
            client: self.clone(),
            resource: resource.clone(),
            holder: HolderChoice::Unique(None),
            wait: Duration::ZERO,
            limits: HoldLimits::default(),
        }
    }

    /// Keeps a grant from [`acquire_with`](Self::acquire_with) alive. Call this immediately, before the lease
    /// expires.
    ///
    /// # Panics
    ///
    /// Outside of a tokio runtime.
    pub fn keep_alive(&self, grant: AcquiredGrant) -> HeldLock {
        let lock = HeldLock::new(self, grant);
        PendingHold::new(self, lock.resource(), || self.now()).acquired(&lock);
        lock
    }
}

impl Hold {
    /// The duration of the lease without a renewal, 100 ms to 24 h; the default is 30 s. If a holder crashes,
    /// the resource stays locked for this time. A holder that is disconnected or paused has two thirds of it to
    /// recover. With at most 2 s, a lock passes to a waiter in one commit instead of two, if the waiter has waited for less
    /// than a third of it.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.limits.ttl = Some(ttl);
        self
    }

    /// Waits in the queue for at most `wait` if another holder has the resource, up to 24 h. Zero, the default,
    /// does not wait.
    ///
    /// If the cluster has no contact with this client for 2 s, the client loses its position in the queue, or its
    /// turn. It then rejoins the queue, at its end, for the rest of the time.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Keeps the resource locked for at least this time from when the hold returns, 100 ms to 24 h. A scheduled job that ends
    /// early then does not run again on a machine whose clock is late.
    ///
    /// Pass the work to [`run`](Self::run). The minimum then stays only after a success, so that a scheduler's retry of a
    /// failed job finds the lock free. If you await the hold instead, the library cannot see the result of the work, and
    /// the hold fails unless it has [`release_on_mark_failed`](Self::release_on_mark_failed) or
    /// [`keep_after_failure`](Self::keep_after_failure).
    ///
    /// The minimum raises the [TTL](Self::ttl) to this time, so it survives a crash. A release does not wait for it.
    ///
    /// Without a [wait](Self::wait), the hold passes other holds of a busy client. It fails if it still cannot send its
    /// request within this time, or within its timeout if that is longer: the job may have run elsewhere by then.
    pub fn at_least(mut self, minimum: Ttl) -> Self {
        self.limits.at_least = Some(minimum);
        self
    }

    /// Limits how long the lock is held, counted from when the hold returns, so that a job that hangs does not keep it. It must
    /// be at least 100 ms, and not below the [minimum](Self::at_least). [`HeldLock::move_at_most`] moves it.
    ///
    /// **The client releases the lock 100 ms after the loss, even if the work still runs.** Without a [TTL](Self::ttl), a
    /// maximum below 30 s also becomes the TTL, but at least 2 s.
    pub fn at_most(mut self, maximum: Duration) -> Self {
        self.limits.at_most = Some(maximum);
        self
    }

    /// Keeps the [minimum hold](Self::at_least) after a failure too. Use it for a job that must never repeat. The hold
    /// fails if it has no minimum.
    pub fn keep_after_failure(mut self) -> Self {
        self.limits.keep_after_failure = true;
        self
    }

    /// Allows an awaited hold to have a [minimum](Self::at_least). You promise to call
    /// [`mark_failed`](HeldLock::mark_failed) if the work fails or is cancelled: **a handle that is released or dropped
    /// without that call keeps the minimum**, also after `?`, unless the lock is lost or the thread panics.
    ///
    /// The hold fails if it has no minimum, or also has [`keep_after_failure`](Self::keep_after_failure).
    pub fn release_on_mark_failed(mut self) -> Self {
        self.limits.release_on_mark_failed = true;
        self
    }

    /// Replaces the [timeout](crate::Options::timeout) of the client for all that this hold waits for: the acquisition, a
    /// [detach](HeldLock::detach) and the [release](HeldLock::release). In an outage, the hold fails after its wait plus this
    /// time. Renewals and the cleanup in the background last as long as before.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.client.set_timeout(timeout);
        self
    }

    /// Begins the holder name with `name`, in place of `user@host:pid`. A random end makes it unique.
    pub fn named(mut self, name: &Holder) -> Self {
        self.holder = HolderChoice::Unique(Some(name.clone()));
        self
    }

    /// Names the owner of the lock, such as the id of a job, so that another process can find the lock with
    /// [`Client::ticket_of`]. Two holds with one owner still exclude each other, and a resumed lock keeps its owner.
    ///
    /// The owner begins the holder name, so this replaces [`named`](Self::named) and [`take_over`](Self::take_over). The
    /// hold fails unless it is a valid holder name of at most 44 characters, without a slash.
    pub fn owner(mut self, owner: &str) -> Self {
        self.holder = HolderChoice::Owner(owner.to_owned());
        self
    }

    /// Acquires the resource as exactly `holder`. If this holder already has the resource, the new grant
    /// supersedes the old one.
    ///
    /// Use it to continue after a restart without waiting for the old lease to expire. Only one process may use
    /// the name: if two do, both get the resource, and the first notices this only at its next renewal.
    pub fn take_over(mut self, holder: &Holder) -> Self {
        self.holder = HolderChoice::TakeOver(holder.clone());
        self
    }

    /// A hold with a minimum and no wait is a scheduled job. Call this when the hold is awaited.
    fn begin_if_scheduled(&mut self) {
        if let Some(minimum) = self.limits.at_least.filter(|_| self.wait.is_zero()) {
            self.client.begin_scheduled_job(minimum.as_duration());
        }
    }

    /// Lets a scheduled job wait until this client has released those of its resources that `matches` accepts. A cancelled
    /// run releases them in the background, and a retry that overtook this release would be skipped.
    async fn wait_for_previous_run(
        &self,
        matches: impl Fn(&ResourceName) -> bool,
    ) -> Result<(), Error> {
        match self.limits.at_least.is_some() && self.wait.is_zero() {
            true => Box::pin(self.client.finish_releases(matches)).await,
            false => Ok(()),
        }
    }

    fn begin(&self) -> PendingHold<'_> {
        PendingHold::new(&self.client, &self.resource, || self.client.now())
    }

    /// Returns whether another hold of this client has the resource that `holder` asks for.
    fn is_held_here(&self, holder: &Holder) -> bool {
        self.client.renewer.has_resource(&self.resource, holder)
    }

    /// Warns, and returns true, if the hold has waited in vain for its own client. [`HoldError`] has no field for this.
    /// The client cannot tell whether the hold is nested or belongs to another task.
    fn warn_if_nested(
        &self,
        result: &Result<HeldLock, HoldError>,
        is_held_here: impl FnOnce() -> bool,
    ) -> bool {
        let is_nested = matches!(result, Err(HoldError::LeftQueue { how, .. }) if *how == LeftHow::WaitedOut)
            && is_held_here();
        if is_nested {
            let resource = self.resource.clone();
            self.client.state.log.write(move || {
                warn!(%resource, "this client holds the resource: another of its tasks has the lock, or this hold is inside that one");
            });
        }
        is_nested
    }

    /// Validates the options, and returns the holder's name.
    fn prepare(&self) -> Result<Holder, Error> {
        self.limits.validate("hold")?;
        self.holder.choose(&self.client)
    }

    async fn start(mut self) -> Result<HeldLock, HoldError> {
        self.begin_if_scheduled();
        let holder = self.prepare()?;
        self.wait_for_previous_run(|it| *it == self.resource)
            .await?;
        let pending = self.begin();
        let deadline = self.client.now().plus(self.wait);
        let result = self
            .client
            .unless_in_outage(deadline, self.acquire(&holder))
            .await;
        self.warn_if_nested(&result, || self.is_held_here(&holder));
        pending.end(&result);
        let mut lock = result?;
        lock.start_work(self.limits);
        Ok(lock)
    }

    /// Acquires the resource as `holder`.
    async fn acquire(&self, holder: &Holder) -> Result<HeldLock, HoldError> {
        let (client, resource) = (&self.client, self.resource.clone());
        let request = client.acquire_request(resource, holder.clone(), self.limits.lease());
        let mut request = request.wait(self.wait);
        request.accepts_uncommitted = !self.wait.is_zero();
        let result = queue::acquire(client, &mut request, queue::RequestIdOwner::Library).await;
        // The caller cannot repeat this request, so a grant whose response was lost must not stay.
        if request.outcome_unknown {
            client.withdraw_in_background(&mut request, &Handle::current());
        }
        result
    }
}

impl IntoFuture for Hold {
    type Output = Result<HeldLock, HoldError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Acquires the resource and retries through elections and node failures until the client's timeout.
    /// Dropping the future is safe: nothing is renewed, and a grant whose answer did not arrive is released or
    /// expires.
    fn into_future(self) -> Self::IntoFuture {
        let client = self.client.clone();
        Box::pin(async move {
            client
                .unless_closed("acquire", Box::pin(self.start()))
                .await
        })
    }
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hold")
            .field("resource", &self.resource)
            .field("holder", &self.holder)
            .field("ttl", &self.limits.lease())
            .field("wait", &self.wait)
            .finish_non_exhaustive()
    }
}
