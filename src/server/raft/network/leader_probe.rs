//! Tests whether this node can forward calls.
//!
//! Heartbeats do not show it. They arrive on connections that the leader has opened, and a leader without a quorum sends
//! them too. So each node regularly sends a report without any open calls. Leaders of all releases acknowledge it only
//! while they have a quorum, and need neither their disk nor a turn for that. The probes also keep the connection for real
//! reports open, whose time is too short for handshakes over a long distance.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use super::{Network, connections::Traffic};
use crate::raft::{OpenCallsHandler, ReportOpenCallsError, Role, liveness::CurrentLeader};

const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How much longer than an election the probes may fail. It covers one [`INTERVAL`] and a new connection.
const FAILURE_MARGIN: Duration = Duration::from_secs(3);

pub(in crate::raft) struct LeaderProbe {
    network: Network,
    leader: Arc<CurrentLeader>,
    results: Mutex<ProbeResults>,
}

#[derive(Default)]
struct ProbeResults {
    succeeded_at: Option<Instant>,
    /// Why the last probe of the current leader has failed.
    failure: Option<String>,
}

impl LeaderProbe {
    pub(in crate::raft) fn new(network: Network, leader: Arc<CurrentLeader>) -> Self {
        Self {
            network,
            leader,
            results: Mutex::default(),
        }
    }

    /// Runs until Raft stops. The leader asks `own_handler`, so that it has a result when it becomes a follower.
    pub(in crate::raft) async fn run(&self, own_handler: &dyn OpenCallsHandler) {
        let mut leadership = self.leader.subscribe();
        loop {
            tokio::select! {
                biased;
                changed = leadership.changed() => match changed {
                    Ok(()) => self.results().failure = None,
                    Err(_) => return,
                },
                () = self.probe_regularly(own_handler) => {}
                () = self.keep_forwarding_open(own_handler) => {}
            }
        }
    }

    async fn probe_regularly(&self, own_handler: &dyn OpenCallsHandler) {
        loop {
            let error = self.send(Traffic::Vouch, own_handler).await.err();
            let failure = error.as_ref().and_then(|error| self.explain(error));
            self.results().failure = failure;
            if error.is_some() {
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
            self.results().succeeded_at = Some(self.network.local.now().into_std());
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// A firewall may refuse only new connections, so that of the calls must be as old as that of the probes. Its results do
    /// not count, because load delays them.
    async fn keep_forwarding_open(&self, own_handler: &dyn OpenCallsHandler) {
        loop {
            let _ = self.send(Traffic::Forward, own_handler).await;
            tokio::time::sleep(INTERVAL).await;
        }
    }

    async fn send(
        &self,
        traffic: Traffic,
        own_handler: &dyn OpenCallsHandler,
    ) -> Result<(), ReportOpenCallsError> {
        let deadline = self.network.local.now().into_std() + self.timeout();
        self.network
            .report_over(traffic, &self.leader, own_handler, &[], deadline)
            .await
    }

    fn explain(&self, error: &ReportOpenCallsError) -> Option<String> {
        let leader = self.leader.other_leader(None)?;
        let (id, address) = (leader.node_id, leader.peer_address);
        match error {
            ReportOpenCallsError::NoLeader => None,
            ReportOpenCallsError::NotRecorded => Some(format!(
                "the leader, node {id}, has no contact with a majority of the nodes"
            )),
            ReportOpenCallsError::Unreachable(why) => Some(format!(
                "this node cannot reach the leader, node {id}, at {address} ({why})"
            )),
        }
    }

    /// Fails if this node depends on a leader, and no probe has succeeded for seconds.
    pub(in crate::raft) fn check(&self, now: Instant) -> Result<(), String> {
        let succeeded_at = self.results().succeeded_at;
        let is_recent = succeeded_at.is_some_and(|at| now <= at + self.timeout());
        if is_recent || self.leader.role() == Role::Leader {
            return Ok(());
        }
        let unanswered = || "this node waits for a response from the leader".to_owned();
        Err(self.failure().unwrap_or_else(unanswered))
    }

    /// Why the last probe has failed. `None` without heartbeats, because the leader may then be gone.
    pub(in crate::raft) fn failure(&self) -> Option<String> {
        let failure = self.results().failure.clone();
        failure.filter(|_| self.network.liveness.has_contact())
    }

    fn timeout(&self) -> Duration {
        self.network.liveness.election_grace() + FAILURE_MARGIN
    }

    fn results(&self) -> MutexGuard<'_, ProbeResults> {
        self.results.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
