//! Linearizable reads with ReadIndex (Raft dissertation, section 6.4).
//!
//! A read is linearizable if a quorum has confirmed this node as the leader after the read was requested. One
//! round of heartbeats confirms it for all reads that were waiting when the round began. This module does not
//! use leader leases, because they depend on clocks, and `elections` lifts them early.
//!
//! openraft supplies the read index. But it has only one heartbeat in flight to each follower, so a read would first wait for
//! the previous one. This module therefore sends its own heartbeats, in rounds that overlap, and counts the replies. Each
//! heartbeat is a separate call, so its reply belongs to no other request.
//!
//! A leader without a quorum must fall silent, or its heartbeats would keep the others from electing a new one. So it sends
//! them only while openraft's lease is valid, and otherwise leaves them to openraft. The lease never confirms a read.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use openraft::{
    LinearizerOption, ReadPolicy,
    async_runtime::watch::WatchReceiver,
    errors::{LinearizableReadError, RaftError},
};
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep_until, timeout, timeout_at},
};

use crate::{
    overload::OverloadDetector,
    raft::{
        ReadError,
        adapter::{Raft, TypeConfig},
        base::is_majority,
        identity::LocalNode,
        liveness::{CurrentLeader, Liveness},
        network::{Network, ReadHeartbeats},
    },
};

/// How many rounds may begin in one round trip. A read waits for its round for at most this fraction of it.
const ROUNDS_PER_ROUND_TRIP: u32 = 16;

/// Overlapping rounds begin at least this far apart. So nodes that are closer to each other run one round at a time.
const ROUND_GAP_MIN: Duration = Duration::from_millis(1);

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

type Read = oneshot::Sender<ReadIndexResult>;
type RoundError = RaftError<TypeConfig, LinearizableReadError<TypeConfig>>;

/// Queues reads until the next round of heartbeats confirms this node as the leader.
pub(in crate::raft) struct ReadBarrier {
    leader: Arc<CurrentLeader>,
    waiting: mpsc::Sender<Read>,
}

impl ReadBarrier {
    /// Also returns the task that runs the rounds.
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        liveness: Arc<Liveness>,
        network: Network,
        leader: Arc<CurrentLeader>,
    ) -> (Arc<Self>, impl Future<Output = ()>) {
        let (waiting, queue) = mpsc::channel(QUEUE_LEN_MAX);
        let rounds = Rounds {
            raft,
            local,
            liveness,
            overload: network.overload().clone(),
            heartbeats: ReadHeartbeats::new(network),
        };
        (Arc::new(Self { leader, waiting }), rounds.run(queue))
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

/// How closely the rounds follow each other.
#[derive(Debug, PartialEq, Eq)]
struct Pace {
    /// The least time between the starts of two rounds that overlap.
    gap: Duration,
    running_max: usize,
}

impl Pace {
    /// It follows the network, and not the duration of the rounds, so a leader that is short of CPU time starts no more of them.
    fn for_round_trip(round_trip: Duration) -> Self {
        let gap = (round_trip / ROUNDS_PER_ROUND_TRIP).max(ROUND_GAP_MIN);
        let overlapping = (1..=ROUNDS_PER_ROUND_TRIP).take_while(|n| gap * *n <= round_trip);
        Self {
            gap,
            running_max: 1 + overlapping.count(),
        }
    }
}

struct Rounds {
    raft: Raft,
    local: Arc<LocalNode>,
    liveness: Arc<Liveness>,
    overload: OverloadDetector,
    heartbeats: ReadHeartbeats,
}

impl Rounds {
    async fn run(self, mut queue: mpsc::Receiver<Read>) {
        let mut running = FuturesUnordered::new();
        let mut began = self.local.now();
        loop {
            let Pace { gap, running_max } = self.pace();
            let is_too_soon = !running.is_empty() && self.local.now() < began + gap;
            let mut reads = Vec::new();
            let next_reads = async {
                if is_too_soon {
                    sleep_until(began + gap).await;
                }
                queue.recv_many(&mut reads, QUEUE_LEN_MAX).await
            };
            tokio::select! {
                biased;
                Some(()) = running.next() => continue,
                count = next_reads, if running.len() < running_max => if count == 0 {
                    return;
                },
            }
            began = self.local.now();
            running.push(self.answer(reads));
        }
    }

    fn pace(&self) -> Pace {
        let is_overloaded = self.overload.is_overloaded(self.local.now().into_std());
        let round_trip = self.liveness.distances().to_majority();
        Pace::for_round_trip(round_trip.filter(|_| !is_overloaded).unwrap_or_default())
    }

    /// Runs a round for reads that were all requested before it.
    async fn answer(&self, reads: Vec<Read>) {
        let result = match self.confirm_leadership().await {
            Ok(result) => result,
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                ReadIndexResult::NotLeader(forward.leader_id)
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                ReadIndexResult::NoQuorum
            }
            Err(RaftError::Fatal(_)) => ReadIndexResult::Stopped,
        };
        for read in reads {
            // The reader may have given up.
            drop(read.send(result.clone()));
        }
    }

    async fn confirm_leadership(&self) -> Result<ReadIndexResult, RoundError> {
        let (raft, limit) = (&self.raft, self.local.timing().round_timeout());
        let round = self.liveness.begin_round();
        // This policy sends nothing, and fails at once without a lease.
        let (read_index, has_lease) = match raft.get_read_linearizer(ReadPolicy::LeaseRead).await {
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                let fresh = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(limit);
                (raft.get_read_linearizer(fresh).await?, false)
            }
            leased => (leased?, true),
        };
        let term = read_index.read_log_id().committed_leader_id().term;
        if has_lease {
            self.send_heartbeats(term);
        }
        let result = timeout(limit, self.wait_for_quorum(term, round)).await;
        let result = result.unwrap_or(ReadIndexResult::NoQuorum);
        if result == ReadIndexResult::Confirmed {
            read_index.await_ready(raft).await?;
        }
        Ok(result)
    }

    fn send_heartbeats(&self, term: u64) {
        let metrics = self.raft.server_metrics();
        let members = Arc::clone(&metrics.borrow_watched().membership_config);
        let members = members.membership();
        let followers = members.voter_ids().filter(|id| *id != self.local.node_id());
        let followers = followers.filter_map(|id| Some((id, members.get_node(&id)?)));
        self.heartbeats.send(term, &followers.collect());
    }

    /// Waits until a quorum has answered the heartbeats of `round`, or until `term` ends.
    async fn wait_for_quorum(&self, term: u64, round: u64) -> ReadIndexResult {
        let mut replies = self.liveness.watch_heartbeat_replies();
        let mut metrics = self.raft.server_metrics();
        loop {
            let now = metrics.borrow_and_update().clone();
            if now.vote.leader_id.term > term {
                return ReadIndexResult::NotLeader(now.current_leader);
            }
            let mut confirmed = self.liveness.confirmed_by(term, round);
            confirmed.insert(self.local.node_id());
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_overlap_only_at_a_distance_and_at_a_bounded_rate() {
        let us = Duration::from_micros;
        for (round_trip, gap, running_max) in [
            (0, 1_000, 1),
            (999, 1_000, 1),
            (2_500, 1_000, 3),
            (80_000, 5_000, 17),
        ] {
            let gap = us(gap);
            assert_eq!(
                Pace::for_round_trip(us(round_trip)),
                Pace { gap, running_max }
            );
        }
    }
}
