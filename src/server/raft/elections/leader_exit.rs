//! Detects a dead leader process before its lease expires.
//!
//! When a leader's process dies, the kernel closes its connections and refuses new ones. Every other node
//! keeps a call open to the leader for as long as the leader's process lives. When that call breaks, the node
//! tries to connect. If the connection is refused, the node lifts the leader's lease *on itself* and requests
//! pre-votes. Each of the others checks the leader itself, and grants a pre-vote only if it found the same.
//! So a broken cable, a busy machine or the mistake of one node changes nothing: there is no quorum, and the
//! term stays the same. A paused process or a lost machine refuses no connections, and its lease expires as
//! usual.
//!
//! openraft lifts a lease only during a leadership transfer. A follower therefore sends itself the message of
//! a transfer that names no new leader.

use std::{io, sync::Arc, time::Duration};

use openraft::{
    alias::WatchReceiverOf, async_runtime::watch::WatchReceiver, metrics::RaftServerMetrics,
    raft::TransferLeaderRequest,
};

use crate::{
    port::Socket,
    raft::{
        NodeRecord,
        adapter::{NO_NODE, Raft, RaftLogId, TypeConfig, Vote},
        identity::{LocalNode, MemberAddresses},
        liveness::Liveness,
        network::Network,
    },
};

/// Delays before each attempt to connect after the call broke. A dying process closes its sockets one by one,
/// so its listener may briefly outlive its connections.
const PROBE_DELAYS_MS: [u64; 5] = [0, 2, 8, 30, 100];

/// How long an attempt may take, in addition to a round trip.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// Followers campaign one after the other, so that they do not split the vote. The leader tells them the order. Each
/// gets this time, and two round trips for its pre-vote and vote.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(40);

/// How long the first follower waits for the others to detect the failure.
const DETECTION_DELAY: Duration = Duration::from_millis(5);

/// A voter that detects the failure later refuses the first pre-vote. A far one does so by a round trip. So a follower
/// asks again within its turn, each time after this delay and a round trip.
const REPEAT_DELAY: Duration = Duration::from_millis(10);
const ATTEMPTS_PER_TURN: u32 = 3;

/// How many turns a follower takes before it leaves the election to the ordinary timer.
const CAMPAIGN_ROUNDS: u32 = 5;

/// Pause before the next attempt to watch a leader that is alive but could not be watched.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

pub(in crate::raft) async fn campaign_when_leader_exits(
    raft: Raft,
    local: Arc<LocalNode>,
    network: Network,
    addresses: Arc<MemberAddresses>,
    liveness: Arc<Liveness>,
) {
    let mut metrics = raft.server_metrics();
    loop {
        let Some(mut followed) = followed_leader(&metrics.borrow_and_update()) else {
            if metrics.changed().await.is_err() {
                return;
            }
            continue;
        };
        if let Some(address) = addresses.confirmed_address(followed.leader) {
            followed.record.peer_address = address;
        }
        tokio::select! {
            () = wait_for_disconnect(&network, &followed) => {}
            // The next call uses a new connection.
            () = network.certificates_replaced() => continue,
            is_running = wait_for_change(&mut metrics, &followed) => match is_running {
                true => continue,
                false => return,
            },
        }
        let round_trip = liveness.distances().longest();
        if has_exited(&followed.record.peer_address, round_trip).await {
            campaign(&raft, &local, &liveness, &followed, round_trip).await;
        }
        // A new leader is watched immediately.
        drop(tokio::time::timeout(RETRY_INTERVAL, wait_for_change(&mut metrics, &followed)).await);
    }
}

struct FollowedLeader {
    vote: Vote,
    leader: u64,
    membership: Option<RaftLogId>,
    record: NodeRecord,
    /// How many voters campaign before this node, unless the leader says otherwise; `None` for a learner.
    election_rank: Option<u32>,
}

/// Returns the leader, unless there is none or it is this node.
fn followed_leader(metrics: &RaftServerMetrics<TypeConfig>) -> Option<FollowedLeader> {
    let leader = metrics.current_leader?;
    if leader == metrics.id || !metrics.vote.committed {
        return None;
    }
    let membership = metrics.membership_config.membership();
    let record = membership.get_node(&leader)?.clone();
    let mut candidates = membership.voter_ids().filter(|id| *id != leader);
    let election_rank = candidates.position(|id| id == metrics.id);
    let election_rank = election_rank.and_then(|election_rank| u32::try_from(election_rank).ok());
    Some(FollowedLeader {
        vote: metrics.vote,
        leader,
        membership: *metrics.membership_config.log_id(),
        record,
        election_rank,
    })
}

/// Waits for another leader or membership; `false` if Raft has stopped. The metrics also change with each call of the leader.
async fn wait_for_change(
    metrics: &mut WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    followed: &FollowedLeader,
) -> bool {
    while metrics.changed().await.is_ok() {
        let now = metrics.borrow_watched();
        if (now.vote, now.current_leader) != (followed.vote, Some(followed.leader))
            || *now.membership_config.log_id() != followed.membership
        {
            return true;
        }
    }
    false
}

async fn wait_for_disconnect(network: &Network, followed: &FollowedLeader) {
    if let Ok(mut stream) = network.attend(followed.leader, &followed.record).await {
        while let Ok(Some(_)) = stream.message().await {}
    }
}

async fn has_exited(address: &str, round_trip: Duration) -> bool {
    for delay in PROBE_DELAYS_MS {
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let limit = PROBE_TIMEOUT + round_trip;
        // A lookup could take longer than the lease.
        let addresses = fencepost_dial::known_addresses(address);
        let probe = tokio::time::timeout(limit, Socket::connect(&addresses)).await;
        match probe {
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => return true,
            // The leader listens, is unreachable or does not answer. Its lease then decides.
            Ok(_) | Err(_) => {}
        }
    }
    false
}

/// Lifts the dead leader's lease on this node, and campaigns when it is this node's turn.
async fn campaign(
    raft: &Raft,
    local: &LocalNode,
    liveness: &Liveness,
    followed: &FollowedLeader,
    round_trip: Duration,
) {
    let Some(election_rank) = followed
        .election_rank
        .filter(|_| still_follows(raft, local, followed))
    else {
        return;
    };
    tracing::info!(
        leader = followed.leader,
        "the leader's process has exited; campaigning without waiting for its lease"
    );
    let request = TransferLeaderRequest::new(followed.vote, NO_NODE, None);
    if raft.handle_transfer_leader(request).await.is_err() {
        return;
    }
    let rank = liveness.succession().own_rank(followed.vote.leader_id.term);
    let election_rank = rank.map_or(election_rank, |rank| rank.number);
    let (stagger, repeat) = (CAMPAIGN_STAGGER + 2 * round_trip, REPEAT_DELAY + round_trip);
    tokio::time::sleep(DETECTION_DELAY + stagger * election_rank).await;
    for _ in 0..CAMPAIGN_ROUNDS {
        for _ in 0..ATTEMPTS_PER_TURN {
            if !still_follows(raft, local, followed) || raft.trigger().elect(true).await.is_err() {
                return;
            }
            tokio::time::sleep(repeat).await;
        }
        tokio::time::sleep(stagger * 2 - repeat * ATTEMPTS_PER_TURN).await;
    }
}

/// Whether no node has been elected or has campaigned since. The metrics show a vote only after it is saved.
fn still_follows(raft: &Raft, local: &LocalNode, followed: &FollowedLeader) -> bool {
    local.term() <= followed.vote.leader_id.term
        && raft.server_metrics().borrow_watched().vote == followed.vote
}
