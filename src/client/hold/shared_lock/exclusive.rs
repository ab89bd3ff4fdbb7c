//! The handle of an exclusive holder.

use std::fmt;
use std::time::Duration;

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::Sequencer;

use crate::base::error::Error;
use crate::base::outcome::ReleaseOutcome;
use crate::hold::HeldLock;
use crate::leases::lost::LockLost;

/// The lock of [`Client::hold_exclusive`](crate::Client::hold_exclusive).
///
/// It offers no single token, because a guard with one mark would still admit a stale shared holder. Use a fenced
/// transaction with all its [`sequencers`](Self::sequencers).
#[must_use = "dropping the lock releases it"]
pub struct HeldExclusive {
    name: ResourceName,
    lock: HeldLock,
    sequencers: Vec<Sequencer>,
}

impl HeldExclusive {
    pub(super) fn new(name: ResourceName, lock: HeldLock, resources: Vec<ResourceName>) -> Self {
        let with_token = |resource| Sequencer {
            resource,
            ..lock.sequencer().clone()
        };
        let sequencers = resources.into_iter().map(with_token).collect();
        Self {
            name,
            lock,
            sequencers,
        }
    }

    /// The name of the shared lock.
    #[must_use]
    pub fn name(&self) -> &ResourceName {
        &self.name
    }

    /// The holder.
    #[must_use]
    pub fn holder(&self) -> &Holder {
        self.lock.holder()
    }

    /// The holder's token for each of the lock's 257 resources, sorted by resource. Pass them all to
    /// `GuardTable::fenced_all`. Once that transaction commits, its database refuses every earlier holder of either side.
    #[must_use]
    pub fn sequencers(&self) -> &[Sequencer] {
        &self.sequencers
    }

    /// Checks the clock: returns an error if the lock is lost.
    ///
    /// # Errors
    ///
    /// The reason for the loss.
    pub fn check(&self) -> Result<(), LockLost> {
        self.lock.check()
    }

    /// Completes when the lock is lost; see [`HeldLock::lost`].
    pub fn lost(&self) -> impl Future<Output = LockLost> + Send + use<> {
        self.lock.lost()
    }

    /// How long the lease certainly still lives; see [`HeldLock::remaining`].
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.lock.remaining()
    }

    /// Moves the maximum hold; see [`HeldLock::move_at_most`].
    ///
    /// # Errors
    ///
    /// If the lock is lost.
    pub fn move_at_most(&self, at_most: Duration) -> Result<(), LockLost> {
        self.lock.move_at_most(at_most)
    }

    /// The longest useful time for [`running_out`](Self::running_out); see [`HeldLock::notice_max`].
    #[must_use]
    pub fn notice_max(&self) -> Duration {
        self.lock.notice_max()
    }

    /// Completes when less than `remaining` of the lease is left; see [`HeldLock::running_out`].
    pub fn running_out(&self, remaining: Duration) -> impl Future<Output = ()> + Send + use<> {
        self.lock.running_out(remaining)
    }

    /// Runs `work` while the lock is held, and drops it when the lock is lost.
    ///
    /// # Errors
    ///
    /// As [`HeldLock::while_held`].
    pub async fn while_held<W: Future>(&self, work: W) -> Result<W::Output, LockLost> {
        self.lock.while_held(work).await
    }

    /// Reports that the work has failed; see [`HeldLock::mark_failed`].
    pub fn mark_failed(&self) {
        self.lock.mark_failed();
    }

    /// Releases the lock.
    ///
    /// # Errors
    ///
    /// As [`HeldLock::release`].
    pub async fn release(self) -> Result<ReleaseOutcome, Error> {
        self.lock.release().await
    }

    /// As [`into_parts`](Self::into_parts), but borrows the lock.
    #[doc(hidden)]
    pub fn as_lock(&self) -> &HeldLock {
        &self.lock
    }

    /// Returns the lock of `NAME/exclusive`, whose own sequencer fences no shared holder, and all sequencers. This is for
    /// the `fencepost` command, and is not a stable interface.
    #[doc(hidden)]
    pub fn into_parts(self) -> (HeldLock, Vec<Sequencer>) {
        (self.lock, self.sequencers)
    }
}

impl fmt::Debug for HeldExclusive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HeldExclusive")
            .field("name", &self.name)
            .field("lock", &self.lock)
            .finish_non_exhaustive()
    }
}
