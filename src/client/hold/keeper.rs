//! The background task of a client, which renews all of its leases, up to 400 with one message, and makes the calls of
//! the [`cleanup`](super::cleanup) queue.
//!
//! The task runs while there is work, on the runtime that gave it the first. If that runtime shuts down, all leases are
//! marked as lost, so that no lease expires unnoticed.

use super::cleanup::{Call, CleanupQueue, CleanupResult, Job, JobId, Request, Warning};
use super::lease::{Lease, MARGIN_MAX};
use super::lost::LossReason;
use super::schedule::{LeaseId, RenewalBatch, Schedule};
use crate::clock::BootInstant;
use crate::request::Withdrawal;
use crate::{Client, Error, RenewOutcome, Renewal};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost_core::slew::SlewDetector;
use fencepost_core::token::TokenValue;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;

/// The state that the handles of one client share with its background task.
pub(crate) struct LeaseKeeper {
    state: Mutex<KeeperState>,
    changed: Notify,
    /// Notified when the cleanup queue is empty.
    cleaned_up: Notify,
}

struct KeeperState {
    schedule: Schedule,
    cleanup: CleanupQueue,
    is_running: bool,
}

impl KeeperState {
    /// Releases grants that the holder has lost. It may work until `safe_until`, which is [`MARGIN_MAX`] later.
    fn release_lost(&mut self, now: BootInstant, grants: Vec<(Renewal, Duration)>) {
        for (grant, lifetime) in grants {
            let job = Job {
                request: Request::Release(grant),
                lifetime,
                delay: MARGIN_MAX,
                caller: None,
            };
            self.cleanup.push(now, job);
        }
    }

    fn release(
        &mut self,
        now: BootInstant,
        lease: &Lease,
        caller: Option<oneshot::Sender<CleanupResult>>,
    ) {
        lease.mark_lost(LossReason::Released);
        let job = Job {
            request: Request::Release(lease.grant.renewal()),
            lifetime: lease.longest_ttl(),
            delay: Duration::ZERO,
            caller,
        };
        self.cleanup.push(now, job);
    }
}

/// The calls to start, and when the next renewal is due.
struct Work {
    batches: Vec<RenewalBatch>,
    cleanup: Vec<Call>,
    next: Option<BootInstant>,
}

enum CompletedCall {
    Renewed(RenewalBatch, Result<Vec<RenewOutcome>, Option<Arc<Error>>>),
    CleanedUp(JobId, CleanupResult),
}

impl LeaseKeeper {
    /// `timeout` is that of the client's calls.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            state: Mutex::new(KeeperState {
                schedule: Schedule::default(),
                cleanup: CleanupQueue::new(timeout),
                is_running: false,
            }),
            changed: Notify::new(),
            cleaned_up: Notify::new(),
        }
    }

    fn state(&self) -> MutexGuard<'_, KeeperState> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keep(client: &Client, lease: Arc<Lease>) -> LeaseId {
        let now = client.now();
        let id = client.keeper.state().schedule.insert(now, lease);
        Self::wake_task(client, Handle::current);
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

    /// Forgets the TTLs of a grant that has ended.
    pub(crate) fn forget_ttls(&self, token: TokenValue) {
        self.state().schedule.sent_ttls.remove(token);
    }

    /// Starts the background task, or wakes it because there is new work.
    fn wake_task(client: &Client, runtime: impl FnOnce() -> Handle) {
        let was_running = std::mem::replace(&mut client.keeper.state().is_running, true);
        if !was_running {
            // Not under the lock: a runtime that has ended drops the task immediately, and `on_drop` locks.
            let on_drop = MarkLostOnDrop {
                keeper: Arc::clone(&client.keeper),
                finished: false,
            };
            runtime().spawn(run(client.clone(), on_drop));
        }
        client.keeper.changed.notify_one();
    }

    /// Releases a lease without waiting for the outcome. If the background task has ended, the lease expires
    /// instead.
    pub(super) fn release_in_background(&self, now: BootInstant, id: LeaseId) {
        let mut state = self.state();
        if let Some(lease) = state.schedule.remove(id) {
            state.release(now, &lease, None);
            self.changed.notify_one();
        }
    }

    /// Releases a lease, even if it was lost, and returns a receiver for the outcome.
    pub(super) fn release(
        client: &Client,
        id: LeaseId,
        lease: &Lease,
    ) -> oneshot::Receiver<CleanupResult> {
        let (sender, receiver) = oneshot::channel();
        let now = client.now();
        let mut state = client.keeper.state();
        state.schedule.remove(id);
        state.release(now, lease, Some(sender));
        drop(state);
        Self::wake_task(client, Handle::current);
        receiver
    }

    /// Withdraws a request without waiting for the outcome. If the background task does not run, it starts on `runtime`.
    pub(crate) fn withdraw(client: &Client, withdrawal: Withdrawal, runtime: &Handle) {
        let job = Job {
            lifetime: withdrawal.lifetime,
            request: Request::Withdraw(withdrawal),
            delay: Duration::ZERO,
            caller: None,
        };
        let now = client.now();
        client.keeper.state().cleanup.push(now, job);
        Self::wake_task(client, || runtime.clone());
    }

    /// Waits for the cleanup queue, for at most `limit`, and warns about the rest.
    pub(crate) async fn finish(&self, now: BootInstant, limit: Duration) {
        let cleaned_up = self.cleaned_up.notified();
        let wait = {
            let cleanup = &self.state().cleanup;
            (!cleanup.is_empty()).then(|| cleanup.final_wait(now).min(limit))
        };
        if let Some(wait) = wait
            && tokio::time::timeout(wait, cleaned_up).await.is_err()
        {
            self.change_cleanup(|cleanup| cleanup.report_rest("no node has answered in time"));
        }
    }

    fn change_cleanup(&self, change: impl FnOnce(&mut CleanupQueue)) {
        let mut state = self.state();
        change(&mut state.cleanup);
        self.publish(state);
    }

    /// Logs the warnings of the cleanup queue, and wakes the callers of `finish` if it is empty.
    fn publish(&self, mut state: MutexGuard<'_, KeeperState>) {
        let warnings = std::mem::take(&mut state.cleanup.warnings);
        let is_empty = state.cleanup.is_empty();
        // A subscriber is code of the application, and may use this client.
        drop(state);
        warnings.iter().for_each(Warning::log);
        if is_empty {
            self.cleaned_up.notify_waiters();
        }
    }

    /// The work that is due at `now`. Returns `None` if there is nothing left, so that the task ends.
    fn take_due(&self, now: BootInstant, is_idle: bool) -> Option<Work> {
        let mut state = self.state();
        let due = state.schedule.take_due(now);
        state.release_lost(now, due.expired);
        if is_idle && state.schedule.is_empty() && state.cleanup.is_empty() {
            state.is_running = false;
            return None;
        }
        Some(Work {
            batches: due.batches,
            cleanup: std::iter::from_fn(|| state.cleanup.next_call(now)).collect(),
            next: state.schedule.next(),
        })
    }

    fn apply_outcomes(
        &self,
        now: BootInstant,
        batch: &RenewalBatch,
        outcomes: Result<Vec<RenewOutcome>, Option<Arc<Error>>>,
    ) {
        let mut state = self.state();
        let late = state.schedule.apply_outcomes(now, batch, outcomes);
        state.release_lost(now, late);
    }

    /// Records why a renewal has failed. If one of its leases is lost later, the error contains this cause.
    fn record_failure(&self, batch: &RenewalBatch, cause: Error) {
        self.state()
            .schedule
            .record_failure(batch, &Arc::new(cause));
    }
}

/// Marks all leases as lost if the task is dropped before it has finished.
struct MarkLostOnDrop {
    keeper: Arc<LeaseKeeper>,
    /// The task ended because there was no work. Another one may already be running.
    finished: bool,
}

impl Drop for MarkLostOnDrop {
    fn drop(&mut self) {
        if self.finished {
            return;
        }
        let mut state = self.keeper.state();
        state.is_running = false;
        state.schedule.lose_all();
        state.cleanup.clear("the runtime has shut down");
        self.keeper.publish(state);
    }
}

async fn run(client: Client, mut on_drop: MarkLostOnDrop) {
    let keeper = Arc::clone(&client.keeper);
    let mut calls = JoinSet::new();
    let mut lowest_token = client.shared.lowest_token.subscribe();
    let mut slews = SlewDetector::default();
    while let Some(work) = keeper.take_due(client.now(), calls.is_empty()) {
        if let Some(slew) = slews.check() {
            tracing::warn!("{slew}");
        }
        for batch in work.batches {
            calls.spawn(renew(client.clone(), batch));
        }
        for call in work.cleanup {
            calls.spawn(clean_up(client.clone(), call));
        }
        let clock = Arc::clone(&client.shared.clock);
        let sleep = async {
            match work.next {
                Some(next) => clock.sleep_until(next).await,
                None => std::future::pending().await,
            }
        };
        let completed = tokio::select! {
            // After a suspension of the machine or the process, leases that expired in the meantime come first.
            biased;
            () = sleep => continue,
            () = keeper.changed.notified() => continue,
            Ok(()) = lowest_token.changed() => {
                let lowest = *lowest_token.borrow_and_update();
                keeper.state().schedule.lose_below(lowest);
                continue;
            }
            Some(completed) = calls.join_next() => completed,
        };
        match completed {
            Ok(CompletedCall::Renewed(batch, outcomes)) => {
                keeper.apply_outcomes(client.now(), &batch, outcomes)
            }
            Ok(CompletedCall::CleanedUp(id, result)) => {
                let now = client.now();
                keeper.change_cleanup(|cleanup| cleanup.complete(now, id, result));
            }
            // A call has panicked, or the runtime is shutting down. No caller may go on waiting for it.
            Err(_) => return,
        }
    }
    on_drop.finished = true;
}

async fn renew(client: Client, batch: RenewalBatch) -> CompletedCall {
    let clock = Arc::clone(&client.shared.clock);
    let on_silence = |error| client.keeper.record_failure(&batch, error);
    let renewing = client.renew_once(&batch.renewals, batch.patience, batch.timeout, on_silence);
    let outcomes = tokio::select! {
        outcomes = renewing => outcomes.map_err(|error| Some(Arc::new(error))),
        // All leases of the batch are lost.
        () = clock.sleep_until(batch.lost_at) => Err(None),
    };
    CompletedCall::Renewed(batch, outcomes)
}

async fn clean_up(client: Client, call: Call) -> CompletedCall {
    if !call.delay.is_zero() {
        tokio::time::sleep(call.delay).await;
    }
    let result = match &call.request {
        Request::Release(grant) => client.release_within(grant, call.timeout).await.map(Some),
        Request::Withdraw(withdrawal) => {
            let withdrawn = client.withdraw_and_release(withdrawal, call.timeout);
            withdrawn.await.map(|()| None)
        }
    };
    CompletedCall::CleanedUp(call.id, result)
}
