//! The background task of a client, which renews all of its leases, up to 400 with one message, and releases
//! dropped ones.
//!
//! The task runs while there is work, on the runtime on which the first lock was acquired. If that runtime
//! shuts down, all leases are marked as lost, so that no lease expires unnoticed.

use super::lease::{Lease, MARGIN_MAX};
use super::lost::LossReason;
use super::schedule::{DueWork, LeaseId, RenewalBatch, Schedule};
use crate::clock::BootInstant;
use crate::{Client, Error, ReleaseOutcome, RenewOutcome, Renewal};
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use fencepost_core::slew::SlewDetector;
use fencepost_core::token::TokenValue;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// The maximum number of concurrent releases. Further ones wait in a queue.
const CONCURRENT_RELEASES_MAX: usize = 64;

/// The state that the handles of one client share with its background task.
pub(crate) struct LeaseKeeper {
    state: Mutex<KeeperState>,
    changed: Notify,
    /// Counts the releases that are not finished, for [`Client::finish`].
    background: TaskTracker,
}

#[derive(Default)]
struct KeeperState {
    schedule: Schedule,
    releases: VecDeque<ReleaseJob>,
    is_running: bool,
}

struct ReleaseJob {
    grant: Renewal,
    /// How long to wait before the release.
    delay: Duration,
    /// Receives the outcome, if a caller waits for it.
    answer: Option<oneshot::Sender<Result<ReleaseOutcome, Error>>>,
    /// Dropped when the release is finished.
    _unfinished: TaskTrackerToken,
}

enum CompletedCall {
    Renewed(RenewalBatch, Result<Vec<RenewOutcome>, Option<Arc<Error>>>),
    Released,
}

impl LeaseKeeper {
    pub(crate) fn new(background: TaskTracker) -> Self {
        Self {
            state: Mutex::default(),
            changed: Notify::new(),
            background,
        }
    }

    fn state(&self) -> MutexGuard<'_, KeeperState> {
        // Each change under the lock is complete, so the state is valid even after a panic in another thread.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn keep(client: &Client, lease: Arc<Lease>) -> LeaseId {
        let now = client.now();
        let id = client.keeper.state().schedule.insert(now, lease);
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

    /// Forgets the TTLs of a grant that has ended.
    pub(crate) fn forget_ttls(&self, token: TokenValue) {
        self.state().schedule.sent_ttls.remove(token);
    }

    /// Starts the background task, or wakes it because there is new work.
    fn wake_task(client: &Client) {
        let was_running = std::mem::replace(&mut client.keeper.state().is_running, true);
        if !was_running {
            // Not under the lock: a runtime that has ended drops the task immediately, and `on_drop` locks.
            let on_drop = MarkLostOnDrop {
                keeper: Arc::clone(&client.keeper),
                finished: false,
            };
            tokio::spawn(run(client.clone(), on_drop));
        }
        client.keeper.changed.notify_one();
    }

    /// Releases a lease without waiting for the outcome. If the background task has ended, the lease expires
    /// instead.
    pub(super) fn release_in_background(&self, id: LeaseId) {
        let mut state = self.state();
        if let Some(lease) = state.schedule.remove(id) {
            lease.mark_lost(LossReason::Released);
            let job = self.release_job(lease.grant.renewal(), Duration::ZERO, None);
            state.releases.push_back(job);
            self.changed.notify_one();
        }
    }

    /// Releases a lease, even if it was lost, and returns a receiver for the outcome.
    pub(super) fn release(
        client: &Client,
        id: LeaseId,
        lease: &Lease,
    ) -> oneshot::Receiver<Result<ReleaseOutcome, Error>> {
        let (sender, receiver) = oneshot::channel();
        let grant = lease.grant.renewal();
        let job = client
            .keeper
            .release_job(grant, Duration::ZERO, Some(sender));
        let mut state = client.keeper.state();
        state.schedule.remove(id);
        lease.mark_lost(LossReason::Released);
        state.releases.push_back(job);
        drop(state);
        Self::wake_task(client);
        receiver
    }

    /// The work that is due at `now`, and when the next is due. Returns `None` if there is nothing left, so
    /// that the task ends.
    fn take_due(&self, now: BootInstant, is_idle: bool) -> Option<(DueWork, Option<BootInstant>)> {
        let mut state = self.state();
        let due = state.schedule.take_due(now);
        let expired = due.expired.iter().cloned();
        let jobs = expired.map(|grant| self.release_job(grant, MARGIN_MAX, None));
        state.releases.extend(jobs);
        if is_idle && state.schedule.is_empty() && state.releases.is_empty() {
            state.is_running = false;
            return None;
        }
        Some((due, state.schedule.next()))
    }

    fn next_release(&self) -> Option<ReleaseJob> {
        self.state().releases.pop_front()
    }

    fn apply_outcomes(
        &self,
        now: BootInstant,
        batch: &RenewalBatch,
        outcomes: Result<Vec<RenewOutcome>, Option<Arc<Error>>>,
    ) {
        let mut state = self.state();
        let late = state.schedule.apply_outcomes(now, batch, outcomes);
        let late = late.into_iter();
        let jobs = late.map(|grant| self.release_job(grant, MARGIN_MAX, None));
        state.releases.extend(jobs);
    }

    /// Records why a renewal has failed. If one of its leases is lost later, the error contains this cause.
    fn record_failure(&self, batch: &RenewalBatch, cause: Error) {
        self.state()
            .schedule
            .record_failure(batch, &Arc::new(cause));
    }

    /// A lost lock is released after [`MARGIN_MAX`], because its holder may work until `safe_until`.
    fn release_job(
        &self,
        grant: Renewal,
        delay: Duration,
        answer: Option<oneshot::Sender<Result<ReleaseOutcome, Error>>>,
    ) -> ReleaseJob {
        ReleaseJob {
            grant,
            delay,
            answer,
            _unfinished: self.background.token(),
        }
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
        // Dropping the jobs tells waiting callers that their release will not happen.
        state.releases.clear();
    }
}

async fn run(client: Client, mut on_drop: MarkLostOnDrop) {
    let keeper = Arc::clone(&client.keeper);
    let mut calls = JoinSet::new();
    let mut releasing: usize = 0;
    let mut lowest_token = client.shared.lowest_token.subscribe();
    let mut slews = SlewDetector::default();
    while let Some((due, next)) = keeper.take_due(client.now(), calls.is_empty()) {
        if let Some(slew) = slews.check() {
            tracing::warn!("{slew}");
        }
        for batch in due.batches {
            calls.spawn(renew(client.clone(), batch));
        }
        while releasing < CONCURRENT_RELEASES_MAX
            && let Some(job) = keeper.next_release()
        {
            releasing += 1;
            calls.spawn(release(client.clone(), job));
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
            // If a call panicked, its leases are not renewed, and are marked as lost when they expire.
            Ok(CompletedCall::Released) | Err(_) => releasing = releasing.saturating_sub(1),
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

async fn release(client: Client, job: ReleaseJob) -> CompletedCall {
    let grant = &job.grant;
    if !job.delay.is_zero() {
        tokio::time::sleep(job.delay).await;
    }
    let outcome = client
        .release(&grant.resource, &grant.holder, grant.token)
        .await;
    match job.answer {
        // The caller may have stopped waiting.
        Some(answer) => drop(answer.send(outcome)),
        None => {
            if let Err(error) = outcome {
                let (resource, token) = (grant.resource.as_str(), grant.token.get());
                tracing::debug!(resource, token, %error, "a release in the background failed; the lease will expire");
            }
        }
    }
    CompletedCall::Released
}
