//! Linearizable reads with ReadIndex (Raft dissertation, section 6.4).
//!
//! A read is linearizable if a quorum has confirmed this node as the leader after the read was requested. One
//! round of heartbeats confirms it for all reads that were waiting when the round began. This module does not
//! use leader leases, because they depend on clocks, and `elections` lifts them early.
//!
//! openraft supplies the read index and sends the heartbeats. Its confirmation also counts replies on the append stream, and
//! must infer to which request each one belongs. A mistake there lets a deposed leader answer. So this module also counts
//! the replies to heartbeats itself. Each heartbeat is a separate call, and its reply belongs to no other request.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use openraft::{
    LinearizerOption,
    async_runtime::watch::WatchReceiver,
    errors::{LinearizableReadError, RaftError},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::timeout_at,
};

use crate::raft::{
    ReadError,
    adapter::Raft,
    base::is_majority,
    identity::LocalNode,
    liveness::{CurrentLeader, Liveness},
};

/// The maximum number of queued reads. Further reads wait until there is space.
const QUEUE_LEN_MAX: usize = 4_096;

/// The result of a round, before the leader's addresses are looked up.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ReadIndexResult {
    Confirmed,
    NotLeader(Option<u64>),
    NoQuorum,
    Stopped,
}

/// Queues reads until the next round of heartbeats confirms this node as the leader.
pub(in crate::raft) struct ReadBarrier {
    leader: Arc<CurrentLeader>,
    waiting: mpsc::Sender<oneshot::Sender<ReadIndexResult>>,
}

impl ReadBarrier {
    /// Also returns the task that runs the rounds.
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        liveness: Arc<Liveness>,
        leader: Arc<CurrentLeader>,
    ) -> (Arc<Self>, impl Future<Output = ()>) {
        let (waiting, queue) = mpsc::channel(QUEUE_LEN_MAX);
        (
            Arc::new(Self { leader, waiting }),
            run(raft, local, liveness, queue),
        )
    }

    /// Waits until the state on this node includes everything that was acknowledged before this call.
    pub(in crate::raft) async fn wait(&self, deadline: Instant) -> Result<(), ReadError> {
        if self.leader.is_saving_later_vote() {
            let hint = self.leader.other_leader(None);
            return Err(ReadError::NotLeader { hint });
        }
        match timeout_at(deadline.into(), self.next_round()).await {
            Ok(ReadIndexResult::Confirmed) => Ok(()),
            Ok(ReadIndexResult::NotLeader(leader)) => Err(ReadError::NotLeader {
                hint: leader.and_then(|id| self.leader.leader_hint(id)),
            }),
            Ok(ReadIndexResult::NoQuorum) | Err(_) => Err(ReadError::NoQuorum),
            Ok(ReadIndexResult::Stopped) => Err(ReadError::Stopped),
        }
    }

    async fn next_round(&self) -> ReadIndexResult {
        let (sender, receiver) = oneshot::channel();
        if self.waiting.send(sender).await.is_err() {
            return ReadIndexResult::Stopped;
        }
        receiver.await.unwrap_or(ReadIndexResult::Stopped)
    }
}

async fn run(
    raft: Raft,
    local: Arc<LocalNode>,
    liveness: Arc<Liveness>,
    mut queue: mpsc::Receiver<oneshot::Sender<ReadIndexResult>>,
) {
    let mut waiting = Vec::new();
    while queue.recv_many(&mut waiting, QUEUE_LEN_MAX).await > 0 {
        let result = confirm_leadership(&raft, &local, &liveness).await;
        for sender in waiting.drain(..) {
            // The reader may have given up.
            drop(sender.send(result.clone()));
        }
    }
}

async fn confirm_leadership(
    raft: &Raft,
    local: &LocalNode,
    liveness: &Liveness,
) -> ReadIndexResult {
    let limit = local.timing().round_timeout();
    let round = liveness.begin_round();
    let read_index = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(limit);
    match raft.ensure_linearizable(read_index).await {
        Ok(read_at) => {
            let term = read_at.committed_leader_id().term;
            let quorum = wait_for_quorum(raft, local, liveness, term, round);
            let result = tokio::time::timeout(limit, quorum).await;
            result.unwrap_or(ReadIndexResult::NoQuorum)
        }
        Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
            ReadIndexResult::NotLeader(forward.leader_id)
        }
        Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
            ReadIndexResult::NoQuorum
        }
        Err(RaftError::Fatal(_)) => ReadIndexResult::Stopped,
    }
}

/// Waits until a quorum has answered the heartbeats of `round`, or until `term` ends.
async fn wait_for_quorum(
    raft: &Raft,
    local: &LocalNode,
    liveness: &Liveness,
    term: u64,
    round: u64,
) -> ReadIndexResult {
    let mut replies = liveness.watch_heartbeat_replies();
    let mut metrics = raft.server_metrics();
    loop {
        let now = metrics.borrow_and_update().clone();
        if now.vote.leader_id.term > term {
            return ReadIndexResult::NotLeader(now.current_leader);
        }
        let mut confirmed = liveness.confirmed_by(term, round);
        confirmed.insert(local.node_id());
        let mut configs = now.membership_config.membership().get_joint_config().iter();
        if configs.all(|voters| is_majority(&confirmed, voters)) {
            return ReadIndexResult::Confirmed;
        }
        tokio::select! {
            // The sender lives as long as `liveness`.
            _ = replies.changed() => {}
            changed = metrics.changed() => if changed.is_err() {
                return ReadIndexResult::Stopped;
            },
        }
    }
}
