//! Several resources, held together.
//!
//! Clients in all languages sort them by their UTF-8 bytes. A hold waits for a resource only while it has none of the later
//! ones, so no two such holds wait for each other.
//!
//! A hold with a wait acquires the first resource, where competitors for the same set queue, and then tries all others at
//! once. If one of them is refused, it gives the later ones back, and continues one after the other.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::time::Duration;

use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};
use futures_util::future::{join_all, select_all, try_join_all};

use super::{HeldLock, Hold, HoldError, HolderChoice, PendingHold};
use crate::api::Client;
use crate::base::clock::BootInstant;
use crate::base::error::{Error, ErrorKind};
use crate::base::outcome::ReleaseOutcome;
use crate::leases::cleanup::BRIEF_WAIT;
use crate::leases::limits::HoldLimits;
use crate::leases::lost::LockLost;

/// The most resources of one hold. It blocks each of them while it acquires the later ones.
const RESOURCES_MAX: usize = 64;

const NOT_DETACHABLE: &str = "it is one of several resources, which cannot move together";

/// A request to hold several resources; see [`Client::hold_all`]. Await it.
#[derive(Clone)]
#[must_use = "a hold does nothing unless awaited"]
pub struct HoldAll {
    client: Client,
    resources: BTreeSet<ResourceName>,
    holder: HolderChoice,
    wait: Duration,
    pub(super) limits: HoldLimits,
}

/// The locks of [`Client::hold_all`]. If one is lost, the whole hold is lost. The others are still renewed until you
/// release them, so stop the work first.
#[derive(Debug)]
#[must_use = "dropping the locks releases them"]
pub struct HeldLocks {
    /// Sorted by resource. Users never see it empty.
    locks: Vec<HeldLock>,
}

impl Client {
    /// Holds all of `resources` (1 to 64), or none. Their order and duplicates do not matter, and two such holds
    /// cannot deadlock.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # async fn example(client: fencepost::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let accounts = ["accounts/7".parse()?, "accounts/3".parse()?];
    /// let held = client.hold_all(&accounts).wait(Duration::from_secs(60)).await?;
    /// for lock in held.locks() {
    ///     println!("send {} with every write to {}", lock.token(), lock.resource());
    /// }
    /// held.release().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **Each resource has its own token.** Present all of them in one transaction, in the order of
    /// [`HeldLocks::locks`], and roll back if a guard refuses one.
    ///
    /// The grants are not atomic: while the hold waits for one resource, it blocks the earlier ones. An error names the
    /// resource that could not be held.
    pub fn hold_all(&self, resources: &[ResourceName]) -> HoldAll {
        HoldAll {
            client: self.clone(),
            resources: resources.iter().cloned().collect(),
            holder: HolderChoice::Unique(None),
            wait: Duration::ZERO,
            limits: HoldLimits::default(),
        }
    }
}

impl HoldAll {
    /// The duration of each lease; see [`Hold::ttl`].
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.limits.ttl = Some(ttl);
        self
    }

    /// Waits for at most `wait` for all resources together, up to 24 h. Zero, the default, does not wait.
    ///
    /// With a wait, any number of free resources takes two round trips. Without one, and for a
    /// [take-over](Self::take_over), each resource takes one.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// Keeps all resources for at least this time, if it gets all; see [`Hold::at_least`].
    pub fn at_least(mut self, minimum: Ttl) -> Self {
        self.limits.at_least = Some(minimum);
        self
    }

    /// Loses all resources after this time; see [`Hold::at_most`].
    pub fn at_most(mut self, maximum: Duration) -> Self {
        self.limits.at_most = Some(maximum);
        self
    }

    /// Keeps the minimum hold after a failure too; see [`Hold::keep_after_failure`].
    pub fn keep_after_failure(mut self) -> Self {
        self.limits.keep_after_failure = true;
        self
    }

    /// Allows an awaited hold to have a minimum; see [`Hold::release_on_mark_failed`].
    pub fn release_on_mark_failed(mut self) -> Self {
        self.limits.release_on_mark_failed = true;
        self
    }

    /// Replaces the timeout of the client for this hold; see [`Hold::timeout`].
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.client.set_timeout(timeout);
        self
    }

    /// Begins the holder name with `name`; see [`Hold::named`].
    pub fn named(mut self, name: &Holder) -> Self {
        self.holder = HolderChoice::Unique(Some(name.clone()));
        self
    }

    /// Names the owner of all locks; see [`Hold::owner`].
    pub fn owner(mut self, owner: &str) -> Self {
        self.holder = HolderChoice::Owner(owner.to_owned());
        self
    }

    /// Acquires the resources as exactly `holder`; see [`Hold::take_over`].
    pub fn take_over(mut self, holder: &Holder) -> Self {
        self.holder = HolderChoice::TakeOver(holder.clone());
        self
    }

    async fn acquire(self) -> Result<HeldLocks, HoldError> {
        if !(1..=RESOURCES_MAX).contains(&self.resources.len()) {
            let limit = format!("it needs 1 to {RESOURCES_MAX} different names");
            return Err(Error::invalid("hold_all", "resources", limit).into());
        }
        self.limits.validate("hold_all")?;
        let mut held = HeldLocks { locks: Vec::new() };
        match self.acquire_into(&mut held).await {
            Ok(()) => {
                for lock in &mut held.locks {
                    lock.why_not_detachable = Some(NOT_DETACHABLE);
                    lock.start_work(self.limits);
                }
                Ok(held)
            }
            Err(error) => {
                // The releases continue in the background.
                let _ = tokio::time::timeout(BRIEF_WAIT, held.release()).await;
                Err(error)
            }
        }
    }

    async fn acquire_into(&self, held: &mut HeldLocks) -> Result<(), HoldError> {
        let holder = self.holder.choose(&self.client)?;
        let (start, mut granted) = (self.client.now(), VecDeque::new());
        for (index, resource) in self.resources.iter().enumerate() {
            let pending = PendingHold::new(&self.client, resource, || start);
            let mut hold = match index {
                0 => self.hold(&self.client, resource),
                _ => self.hold(&self.client.continuing(), resource),
            };
            if index == 0 {
                hold.wait = self.wait;
                hold.begin_if_scheduled();
            }
            let acquire = async {
                if index == 0 {
                    hold.wait_for_previous_run(|it| self.resources.contains(it))
                        .await?;
                }
                if index == 1 && self.may_try_together(start) {
                    granted = self.try_together(&holder, start).await?;
                }
                if let Some(lock) = granted.pop_front() {
                    return Ok(lock);
                }
                if index > 0 {
                    hold.wait = self.remaining(start);
                }
                hold.acquire(&holder).await
            };
            let acquire = self.client.unless_in_outage(start.plus(self.wait), acquire);
            let result = held.while_held(acquire).await;
            let result = result.map_err(HoldError::ended_early).flatten();
            hold.warn_if_nested(&result, || hold.is_held_here(&holder));
            pending.end(&result);
            held.locks.push(result?);
        }
        held.check().map_err(HoldError::ended_early)
    }

    /// Without a wait, two overlapping holds could both fail. A take-over could end a grant only to give its resource back.
    fn may_try_together(&self, start: BootInstant) -> bool {
        self.resources.len() > 2
            && !self.remaining(start).is_zero()
            && !matches!(self.holder, HolderChoice::TakeOver(_))
    }

    /// Tries all resources but the first, without a wait. Returns the locks before the first refusal, once the later ones
    /// are released.
    async fn try_together(
        &self,
        holder: &Holder,
        start: BootInstant,
    ) -> Result<VecDeque<HeldLock>, HoldError> {
        let others = self.resources.iter().skip(1);
        let tries = others.map(|resource| self.try_one(resource, holder, start));
        let mut locks = try_join_all(tries).await?.into_iter();
        let kept = locks.by_ref().map_while(|lock| lock).collect();
        let later: Vec<_> = locks.flatten().collect();
        try_join_all(later.into_iter().map(|lock| self.give_back(lock, start))).await?;
        Ok(kept)
    }

    /// Returns `None` if the resource must be requested again, in its turn.
    async fn try_one(
        &self,
        resource: &ResourceName,
        holder: &Holder,
        start: BootInstant,
    ) -> Result<Option<HeldLock>, HoldError> {
        // The call outlasts an outage for as long as a waiting one would.
        let mut patient = self.client.continuing();
        patient.set_timeout(self.client.timeout.saturating_add(self.remaining(start)));
        match self.hold(&patient, resource).acquire(holder).await {
            Ok(mut lock) => {
                lock.client.set_timeout(self.client.timeout);
                Ok(Some(lock))
            }
            Err(error) if error.is_refusal() => Ok(None),
            // A caller's limit may have room later. Any other cause is then reported for the right resource.
            Err(HoldError::Failed(error))
                if !error.can_have_had_effect() && *error.kind() != ErrorKind::Unavailable =>
            {
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }

    /// Releases a lock that the application has not seen, so it has no events and no minimum hold.
    async fn give_back(
        &self,
        mut lock: HeldLock,
        start: BootInstant,
    ) -> Result<ReleaseOutcome, Error> {
        let grant = lock.grant().renewal();
        let result = match (lock.give_back().await, self.remaining(start)) {
            (Err(error), wait) if error.may_retry() && !wait.is_zero() => {
                self.client.release_within(&grant, wait).await
            }
            (result, _) => result,
        };
        result.map_err(|error| error.for_operation("acquire", true))
    }

    /// A hold of one resource, without a wait.
    fn hold(&self, client: &Client, resource: &ResourceName) -> Hold {
        let mut hold = client.hold(resource);
        hold.limits = self.limits;
        hold
    }

    fn remaining(&self, start: BootInstant) -> Duration {
        self.wait.saturating_sub(self.client.now().since(start))
    }
}

impl IntoFuture for HoldAll {
    type Output = Result<HeldLocks, HoldError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    /// Dropping the future is safe: the client leaves the queue, and releases what it has acquired.
    fn into_future(self) -> Self::IntoFuture {
        let client = self.client.clone();
        Box::pin(async move {
            client
                .unless_closed("acquire", Box::pin(self.acquire()))
                .await
        })
    }
}

impl fmt::Debug for HoldAll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HoldAll")
            .field("resources", &self.resources)
            .field("holder", &self.holder)
            .field("ttl", &self.limits.lease())
            .field("wait", &self.wait)
            .finish_non_exhaustive()
    }
}

impl HeldLocks {
    /// The locks, sorted by resource.
    pub fn locks(&self) -> &[HeldLock] {
        &self.locks
    }

    /// The lock of `resource`, if it is one of the held resources.
    #[must_use]
    pub fn get(&self, resource: &ResourceName) -> Option<&HeldLock> {
        self.locks.iter().find(|lock| lock.resource() == resource)
    }

    /// Separates the locks, for example to release one early. They are sorted by resource.
    #[must_use = "dropping the locks releases them"]
    pub fn into_locks(mut self) -> Vec<HeldLock> {
        std::mem::take(&mut self.locks)
    }

    /// Joins the result of [`into_locks`](Self::into_locks) again. This is for the `fencepost` command, and is not a
    /// stable interface.
    #[doc(hidden)]
    pub fn from_locks(locks: Vec<HeldLock>) -> Self {
        Self { locks }
    }

    /// Counts the minimum and the maximum hold from now. This is for Python, which may start the work later, and is not a
    /// stable interface.
    #[doc(hidden)]
    pub fn restart_work(&mut self) {
        self.locks.iter_mut().for_each(HeldLock::restart_work);
    }

    /// Ends the minimum hold, also with `keep_after_failure`. This is for Python, which may never start the work, and is not
    /// a stable interface.
    #[doc(hidden)]
    pub fn cancel_work(&self) {
        self.locks.iter().for_each(HeldLock::cancel_work);
    }

    /// Checks the clock: returns an error if any lock is lost.
    ///
    /// # Errors
    ///
    /// The loss of the first such lock.
    pub fn check(&self) -> Result<(), LockLost> {
        self.locks.iter().try_for_each(HeldLock::check)
    }

    /// Completes when any lock is lost; see [`HeldLock::lost`].
    pub fn lost(&self) -> impl Future<Output = LockLost> + Send + use<> {
        first_loss(&self.locks)
    }

    /// The shortest [`HeldLock::remaining`] of the locks.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        let remaining = self.locks.iter().map(HeldLock::remaining);
        remaining.min().unwrap_or_default()
    }

    /// Moves the maximum hold of all locks; see [`HeldLock::move_at_most`].
    ///
    /// # Errors
    ///
    /// If any lock is lost.
    pub fn move_at_most(&self, at_most: Duration) -> Result<(), LockLost> {
        self.check()?;
        let mut locks = self.locks.iter();
        locks.try_for_each(|lock| lock.move_at_most(at_most))
    }

    /// The shortest [`HeldLock::notice_max`] of the locks.
    #[must_use]
    pub fn notice_max(&self) -> Duration {
        let notices = self.locks.iter().map(HeldLock::notice_max);
        notices.min().unwrap_or_default()
    }

    /// Completes when less than `remaining` of any lease is left; see [`HeldLock::running_out`].
    pub fn running_out(&self, remaining: Duration) -> impl Future<Output = ()> + Send + use<> {
        let locks = self.locks.iter();
        let notices = locks.map(|lock| Box::pin(lock.running_out(remaining)));
        let notices: Vec<_> = notices.collect();
        async move {
            select_all(notices).await;
        }
    }

    /// Runs `work` while all locks are held, and drops it when one is lost.
    ///
    /// # Errors
    ///
    /// As [`HeldLock::while_held`].
    pub async fn while_held<W: Future>(&self, work: W) -> Result<W::Output, LockLost> {
        tokio::select! {
            biased;
            lost = self.lost() => Err(lost),
            output = work => Ok(output),
        }
    }

    /// Reports that the work has failed; see [`HeldLock::mark_failed`].
    pub fn mark_failed(&self) {
        self.locks.iter().for_each(HeldLock::mark_failed);
    }

    /// Releases all locks, and returns the outcomes in the order of [`locks`](Self::locks). If the future is dropped,
    /// the releases continue in the background.
    ///
    /// # Errors
    ///
    /// As [`HeldLock::release`]. All releases are sent in any case, and a lost lock takes precedence over other errors.
    pub async fn release(self) -> Result<Vec<ReleaseOutcome>, Error> {
        let results = self.end().await.map_err(LockLost::into_release_error)?;
        results.into_iter().collect()
    }

    /// As [`release`](Self::release), with a loss as the outer error.
    pub(super) async fn end(mut self) -> Result<Vec<Result<ReleaseOutcome, Error>>, LockLost> {
        self.fail_if_lost();
        // The last one first, so that the next holder of the first usually finds the others free.
        let results = join_all(self.locks.iter_mut().rev().map(HeldLock::end)).await;
        let results: Result<Vec<_>, _> = results.into_iter().rev().collect();
        if results.is_err() {
            // If only its release has shown the loss of one lock, the others have kept their minimum hold.
            let kept = self
                .locks
                .iter_mut()
                .rev()
                .filter(|lock| lock.end_minimum());
            let releases: Vec<_> = kept.map(HeldLock::give_back).collect();
            join_all(releases).await;
        }
        results
    }

    /// The loss of one lock ends the minimum hold of all, because a retry needs them all.
    fn fail_if_lost(&self) {
        if self.locks.iter().any(|lock| lock.loss().is_some()) {
            self.mark_failed();
        }
    }
}

impl Drop for HeldLocks {
    fn drop(&mut self) {
        self.fail_if_lost();
    }
}

/// Completes when any of `locks` is lost.
pub(super) fn first_loss(locks: &[HeldLock]) -> impl Future<Output = LockLost> + Send + use<> {
    let losses: Vec<_> = locks.iter().map(|lock| Box::pin(lock.lost())).collect();
    async move {
        if losses.is_empty() {
            return std::future::pending().await;
        }
        select_all(losses).await.0
    }
}
