//! The leases that a client renews, behind one mutex. The task that renews them is in `hold/renewer.rs`.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::{Token, TokenValue};
use tokio::runtime::Handle;
use tokio::sync::Notify;

use super::lease::Lease;
use super::lost::LockLost;
use super::schedule::{DueWork, LeaseId, RenewalBatch, Schedule};
use crate::base::clock::BootInstant;
use crate::base::error::Error;
use crate::base::outcome::{RenewOutcome, Renewal};

/// The state that the handles of one client share with its background task.
#[derive(Default)]
pub(crate) struct Renewer {
    state: Mutex<RenewerState>,
    pub(crate) changed: Notify,
    /// The number of [`Busy`] guards.
    busy: AtomicUsize,
}

#[derive(Default)]
pub(crate) struct RenewerState {
    pub(crate) schedule: Schedule,
    /// The runtime of the background task, while it runs.
    pub(crate) runtime: Option<Handle>,
}

/// Keeps a closing client waiting for a lock that is neither in the schedule nor in the cleanup queue: a hold still
/// acquires it, or it moves from one to the other.
pub(crate) struct Busy<'a>(&'a Renewer);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        self.0.busy.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Renewer {
    pub(crate) fn state(&self) -> MutexGuard<'_, RenewerState> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn busy(&self) -> Busy<'_> {
        self.busy.fetch_add(1, Ordering::SeqCst);
        Busy(self)
    }

    /// Returns whether only cleanup and spared leases are left.
    pub(crate) fn is_idle(&self, is_spared: impl Fn(Token) -> bool) -> bool {
        // Under the mutex, because a lease enters and leaves the schedule while a guard exists.
        let state = self.state();
        self.busy.load(Ordering::SeqCst) == 0 && state.schedule.tokens().all(is_spared)
    }

    /// See [`Schedule::let_expire`].
    pub(crate) fn let_expire(&self, is_spared: impl Fn(Token) -> bool) -> Vec<ResourceName> {
        let resources = self.state().schedule.let_expire(is_spared);
        self.changed.notify_one();
        resources
    }

    /// See [`Schedule::move_maximum`].
    pub(crate) fn move_maximum(
        &self,
        now: BootInstant,
        lease: (LeaseId, &Lease),
        at: BootInstant,
    ) -> Result<(), LockLost> {
        self.state().schedule.move_maximum(now, lease, at)?;
        self.changed.notify_one();
        Ok(())
    }

    /// Records the TTLs of renewals that the application is about to send.
    pub(crate) fn record_ttls(&self, now: BootInstant, renewals: &[Renewal]) {
        for renewal in renewals {
            if let Some(ttl) = renewal.ttl {
                self.state()
                    .schedule
                    .record_ttl(now, renewal, ttl.as_duration());
                self.changed.notify_one();
            }
        }
    }

    /// Limits the deadline of each outcome to the shortest TTL that was sent for its grant.
    pub(crate) fn limit_deadlines(
        &self,
        now: BootInstant,
        renewals: &[Renewal],
        outcomes: &mut [RenewOutcome],
    ) {
        let mut state = self.state();
        for (renewal, outcome) in renewals.iter().zip(outcomes) {
            state.schedule.sent_ttls.limit(now, renewal.token, outcome);
        }
    }

    /// See [`Schedule::has_resource`].
    pub(crate) fn has_resource(&self, resource: &ResourceName, any: &Holder) -> bool {
        self.state().schedule.has_resource(resource, any)
    }

    /// Forgets the TTLs of a grant that has ended.
    pub(crate) fn forget_ttls(&self, token: TokenValue) {
        self.state().schedule.sent_ttls.remove(token);
    }

    /// Marks all leases as lost if they are renewed on the current runtime, which is about to shut down.
    pub(crate) fn stop_here(&self) {
        let mut state = self.state();
        if state.runtime.as_ref().map(Handle::id) == Some(Handle::current().id()) {
            state.schedule.lose_all();
        }
    }

    /// Stops renewing a lease. Returns whether it was still renewed, and the runtime for its release. That of the renewals
    /// comes first, because the caller's may end with the call.
    pub(crate) fn remove(&self, id: LeaseId) -> (bool, Option<Handle>) {
        let mut state = self.state();
        let was_kept = state.schedule.remove(id).is_some();
        // Under the same lock, because the task forgets its runtime as soon as it has no lease.
        let renewing = state.runtime.clone();
        drop(state);
        self.changed.notify_one();
        (was_kept, renewing.or_else(|| Handle::try_current().ok()))
    }

    /// The work that is due at `now`, and when the next is due. Returns `None` if there is nothing left, so
    /// that the task ends.
    pub(crate) fn take_due(
        &self,
        now: BootInstant,
        is_idle: bool,
    ) -> Option<(DueWork, Option<BootInstant>)> {
        let mut state = self.state();
        let due = state.schedule.take_due(now);
        if is_idle && state.schedule.is_empty() && due.expired.is_empty() && due.overdue.is_empty()
        {
            state.runtime = None;
            return None;
        }
        Some((due, state.schedule.next()))
    }

    /// Records why a renewal has failed. If one of its leases is lost later, the error contains this cause.
    pub(crate) fn record_failure(&self, now: BootInstant, batch: &RenewalBatch, cause: Error) {
        self.state()
            .schedule
            .record_failure(now, batch, &Arc::new(cause));
    }
}
