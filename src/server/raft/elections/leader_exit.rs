//! Fast failover: detects by a refused connection that the leader's process has exited, and campaigns without a timeout.
//!
//! Raft's *failure detector* is a timeout. After each heartbeat, a follower honors the *leader's lease* for 350 ms by
//! default: it does not campaign, and it refuses votes and pre-votes to other nodes. It then waits another 150 to 350 ms
//! before it campaigns. So after `kill -9` of the leader, the cluster would grant and renew nothing for at least half a
//! second. Shorter timeouts would depose leaders that are merely slow. (In this module, a lease is always the leader's, and
//! never that of a lock.)
//!
//! The leader's kernel knows sooner. When a process dies, the kernel closes its connections and refuses new ones. So:
//!
//! 1. Each other node keeps an `Attend` call open to the leader. It carries no messages, and ends only when the leader stops
//!    or the connection breaks.
//! 2. When that call ends or cannot be opened, the node tries to connect, up to five times. Only a refusal counts as
//!    evidence. A paused process, a lost machine or a broken cable refuses no connections, and the lease then expires as
//!    usual.
//! 3. After a refusal, a voter *lifts* the lease, which ends it early, but only on itself. openraft does that only during a
//!    leadership transfer, so the voter sends itself the message of a transfer that names no new leader.
//! 4. The voters start to request pre-votes one after the other, so that they do not split the vote. On a local network, the
//!    first starts after 5 ms, and each further one about 40 ms later. Each tries again every 80 ms, whatever the size of the
//!    cluster. So if the first two fail, the second turn of the first coincides with the first turn of the third.
//!
//! # Invariant
//!
//! **These campaigns begin a new term only if the lease has ended on a majority of the voters.** A pre-vote needs that
//! majority, and a failed one changes no term. No follower takes another one's word that the leader has exited: each must see
//! a refusal itself, or miss the heartbeats. A live leader also refuses pre-votes, as long as a majority answers its
//! heartbeats. The election itself is Raft's, and reads ask a quorum instead of trusting the lease (`proposals::read_index`).
//! So a wrong suspicion can cost an election, but cannot lose a committed entry or cause a stale read.
//!
//! # What a wrong suspicion costs
//!
//! A firewall that rejects connections looks like an exit. Suppose that node 1 leads, and that such a rule briefly rejects
//! the calls of node 2. Node 2 lifts the lease and requests pre-votes. Nodes 1 and 3 refuse them, and the term continues.
//!
//! But **the lease stays lifted on node 2 until its vote changes**, in the next election: openraft does not restore it when
//! further heartbeats arrive. If the link between nodes 1 and 3 breaks later in this term, even hours later, node 3 times out
//! and asks node 2 for a pre-vote. With the lease in force, node 2 would refuse, and nodes 1 and 2 would go on as a majority.
//! Instead, it agrees, if the log of node 3 is up to date. So one more broken link causes a needless election. The timer of
//! node 2 also shrinks: without the lease, it requests pre-votes after only the random 150 to 350 ms without a heartbeat. We
//! accept that, because it takes two faults, and the new leader has a lease on all its followers again.

use std::{io, sync::Arc, time::Duration};

use openraft::{
    alias::WatchReceiverOf, async_runtime::watch::WatchReceiver, metrics::RaftServerMetrics,
    raft::TransferLeaderRequest,
};

use crate::{
    port::Socket,
    raft::{
        NodeRecord,
        adapter::{NO_NODE, Raft, RaftLogId, TypeConfig, Vote, leader_of_saved_term},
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

/// The length of a follower's turn, in addition to two round trips for its pre-vote and vote. The leader has sent each
/// follower its rank in advance, with the heartbeats.
const CAMPAIGN_STAGGER: Duration = Duration::from_millis(40);

/// How long the first follower waits for the others to detect the failure.
const DETECTION_DELAY: Duration = Duration::from_millis(5);

/// A voter refuses pre-votes until it has detected the failure itself, which a distant one may do a round trip later. So a
/// follower asks again within its turn, each time after this delay and a round trip.
const REPEAT_DELAY: Duration = Duration::from_millis(10);
const ATTEMPTS_PER_TURN: u32 = 3;

/// How many turns a follower takes before it leaves the election to the ordinary timer.
const CAMPAIGN_ROUNDS: u32 = 5;

/// Makes openraft ask for pre-votes before it raises the term. The module's invariant depends on this.
const WITH_PRE_VOTE: bool = true;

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

/// The leader that this node watches. The watch starts again if the vote, the leader or the membership changes.
struct FollowedLeader {
    /// The leader's term and id. Always *committed*, which in openraft means that a majority has granted it. openraft lifts
    /// the lease only if this is still the node's vote, so a slow check cannot lift the lease of a later leader.
    vote: Vote,
    /// Never this node.
    leader: u64,
    membership: Option<RaftLogId>,
    record: NodeRecord,
    /// How many voters campaign before this node, unless the leader says otherwise; `None` for a learner.
    election_rank: Option<u32>,
}

/// Returns the leader, unless there is none or it is this node.
fn followed_leader(metrics: &RaftServerMetrics<TypeConfig>) -> Option<FollowedLeader> {
    let leader = leader_of_saved_term(metrics).filter(|leader| *leader != metrics.id)?;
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

/// Waits for another vote, leader or membership; `false` if Raft has stopped. The metrics also change with each heartbeat
/// from the leader, because they include the time of the last contact.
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

/// Returns when the `Attend` call to the leader ends, or if it cannot be opened.
async fn wait_for_disconnect(network: &Network, followed: &FollowedLeader) {
    if let Ok(mut stream) = network.attend(followed.leader, &followed.record).await {
        while let Ok(Some(_)) = stream.message().await {}
    }
}

/// Whether any attempt to connect is refused.
async fn has_exited(address: &str, round_trip: Duration) -> bool {
    for delay in PROBE_DELAYS_MS {
        tokio::time::sleep(Duration::from_millis(delay)).await;
        let limit = PROBE_TIMEOUT + round_trip;
        // A DNS lookup could take longer than the lease, so this uses the last known addresses.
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
            if !still_follows(raft, local, followed)
                || raft.trigger().elect(WITH_PRE_VOTE).await.is_err()
            {
                return;
            }
            tokio::time::sleep(repeat).await;
        }
        // A round lasts two turns, which leaves one to the other follower in a cluster of three. The difference is positive:
        // 80 ms and four round trips, less 30 ms and three.
        tokio::time::sleep(stagger * 2 - repeat * ATTEMPTS_PER_TURN).await;
    }
}

/// Whether this node is still in the term of `followed`, with the same vote. The metrics show a new vote only after it is
/// saved, so this also checks the term.
fn still_follows(raft: &Raft, local: &LocalNode, followed: &FollowedLeader) -> bool {
    local.term() <= followed.vote.leader_id.term
        && raft.server_metrics().borrow_watched().vote == followed.vote
}
