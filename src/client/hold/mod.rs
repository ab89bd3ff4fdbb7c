//! Locks that the client keeps alive in the background.
//!
//! A [`Hold`] acquires one resource and returns a [`HeldLock`], whose lease the [`renewer`] extends until it is
//! released or lost. Semaphores ([`slots`]), several resources ([`group`]) and read-write locks ([`shared_lock`]) are
//! recipes on top of that: the cluster knows only exclusive locks. [`detach`] and [`resume`] move a lock to another
//! process, and [`blocking`] serves programs without async code.

mod blocking;
mod detach;
mod error;
mod group;
mod handle;
mod holders;
mod outage;
mod pending;
mod reads;
mod renewer;
mod resume;
mod shared_lock;
mod slot_watch;
mod slots;

pub use blocking::BlockingClient;
pub use detach::DetachError;
pub use error::HoldError;
pub use group::{HeldLocks, HoldAll};
pub use handle::HeldLock;
pub use holders::{CurrentHolder, Holders};
pub use resume::{Resume, ResumeError, TicketRefused, TicketRefusedReason};
pub use shared_lock::{HeldExclusive, HoldExclusive, HoldShared, SharedLockNames};
pub use slots::HoldSlot;

use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use tokio::runtime::Handle;
use tracing::{info, warn};

use crate::api::Client;
use crate::api::holder::parse_owner;
use crate::base::clock::BootInstant;
use crate::base::error::Error;
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{AcquireOutcome, AcquiredGrant};
use crate::leases::cleanup::{BRIEF_WAIT, Minimum};
use error::{ClaimError, unclaimed};
use outage::unless_in_outage;
use pending::PendingHold;

/// The shortest remaining wait for which the client rejoins the queue.
const REQUEUE_WAIT_MIN: Duration = Duration::from_secs(1);

/// The delay before another attempt of [`Hold::until_held`].
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How often [`Hold::until_held`] logs that it fails.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A request to acquire and hold a resource; see [`Client::hold`]. Await it.
#[derive(Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct Hold {
    client: Client,
    resource: ResourceName,
    holder: HolderChoice,
    ttl: Ttl,
    wait: Duration,
    minimum: Minimum,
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
            ttl: Ttl::default(),
            wait: Duration::ZERO,
            minimum: Minimum::default(),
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
        self.ttl = ttl;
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
    /// It also applies if the lock is dropped or lost. It raises the [TTL](Self::ttl) to this time, so it survives a crash.
    /// A release does not wait for it. If the work fails, call [`mark_failed`](HeldLock::mark_failed), so that a scheduler's
    /// retry finds the lock free.
    ///
    /// Without a [wait](Self::wait), the hold passes other holds of a busy client. It fails if it still cannot send its
    /// request within this time, or within its timeout if that is longer: the job may have run elsewhere by then.
    pub fn at_least(mut self, minimum: Ttl) -> Self {
        self.minimum.at_least = Some(minimum);
        self
    }

    /// Keeps the [minimum hold](Self::at_least) after a panic or [`mark_failed`](HeldLock::mark_failed) too. Use it for a job
    /// that must never repeat. The hold fails if it has no minimum.
    pub fn keep_after_failure(mut self) -> Self {
        self.minimum.keep_after_failure = true;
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

    /// Waits until the resource is acquired, without a time limit, through elections and outages. The client
    /// rejoins the queue whenever it has to. A configured [wait](Self::wait) applies to each time in the queue.
    ///
    /// If the cluster cannot be reached, the client logs a warning every minute, and a listener hears
    /// [`NotAcquired`](crate::EventKind::NotAcquired) after each timeout. Dropping the future is safe: the client leaves the queue.
    ///
    /// # Errors
    ///
    /// Errors that a retry cannot fix.
    pub async fn until_held(mut self) -> Result<HeldLock, Error> {
        if self.wait.is_zero() {
            self.wait = Duration::from_millis(fencepost_core::limits::WAIT_MS_MAX);
        }
        let pending = self.begin();
        let result = tokio::select! {
            biased;
            result = self.acquire_until_held() => result,
            never = pending.report_outages(&self.client) => never,
        };
        match &result {
            Ok(lock) => pending.acquired(lock),
            Err(error) => pending.failed(error),
        }
        result.inspect(|lock| lock.keep_at_least(self.minimum))
    }

    async fn acquire_until_held(&self) -> Result<HeldLock, Error> {
        // All attempts have the same name, so that a later one takes over a grant whose response was lost.
        let holder = self.prepare()?;
        let mut next_warning = BootInstant::from_boot(Duration::ZERO);
        let mut is_nested = false;
        loop {
            let result = self.acquire(&holder).await;
            is_nested = is_nested || self.warn_if_nested(&result, || self.is_held_here(&holder));
            match result {
                Ok(lock) => return Ok(lock),
                Err(HoldError::Failed(error)) if !error.may_retry() => return Err(error),
                Err(HoldError::Failed(error)) => {
                    let (now, log) = (self.client.now(), &self.client.state.log);
                    if now >= next_warning {
                        let line = move |resource: &str| {
                            warn!(resource, %error, "cannot acquire the resource; retrying");
                        };
                        log.write_combined("a hold is retried", self.resource.as_str(), line);
                        next_warning = now.plus(WARNING_INTERVAL);
                    }
                }
                // The wait is over, or another client with the same holder name has taken the resource over. The
                // delay keeps two such clients from superseding each other in a busy loop.
                Err(_) => {}
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// A hold with a minimum and no wait is a scheduled job. Call this when the hold is awaited.
    fn begin_if_scheduled(&mut self) {
        if let Some(minimum) = self.minimum.at_least.filter(|_| self.wait.is_zero()) {
            self.client.begin_scheduled_job(minimum.as_duration());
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

    /// The TTL, which must cover the minimum hold.
    fn lease(&self) -> Ttl {
        self.minimum.cover(self.ttl)
    }

    /// Validates the options, and returns the holder's name.
    fn prepare(&self) -> Result<Holder, Error> {
        self.minimum.validate("hold")?;
        self.holder.choose(&self.client)
    }

    /// Acquires the resource as `holder`. Rejoins the queue if the client has lost its position or its turn. If the
    /// wait is over by then, tries once more without a wait: the process was paused, and the resource may be free.
    async fn acquire(&self, holder: &Holder) -> Result<HeldLock, HoldError> {
        let start = self.client.now();
        let mut wait = self.wait;
        let mut missed_turn = None;
        loop {
            let result = self.acquire_once(holder, wait).await;
            let is_last = wait.is_zero();
            wait = self.wait.saturating_sub(self.client.now().since(start));
            match result {
                Err(error) if error.has_missed_turn() && !is_last => {
                    let text = error.to_string();
                    self.client.state.log.write(move || {
                        info!(error = %text, "the cluster had no contact with this client; joining the queue again");
                    });
                    if wait < REQUEUE_WAIT_MIN {
                        wait = Duration::ZERO;
                    }
                    missed_turn = Some(error);
                }
                // An earlier request may have been granted, and this refusal would hide it.
                Err(refusal @ HoldError::HeldByOther { .. }) => {
                    return Err(missed_turn.unwrap_or(refusal));
                }
                // So would an error which says that nothing has happened.
                Err(HoldError::Failed(error))
                    if error.may_retry() && !error.can_have_had_effect() =>
                {
                    let granted = missed_turn.filter(|it| matches!(it, HoldError::Ended { .. }));
                    return Err(granted.unwrap_or(HoldError::Failed(error)));
                }
                result => return result,
            }
        }
    }

    async fn acquire_once(&self, holder: &Holder, wait: Duration) -> Result<HeldLock, HoldError> {
        let (client, resource) = (&self.client, self.resource.clone());
        let request = client.acquire_request(resource.clone(), holder.clone(), self.lease());
        let mut request = request.wait(wait);
        request.accepts_uncommitted = !wait.is_zero();
        match client.acquire_with(&mut request).await {
            // There is no await between the response and the handle, so a dropped future leaves no lease that
            // would be renewed.
            Ok(AcquireOutcome::Granted(grant)) => Ok(start(client, grant).await?),
            Ok(AcquireOutcome::HeldByOther(by)) => {
                let by = Box::new(by);
                Err(HoldError::HeldByOther { resource, by })
            }
            Ok(AcquireOutcome::Ended(grant)) => Err(HoldError::Ended { resource, grant }),
            Ok(AcquireOutcome::LeftQueue(how)) => Err(HoldError::LeftQueue { resource, how }),
            Err(error) => {
                // The caller cannot repeat this request, so a grant whose response was lost must not stay.
                if error.can_have_had_effect() {
                    client.withdraw_in_background(&mut request, &Handle::current());
                }
                Err(error.into())
            }
        }
    }
}

/// Begins to keep a new grant alive. One whose renewal is already due is renewed first. Otherwise, the work could start with
/// almost no lease left.
async fn start(client: &Client, mut grant: AcquiredGrant) -> Result<HeldLock, ClaimError> {
    let fresh_until = client.now().plus(grant.lease - grant.lease / 3);
    grant.safe_until.take_if(|until| *until <= fresh_until);
    claim(client, HeldLock::new(client, grant)).await
}

/// Waits for the first renewal if the start of the lease is not known, because the grant came from the queue or its
/// response was repeated or late. Until then, the lease may have expired unnoticed.
async fn claim(client: &Client, lock: HeldLock) -> Result<HeldLock, ClaimError> {
    if lock.safe_until().is_some() {
        return Ok(lock);
    }
    let error = match tokio::time::timeout(client.timeout, lock.claimed()).await {
        Ok(Ok(_)) => return Ok(lock),
        // The cluster has ended the grant, so there is nothing to release.
        Ok(Err(lost)) if lost.reason != LossReason::NotRenewed => {
            return Err(ClaimError::Lost(lost));
        }
        Ok(Err(lost)) => ClaimError::Lost(lost),
        Err(_) => ClaimError::Failed(unclaimed(client, lock.renewal_error().as_deref())),
    };
    // The program may end with this error. The release continues in the background.
    let _ = tokio::time::timeout(BRIEF_WAIT, lock.release()).await;
    Err(error)
}

impl IntoFuture for Hold {
    type Output = Result<HeldLock, HoldError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Acquires the resource and retries through elections and node failures until the client's timeout.
    /// Dropping the future is safe: nothing is renewed, and a grant whose answer did not arrive is released or
    /// expires.
    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            self.begin_if_scheduled();
            let holder = self.prepare()?;
            let pending = self.begin();
            let deadline = self.client.now().plus(self.wait);
            let result = unless_in_outage(&self.client, deadline, self.acquire(&holder)).await;
            self.warn_if_nested(&result, || self.is_held_here(&holder));
            pending.end(&result);
            result.inspect(|lock| lock.keep_at_least(self.minimum))
        })
    }
}

impl fmt::Debug for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Hold")
            .field("resource", &self.resource)
            .field("holder", &self.holder)
            .field("ttl", &self.ttl)
            .field("wait", &self.wait)
            .finish_non_exhaustive()
    }
}
