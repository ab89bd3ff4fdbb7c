//! The background task of a client, which renews all of its leases, up to 400 with one message.
//!
//! The task runs while there are leases, on the runtime on which the first lock was acquired. If that runtime
//! shuts down, all leases are marked as lost, so that no lease expires unnoticed.

use super::lease::{Lease, MARGIN_MAX};
use super::schedule::{DueWork, LeaseId, RenewalBatch, Schedule};
use crate::cleanup::{Job, Request};
use crate::clock::BootInstant;
use crate::{Cause, Client, Error, RenewOutcome, Renewal};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::slew::SlewDetector;
use fencepost_core::token::TokenValue;
use fencepost_proto::failure::Reason;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinSet;

/// The state that the handles of one client share with its background task.
#[derive(Default)]
pub(crate) struct Renewer {
    state: Mutex<RenewerState>,
    changed: Notify,
}

#[derive(Default)]
struct RenewerState {
    schedule: Schedule,
    /// The runtime of the background task, while it runs.
    runtime: Option<Handle>,
}

type BatchResult = Result<Vec<RenewOutcome>, Option<Arc<Error>>>;

impl Renewer {
    fn state(&self) -> MutexGuard<'_, RenewerState> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keep(client: &Client, lease: Arc<Lease>) -> LeaseId {
        let now = client.now();
        let id = client.renewer.state().schedule.insert(now, lease);
        Self::wake_task(client);
        id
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
    pub(super) fn has_resource(&self, resource: &ResourceName, any: &Holder) -> bool {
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

    /// Starts the background task, or wakes it because there is new work.
    fn wake_task(client: &Client) {
        let runtime = Handle::current();
        let mut state = client.renewer.state();
        let was_running = state.runtime.is_some();
        state.runtime.get_or_insert(runtime);
        drop(state);
        if !was_running {
            // Not under the lock: a runtime that has ended drops the task immediately, and `on_drop` locks.
            let on_drop = MarkLostOnDrop {
                renewer: Arc::clone(&client.renewer),
                finished: false,
            };
            tokio::spawn(run(client.clone(), on_drop));
        }
        client.renewer.changed.notify_one();
    }

    /// Stops renewing a lease. Returns whether it was still renewed, and the runtime for its release. That of the renewals
    /// comes first, because the caller's may end with the call.
    pub(super) fn remove(&self, id: LeaseId) -> (bool, Option<Handle>) {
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
    fn take_due(&self, now: BootInstant, is_idle: bool) -> Option<(DueWork, Option<BootInstant>)> {
        let mut state = self.state();
        let due = state.schedule.take_due(now);
        if is_idle && state.schedule.is_empty() && due.expired.is_empty() {
            state.runtime = None;
            return None;
        }
        Some((due, state.schedule.next()))
    }

    /// Records why a renewal has failed. If one of its leases is lost later, the error contains this cause.
    fn record_failure(&self, now: BootInstant, batch: &RenewalBatch, cause: Error) {
        self.state()
            .schedule
            .record_failure(now, batch, &Arc::new(cause));
    }
}

/// Marks all leases as lost if the task is dropped before it has finished.
struct MarkLostOnDrop {
    renewer: Arc<Renewer>,
    /// The task ended because there was no work. Another one may already be running.
    finished: bool,
}

impl Drop for MarkLostOnDrop {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let mut state = self.renewer.state();
        state.runtime = None;
        state.schedule.lose_all();
    }
}

async fn run(client: Client, mut on_drop: MarkLostOnDrop) {
    let renewer = Arc::clone(&client.renewer);
    let mut calls = JoinSet::new();
    let mut lowest_token = client.shared.lowest_token.subscribe();
    let mut slews = SlewDetector::default();
    let mut members = pin!(client.shared.follow_members());
    while let Some((due, next)) = renewer.take_due(client.now(), calls.is_empty()) {
        if let Some(slew) = slews.check() {
            client.shared.log.write(move || tracing::warn!("{slew}"));
        }
        for batch in due.batches {
            calls.spawn(renew(client.clone(), batch));
        }
        release_lost(&client, due.expired);
        if next.is_none() && calls.is_empty() {
            continue;
        }
        let clock = Arc::clone(&client.shared.clock);
        let sleep = async {
            match next {
                Some(next) => clock.sleep_until(next).await,
                None => std::future::pending().await,
            }
        };
        let completed = tokio::select! {
            // After a suspension of the machine or the process, leases that expired in the meantime come first.
            biased;
            () = sleep => continue,
            () = renewer.changed.notified() => continue,
            Ok(()) = lowest_token.changed() => {
                let lowest = *lowest_token.borrow_and_update();
                renewer.state().schedule.lose_below(lowest);
                continue;
            }
            Some(completed) = calls.join_next() => completed,
            never = &mut members => match never {},
        };
        // If a call panicked, its leases are renewed again after their resend delay.
        if let Ok((batch, outcomes)) = completed {
            if is_denied_in_part(&batch, &outcomes) {
                for half in batch.halves() {
                    calls.spawn(renew(client.clone(), half));
                }
            }
            let now = client.now();
            let late = renewer
                .state()
                .schedule
                .apply_outcomes(now, &batch, outcomes);
            release_lost(&client, late);
        }
    }
    on_drop.finished = true;
}

async fn renew(client: Client, batch: RenewalBatch) -> (RenewalBatch, BatchResult) {
    let clock = Arc::clone(&client.shared.clock);
    let on_silence = |error| client.renewer.record_failure(client.now(), &batch, error);
    let renewing = client.renew_once(&batch.renewals, batch.patience, batch.timeout, on_silence);
    let outcomes = tokio::select! {
        outcomes = renewing => outcomes.map_err(|error| Some(Arc::new(error))),
        // All leases of the batch are lost.
        () = clock.sleep_until(batch.lost_at) => Err(None),
    };
    (batch, outcomes)
}

/// Returns whether a withdrawn permission for one resource may have failed the renewals of the others.
fn is_denied_in_part(batch: &RenewalBatch, result: &BatchResult) -> bool {
    let Err(Some(error)) = result else {
        return false;
    };
    let denied = Reason::PermissionDenied.name();
    batch.ids.len() > 1
        && matches!(error.last_cause(), Some(Cause::NodeError { reason, .. }) if *reason == denied)
}

/// A lost lock is released after [`MARGIN_MAX`], because its holder may work until `safe_until`.
fn release_lost(client: &Client, grants: Vec<(Renewal, Duration)>) {
    for (grant, ttl) in grants {
        let job = Job {
            delay: MARGIN_MAX,
            ..Job::new(Request::Release(grant), ttl)
        };
        client.clean_up(job, Some(&Handle::current()));
    }
}
