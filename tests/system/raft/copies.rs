//! Copied data directories, and directories that lost entries. The healthy nodes keep working, a node that
//! lacks entries that it acknowledged never votes again, and a non-member cannot impersonate a member.

use std::time::{Duration, Instant};

use fencepost_server::{
    peer_v1::{
        AppendRequest, Ballot, Envelope, HelloRequest, Introduction, LogId, VoteRequest,
        peer_client::PeerClient,
    },
    raft::{FatalKind, Role},
    store::{MemoryStore, Store},
};
use fencepost_testing::waiting::wait_until;
use tonic::Code;

use crate::harness::{Cluster, Node, NodeSetup, acquire, free_address, holds_for, token};

/// Long enough for several elections.
const OBSERVATION_TIME: Duration = Duration::from_secs(2);

/// A copy of the data directory, for a process that listens at another address.
fn copy_elsewhere(setup: &NodeSetup) -> NodeSetup {
    NodeSetup {
        disk: setup.disk.copy(),
        listen: Some(free_address()),
        ..setup.clone()
    }
}

/// A copy of the data directory, to replace the original.
fn restored_copy(setup: &NodeSetup) -> NodeSetup {
    NodeSetup {
        disk: setup.disk.copy(),
        ..setup.clone()
    }
}

fn is_not_leader(node: &Node) -> bool {
    node.status().leadership.role != Role::Leader
}

/// A cluster in which only the leader and one follower have the last grant. Returns it with the ids of both, an
/// older copy of that follower's directory, and the third node, which is down.
async fn cluster_with_a_grant_on_two_nodes() -> (Cluster, u64, u64, NodeSetup, NodeSetup) {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await.setup.id;
    let (restored, other) = (cluster.followers(leader)[0], cluster.followers(leader)[1]);
    let other = cluster.kill(other);
    let older = restored_copy(&cluster.nodes[&restored].setup);
    token(&cluster.propose(&acquire("a", "a")).await);
    cluster.converge().await;
    (cluster, leader, restored, older, other)
}

async fn assert_retires(node: &Node) {
    let fatal = node.fatal().await;
    assert_eq!(fatal.kind, FatalKind::Identity);
    for word in ["had acknowledged", "retired", "remove-node"] {
        assert!(fatal.message.contains(word), "`{word}` is in: {fatal}");
    }
}

#[tokio::test]
async fn copies_of_all_nodes_do_not_disturb_the_cluster() {
    let cluster = Cluster::of(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    cluster.converge().await;
    let mut copies = Vec::new();
    for node in cluster.nodes.values() {
        copies.push(copy_elsewhere(&node.setup).start().await);
    }
    holds_for("no copy becomes the leader", OBSERVATION_TIME, || {
        copies.iter().all(is_not_leader)
    })
    .await;
    token(&cluster.propose(&acquire("b", "a")).await);
    for node in cluster.nodes.values() {
        let ended = tokio::time::timeout(Duration::ZERO, node.raft.fatal()).await;
        assert!(ended.is_err(), "an original shut down: {ended:?}");
    }
    drop(copies);
    // The originals can still restart.
    let mut cluster = cluster;
    let setup = cluster.kill(1);
    cluster.restart(&setup).await;
    cluster.converge().await;
}

#[tokio::test]
async fn a_copy_does_not_replace_its_original_while_that_is_down() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await.setup.id;
    let down = cluster.followers(leader)[0];
    let setup = cluster.kill(down);
    let copy = copy_elsewhere(&setup).start().await;
    holds_for(
        "the copy does not become the leader",
        OBSERVATION_TIME,
        || is_not_leader(&copy),
    )
    .await;
    token(&cluster.propose(&acquire("a", "a")).await);
    cluster.restart(&setup).await;
    cluster.converge().await;
}

#[tokio::test]
async fn a_complete_copy_at_the_address_of_its_original_becomes_the_member() {
    let mut cluster = Cluster::of(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    cluster.converge().await;
    let setup = cluster.kill(2);
    cluster.restart(&restored_copy(&setup)).await;
    token(&cluster.propose(&acquire("b", "a")).await);
    cluster.converge().await;
}

#[tokio::test]
async fn a_directory_that_lost_entries_is_retired_and_the_newest_copy_may_return() {
    let (mut cluster, leader, restored, older, other) = cluster_with_a_grant_on_two_nodes().await;
    let newest = cluster.kill(restored);
    assert_retires(&older.start().await).await;

    // It is refused after any restart of the others, even without the node that knew the lost entries.
    let first = cluster.kill(leader);
    cluster.restart(&other).await;
    let again = older.try_start().await;
    let refused = again.err().expect("a retired directory is refused");
    assert_eq!(refused.kind, FatalKind::Identity);
    assert!(refused.message.contains("remove-node"), "{refused}");

    // No acknowledged entry is lost: the node's newest directory has them.
    cluster.restart(&newest).await;
    cluster.restart(&first).await;
    cluster.converge().await;
    token(&cluster.propose(&acquire("b", "a")).await);
}

#[tokio::test]
async fn members_remember_across_restarts_what_each_acknowledged() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await.setup.id;
    let (restored, witness) = (cluster.followers(leader)[0], cluster.followers(leader)[1]);
    let older = restored_copy(&cluster.nodes[&restored].setup);
    let granted = token(&cluster.propose(&acquire("a", "a")).await);
    cluster.converge().await;
    // The leader's heartbeats say what the others have acknowledged, and the witness stores it.
    let instance = cluster.nodes[&restored].status().instance;
    wait_until("the witness has stored the acknowledgement", || {
        let (stored, _) = MemoryStore::open(&cluster.nodes[&witness].setup.disk.copy());
        let acknowledged = stored.acknowledged().get(instance);
        acknowledged.is_some_and(|at| at.index >= granted.index())
    })
    .await;
    cluster.kill(restored);
    let old_leader = cluster.kill(leader);
    let setup = cluster.kill(witness);
    cluster.restart(&setup).await;
    assert_retires(&older.start().await).await;
    cluster.restart(&old_leader).await;
    token(&cluster.propose(&acquire("b", "a")).await);
}

#[tokio::test]
async fn a_node_stops_when_all_others_lost_committed_entries() {
    let (mut cluster, leader, restored, older, other) = cluster_with_a_grant_on_two_nodes().await;
    // Without the only node that knows, no other node can detect the missing entries.
    let witness = cluster.kill(leader);
    cluster.kill(restored);
    cluster.restart(&older).await;
    cluster.restart(&other).await;
    token(&cluster.propose(&acquire("b", "b")).await);

    let fatal = witness.start().await.fatal().await;
    assert_eq!(fatal.kind, FatalKind::Raft);
    assert!(
        fatal.message.contains("lost acknowledged entries"),
        "{fatal}"
    );
    token(&cluster.propose(&acquire("c", "c")).await);
}

#[tokio::test]
async fn two_of_three_restarted_nodes_elect_a_leader_soon() {
    let mut cluster = Cluster::of(3).await;
    let setups = [1, 2, 3].map(|id| cluster.kill(id));
    // A dead machine refuses no connections.
    let silent = std::net::TcpListener::bind(&setups[2].address);
    let began = Instant::now();
    cluster.restart(&setups[0]).await;
    cluster.restart(&setups[1]).await;
    cluster.leader().await;
    let took = began.elapsed();
    assert!(took < Duration::from_secs(10), "it took {took:?}");
    drop(silent);
}

/// An envelope from what any caller of `Hello` learns.
async fn envelope_of(from: &Node, to: &Node) -> Envelope {
    let address = format!("http://{}", from.setup.address);
    let mut peer = PeerClient::connect(address).await.unwrap();
    let introduction = Introduction {
        instance: vec![7; 16].into(),
        ..Introduction::default()
    };
    let hello = HelloRequest {
        introduction: Some(introduction),
    };
    let reply = peer.hello(hello).await.unwrap().into_inner();
    let reply = reply.introduction.unwrap();
    let receiver = &to.status().instance;
    Envelope {
        cluster_id: reply.cluster_id,
        sender_id: reply.node_id,
        sender_instance: reply.instance,
        sender_secret: reply.secret_hash.slice(..16),
        receiver_id: to.setup.id,
        receiver_instance: receiver.to_bytes().to_vec().into(),
        held: Vec::new(),
        cluster_key: vec![0; 16].into(),
        sender_address: from.setup.address.clone(),
        ..Envelope::default()
    }
}

#[tokio::test]
async fn a_non_member_cannot_call_as_a_member_or_as_itself() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let before = leader.status().leadership;
    let victim = &cluster.nodes[&cluster.followers(leader.setup.id)[0]];
    let address = format!("http://{}", victim.setup.address);
    let mut peer = PeerClient::connect(address).await.unwrap();
    let member = envelope_of(leader, victim).await;
    let stranger = Envelope {
        sender_id: 9,
        sender_instance: vec![9; 16].into(),
        ..member.clone()
    };
    for envelope in [member, stranger] {
        let last = LogId {
            term: u64::MAX,
            index: u64::MAX,
        };
        let ballot = |committed| Ballot {
            term: u64::MAX,
            node_id: envelope.sender_id,
            committed,
        };
        let vote = VoteRequest {
            envelope: Some(envelope.clone()),
            candidate: Some(ballot(false)),
            last: Some(last),
            pre_vote: false,
            transfer: true,
        };
        let refused = peer.vote(vote).await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
        let append = AppendRequest {
            envelope: Some(envelope.clone()),
            leader: Some(ballot(true)),
            ..AppendRequest::default()
        };
        let refused = peer.heartbeat(append).await.unwrap_err();
        assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
    }
    let hello = Introduction {
        protocol: 2,
        node_id: leader.setup.id,
        instance: leader.status().instance.to_bytes().to_vec().into(),
        cluster_id: leader.status().cluster.unwrap().to_bytes().to_vec().into(),
        ..Introduction::default()
    };
    for _ in 0..10 {
        let introduction = Some(hello.clone());
        peer.hello(HelloRequest { introduction }).await.unwrap();
    }
    token(&cluster.propose(&acquire("a", "a")).await);
    let after = victim.status().leadership;
    assert_eq!((after.term, after.leader), (before.term, before.leader));
}
