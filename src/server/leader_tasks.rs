//! Background tasks of the leader. It ends expired leases and waits, removes waiters whose callers have
//! disconnected, and grants free resources to the first waiter in their queue.
//!
//! Every node tracks the lease deadlines ([`LeaseClock`](fencepost_issuer::LeaseClock)), so a new leader can
//! continue immediately. A former leader cannot end a lease that was renewed through its successor, because
//! each proposal contains the expected number of renewals.
//!
//! The leader ends leases and waits in batches, with only a few entries in flight. Even a hundred thousand of
//! them do not take minutes and do not delay renewals.
//!
//! A promotion grants a free resource to the first waiter. An entry issues at most one token, so each
//! promotion is a separate entry. The leader only promotes after an entry that ended several grants: an entry
//! that ends a single grant also grants the resource to the first waiter.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost_core::{
    grant::LeftHow,
    limits::{EXPIRIES_PER_COMMAND_MAX, WITHDRAWALS_PER_COMMAND_MAX},
    resource::ResourceName,
    token::TokenValue,
};
use fencepost_issuer::{
    Command, DueLease, Expire, Outcome, Promote, Replica, RequestKey, Withdraw, WithdrawOutcome,
    Withdrawal,
};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::sync::watch;

use crate::{
    clock::{self, GapDetector},
    raft::{ClusterContact, Leadership, OpenCall, ProposeError, RaftNode, Role},
    telemetry::Metrics,
    waits::{InheritedWaiters, WaiterLiveness, Waits},
};

/// How often the leader checks for expired leases and waits. This is a small part of the 500 ms by which a
/// lease may end late. After an entry that frees a resource, the leader checks immediately.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);

const LIVENESS_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Liveness checks take at most one twentieth of the time. With many waiters, they run less often.
const LIVENESS_CHECK_SHARE: u32 = 20;

/// After a longer pause of this process, the leader may have missed reports. It then treats all waiters as
/// attached.
const GAP_MAX: Duration = Duration::from_millis(500);

/// The maximum number of entries in flight that end leases, and separately of those that end waits.
const BATCHES_IN_FLIGHT_MAX: usize = 4;

/// The maximum number of promotions in flight. They share group commits, so there can be more of them.
const PROMOTIONS_IN_FLIGHT_MAX: usize = 64;

/// After this time, the leader proposes the items of a proposal again.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay after a failed proposal. It prevents a busy loop while the leader has no quorum.
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(crate) async fn run(raft: RaftNode, waits: Arc<Waits>, metrics: Arc<Metrics>) {
    let mut leadership = raft.leadership();
    // Create the counters at 0, so that the first event shows as an increase.
    for outcome in ["expired", "void"] {
        metrics.expiries(outcome);
    }
    while let Some(term) = Leadership::wait_until_leader(&mut leadership).await {
        LeaderTasks::new(&raft, &waits, &metrics)
            .run(term, &mut leadership)
            .await;
    }
}

#[derive(Debug, Clone)]
enum LeaderTask {
    Expire(Vec<DueLease>),
    Withdraw(Vec<Withdrawal>, LeftHow),
    Promote(ResourceName),
}

struct TaskResult {
    task: LeaderTask,
    result: Result<Outcome, ProposeError>,
}

struct LeaderTasks<'a> {
    raft: &'a RaftNode,
    waits: &'a Waits,
    metrics: &'a Metrics,
    /// Waiters without an open call whose removal has not been proposed yet.
    detached: Vec<OpenCall>,
    inherited: InheritedWaiters,
    /// Grants that are due, but that `inherited` keeps. They are also in `expiring`, so that no proposal contains them.
    postponed: Vec<TokenValue>,
    /// Leases that a proposal in flight would end. No other proposal may contain them. The same applies to
    /// the items in `withdrawing` and `promoting`.
    expiring: BTreeSet<TokenValue>,
    expiry_batches: usize,
    withdrawing: BTreeSet<RequestKey>,
    withdrawal_batches: usize,
    promoting: BTreeSet<ResourceName>,
    next_liveness_check: Instant,
    gaps: GapDetector,
}

impl Drop for LeaderTasks<'_> {
    fn drop(&mut self) {
        self.waits.counters.set_leader(false);
        *self.waits.liveness() = None;
    }
}

impl<'a> LeaderTasks<'a> {
    fn new(raft: &'a RaftNode, waits: &'a Waits, metrics: &'a Metrics) -> Self {
        let now = clock::now();
        waits.counters.set_leader(true);
        LeaderTasks {
            raft,
            waits,
            metrics,
            detached: Vec::new(),
            inherited: InheritedWaiters::new(raft, now),
            postponed: Vec::new(),
            expiring: BTreeSet::new(),
            expiry_batches: 0,
            withdrawing: BTreeSet::new(),
            withdrawal_batches: 0,
            promoting: BTreeSet::new(),
            next_liveness_check: now,
            gaps: GapDetector::new(now, GAP_MAX),
        }
    }

    async fn run(mut self, term: u64, leadership: &mut watch::Receiver<Leadership>) {
        let mut in_flight = FuturesUnordered::new();
        loop {
            let now = clock::now();
            self.check_liveness(now);
            while let Some(task) = self.next_task(now) {
                self.mark_in_flight(&task);
                in_flight.push(propose(self.raft, self.metrics, task));
            }
            let (waits, next) = (self.waits, self.next_check(now));
            tokio::select! {
                changed = leadership.changed() => {
                    let current = leadership.borrow();
                    if changed.is_err() || current.role != Role::Leader || current.term != term {
                        return;
                    }
                }
                Some(done) = in_flight.next() => {
                    if !self.finish(&done) {
                        return;
                    }
                }
                () = waits.resource_freed.notified() => {}
                () = tokio::time::sleep_until(next.into()) => {}
            }
        }
    }

    /// Finds waiters without an open call.
    fn check_liveness(&mut self, now: Instant) {
        let paused = self.gaps.tick(now).is_some();
        if self.raft.recent_contact(now) != ClusterContact::InTouch {
            // Another node may be the leader and receive the reports.
            *self.waits.liveness() = None;
            self.detached.clear();
            return;
        }
        let mut liveness = self.waits.liveness();
        if paused || liveness.is_none() {
            *liveness = Some(WaiterLiveness::default());
            self.detached.clear();
        }
        if now < self.next_liveness_check {
            return;
        }
        let waiters = |replica: &Replica| {
            let requests = replica.machine().waiting_requests();
            requests
                .map(|(request, attempt)| OpenCall { request, attempt })
                .collect::<Vec<_>>()
        };
        let waiters = self.raft.state().read(waiters).unwrap_or_default();
        if let Some(liveness) = liveness.as_mut() {
            self.detached = liveness.detached(waiters, now);
        }
        self.raft.state().read(|replica| {
            let is_kept = |request| {
                self.inherited
                    .keeps_position(replica.machine(), &request, now)
            };
            self.detached.retain(|waiter| !is_kept(waiter.request));
        });
        let took = clock::now().saturating_duration_since(now);
        self.next_liveness_check = now + LIVENESS_CHECK_INTERVAL.max(took * LIVENESS_CHECK_SHARE);
    }

    /// Returns the next task to propose; `None` if there is none, or too many are in flight.
    fn next_task(&mut self, now: Instant) -> Option<LeaderTask> {
        if self.expiry_batches < BATCHES_IN_FLIGHT_MAX {
            let mut due = self.due_leases(now);
            self.postpone_inherited(&mut due, now);
            if !due.is_empty() {
                return Some(LeaderTask::Expire(due));
            }
        }
        if self.promoting.len() < PROMOTIONS_IN_FLIGHT_MAX
            && let Some(resource) = self.free_resource()
        {
            return Some(LeaderTask::Promote(resource));
        }
        if self.withdrawal_batches >= BATCHES_IN_FLIGHT_MAX {
            return None;
        }
        let expired_waits = self.expired_waits(now);
        if !expired_waits.is_empty() {
            return Some(LeaderTask::Withdraw(expired_waits, LeftHow::WaitedOut));
        }
        let detached = self.take_detached();
        (!detached.is_empty()).then_some(LeaderTask::Withdraw(detached, LeftHow::Detached))
    }

    /// Returns when to check again: at the next deadline, but at most one interval from now.
    fn next_check(&self, now: Instant) -> Instant {
        let latest = now + CHECK_INTERVAL;
        if !self.expiring.is_empty() {
            return latest;
        }
        let next = self.raft.state().read(|replica| replica.next_deadline());
        next.flatten().map_or(latest, |next| next.min(latest))
    }

    fn due_leases(&self, now: Instant) -> Vec<DueLease> {
        let limit = self.expiring.len() + EXPIRIES_PER_COMMAND_MAX;
        let due = self.raft.state().read(|replica| replica.due(now, limit));
        let due = due.unwrap_or_default().into_iter();
        due.filter(|lease| !self.expiring.contains(&lease.token))
            .take(EXPIRIES_PER_COMMAND_MAX)
            .collect()
    }

    fn postpone_inherited(&mut self, due: &mut Vec<DueLease>, now: Instant) {
        if due.is_empty() && self.postponed.is_empty() {
            return;
        }
        self.raft.state().read(|replica| {
            let is_kept = |token| self.inherited.keeps_grant(replica.machine(), token, now);
            for token in self.postponed.extract_if(.., |token| !is_kept(*token)) {
                self.expiring.remove(&token);
            }
            for lease in due.extract_if(.., |lease| is_kept(lease.token)) {
                self.expiring.insert(lease.token);
                self.postponed.push(lease.token);
            }
        });
    }

    fn free_resource(&self) -> Option<ResourceName> {
        let limit = self.promoting.len() + 1;
        let free = |replica: &Replica| replica.machine().promotable(limit);
        let free = self.raft.state().read(free)?;
        free.into_iter().find(|name| !self.promoting.contains(name))
    }

    fn expired_waits(&self, now: Instant) -> Vec<Withdrawal> {
        let limit = self.withdrawing.len() + WITHDRAWALS_PER_COMMAND_MAX;
        let due = |replica: &Replica| replica.due_waits(now, limit);
        let due = self.raft.state().read(due).unwrap_or_default();
        due.into_iter()
            .filter(|request| !self.withdrawing.contains(request))
            .take(WITHDRAWALS_PER_COMMAND_MAX)
            // An expired wait ends for all attempts, so the attempt number is ignored.
            .map(|request| Withdrawal {
                request,
                attempt: 0,
            })
            .collect()
    }

    fn take_detached(&mut self) -> Vec<Withdrawal> {
        let withdrawing = &self.withdrawing;
        self.detached
            .retain(|waiter| !withdrawing.contains(&waiter.request));
        let count = self.detached.len().min(WITHDRAWALS_PER_COMMAND_MAX);
        let detached = self.detached.drain(..count);
        detached
            .map(|OpenCall { request, attempt }| Withdrawal { request, attempt })
            .collect()
    }

    fn mark_in_flight(&mut self, task: &LeaderTask) {
        match task {
            LeaderTask::Expire(leases) => {
                self.expiring.extend(leases.iter().map(|lease| lease.token));
                self.expiry_batches += 1;
            }
            LeaderTask::Withdraw(withdrawals, _) => {
                self.withdrawing
                    .extend(withdrawals.iter().map(|withdrawal| withdrawal.request));
                self.withdrawal_batches += 1;
            }
            LeaderTask::Promote(resource) => {
                self.promoting.insert(resource.clone());
            }
        }
    }

    /// Records the result of a proposal. Returns `false` if this node is no longer the leader.
    fn finish(&mut self, done: &TaskResult) -> bool {
        match &done.task {
            LeaderTask::Expire(leases) => {
                self.expiry_batches -= 1;
                for lease in leases {
                    self.expiring.remove(&lease.token);
                }
                if let Ok(Outcome::Expire { ended }) = done.result {
                    let named = u64::try_from(leases.len()).unwrap_or(u64::MAX);
                    let ended = u64::from(ended);
                    self.metrics.expiries("expired").add(ended);
                    self.metrics
                        .expiries("void")
                        .add(named.saturating_sub(ended));
                }
            }
            LeaderTask::Withdraw(withdrawals, how) => {
                self.withdrawal_batches -= 1;
                for withdrawal in withdrawals {
                    self.withdrawing.remove(&withdrawal.request);
                }
                if *how == LeftHow::Detached
                    && let Ok(Outcome::Withdraw(each)) = &done.result
                {
                    log_detached(each);
                }
            }
            LeaderTask::Promote(resource) => {
                self.promoting.remove(resource);
            }
        }
        // After any other error the items are still due, and are proposed again.
        !matches!(
            done.result,
            Err(ProposeError::NotLeader { .. } | ProposeError::Stopped)
        )
    }
}

fn log_detached(each: &[WithdrawOutcome]) {
    let left = |outcome: &&WithdrawOutcome| matches!(outcome, WithdrawOutcome::Left { .. });
    let waiters = each.iter().filter(left).count();
    if waiters > 0 {
        tracing::info!(
            waiters,
            "removed waiters from their queues, because their callers had disconnected"
        );
    }
}

async fn propose(raft: &RaftNode, metrics: &Metrics, task: LeaderTask) -> TaskResult {
    let stamped_at_ms = clock::wall_ms();
    let command = match task.clone() {
        LeaderTask::Expire(leases) => Command::Expire(Expire {
            leases,
            stamped_at_ms,
        }),
        LeaderTask::Withdraw(withdrawals, how) => Command::Withdraw(Withdraw {
            withdrawals,
            how,
            stamped_at_ms,
        }),
        LeaderTask::Promote(resource) => Command::Promote(Promote {
            resource,
            stamped_at_ms,
        }),
    };
    metrics.proposals(command.name()).inc();
    let result = raft
        .propose(&command, clock::now() + PROPOSAL_TIMEOUT)
        .await;
    let result = result.map(|committed| committed.outcome);
    if let Err(error) = &result {
        tracing::debug!(%error, command = command.name(), "a proposal of a leader task was not \
                                                           committed");
        tokio::time::sleep(RETRY_DELAY).await;
    }
    TaskResult { task, result }
}
