//! A member moves to another peer address. One id never has two voters, even if the original was only cut off.

use std::time::{Duration, Instant};

use fencepost_server::{
    peer_v1::AttendRequest,
    raft::{ChangeError, RaftNode},
};
use fencepost_testing::waiting::{TIMEOUT, wait_until};

use crate::{
    elections::with_partition_proxy,
    harness::{Cluster, Node, NodeSetup, STEADY, acquire, free_address, holds_for, token},
    invalid_input::{connect, envelope},
};

/// Long enough for several elections.
const OBSERVATION_TIME: Duration = Duration::from_secs(3);

fn elsewhere(setup: &NodeSetup) -> NodeSetup {
    NodeSetup {
        disk: setup.disk.copy(),
        address: free_address(),
        listen: None,
        ..setup.clone()
    }
}

async fn update(cluster: &Cluster, id: u64, address: &str) -> Result<(), ChangeError> {
    let update = async |leader: &RaftNode| {
        let deadline = Instant::now() + TIMEOUT;
        leader.update_node(id, address, deadline).await
    };
    cluster.change_members(update).await
}

async fn assert_refused(cluster: &Cluster, id: u64, address: &str, why: &str) {
    let refusal = update(cluster, id, address).await.unwrap_err();
    assert!(
        matches!(&refusal, ChangeError::Refused(text) if text.contains(why)),
        "`{why}` is in: {refusal:?}"
    );
}

fn address_at(node: &Node, id: u64) -> Option<String> {
    let mut members = node.status().members.into_iter();
    Some(
        members
            .find(|member| member.node_id == id)?
            .record
            .peer_address,
    )
}

async fn make_leader(cluster: &Cluster, id: u64) {
    let transfer = async |leader: &RaftNode| {
        let deadline = Instant::now() + TIMEOUT;
        leader.transfer_leader(Some(id), deadline).await
    };
    let end = Instant::now() + TIMEOUT;
    while let Err(error) = cluster.change_members(transfer).await {
        assert!(Instant::now() < end, "{error}");
    }
}

#[tokio::test]
async fn an_address_changes_only_if_the_member_has_moved_and_all_other_voters_answer() {
    let mut cluster = Cluster::steady(5).await;
    let leader = cluster.leader().await.setup.id;
    cluster.converge().await;
    let (id, other) = (cluster.followers(leader)[0], cluster.followers(leader)[1]);
    let copy = elsewhere(&cluster.nodes[&id].setup).start().await;
    assert_refused(&cluster, id, &copy.setup.address, "still answers").await;
    let moved = elsewhere(&cluster.kill(id));
    drop(copy);

    let taken = &cluster.nodes[&other].setup.address;
    assert_refused(&cluster, id, taken, "is the address of node").await;
    let blank = NodeSetup::joining(id, &cluster.nodes).start().await;
    assert_refused(&cluster, id, &blank.setup.address, "its own data directory").await;

    let other = cluster.kill(other);
    cluster.restart(&moved).await;
    assert_refused(&cluster, id, &moved.address, "all other voters").await;
    cluster.restart(&other).await;
    for _ in 0..2 {
        update(&cluster, id, &moved.address).await.unwrap();
    }
    token(&cluster.propose(&acquire("a", "a")).await);
    cluster.converge().await;
}

#[tokio::test]
async fn an_original_that_was_only_cut_off_no_longer_counts() {
    let (mut cluster, proxy) = with_partition_proxy().await;
    // The others have confirmed its process, and it can still call them.
    make_leader(&cluster, 3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    make_leader(&cluster, 1).await;
    cluster.converge().await;
    proxy.pause();
    let original = cluster.nodes.remove(&3).unwrap();
    let moved = elsewhere(&original.setup);
    cluster.restart(&moved).await;
    update(&cluster, 3, &moved.address).await.unwrap();
    let old_address = Some(original.setup.address.clone());
    let granted = token(&cluster.propose(&acquire("b", "a")).await);
    cluster.converge().await;

    // What was sent to the old address arrives now. The original and one other node would be a majority.
    proxy.resume();
    let leader = cluster.leader().await.setup.id;
    let stopped = [cluster.kill(3), cluster.kill(leader.min(2))];
    let survivor = cluster.nodes.values().next().unwrap();
    holds_for("the original stays out", OBSERVATION_TIME, || {
        !original.is_leader() && !survivor.is_leader() && address_at(&original, 3) == old_address
    })
    .await;
    assert!(original.applied() < granted.index());
    let refusal = connect(survivor)
        .await
        .attend(AttendRequest {
            envelope: Some(envelope(&original, survivor)),
        })
        .await
        .unwrap_err();
    assert!(refusal.message().contains("cannot confirm"), "{refusal}");

    cluster.restart(&stopped[0]).await;
    assert!(token(&cluster.propose(&acquire("c", "a")).await) > granted);
}

#[tokio::test]
async fn nodes_that_missed_the_change_follow_the_moved_leader() {
    let mut cluster = Cluster::steady(3).await;
    let learner = NodeSetup {
        timing: STEADY,
        ..NodeSetup::joining(4, &cluster.nodes)
    };
    let add = async |cluster: &mut Cluster, setup: &NodeSetup| {
        cluster.restart(setup).await;
        let add = async |leader: &RaftNode| {
            let deadline = Instant::now() + TIMEOUT;
            leader.add_node(setup.id, &setup.address, deadline).await
        };
        cluster.change_members(add).await.unwrap();
        cluster.converge().await;
    };
    add(&mut cluster, &learner).await;
    let learner = cluster.kill(4);

    let leader = cluster.leader().await.setup.id;
    let id = cluster.followers(leader)[0];
    let moved = elsewhere(&cluster.kill(id));
    cluster.restart(&moved).await;
    update(&cluster, id, &moved.address).await.unwrap();
    cluster.converge().await;
    make_leader(&cluster, id).await;

    cluster.restart(&learner).await;
    wait_until("the learner has the new address", || {
        address_at(&cluster.nodes[&4], id).as_ref() == Some(&moved.address)
    })
    .await;
    // A new node reads the old address in the log before the new one.
    let new = NodeSetup {
        timing: STEADY,
        ..NodeSetup::joining(5, &cluster.nodes)
    };
    add(&mut cluster, &new).await;
}

/// Otherwise the leader and the copy could commit it, while the third node and the original elect another leader.
#[tokio::test]
async fn the_change_is_committed_without_the_member() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    token(&cluster.propose(&acquire("a", "a")).await);
    cluster.converge().await;
    let (id, other) = (cluster.followers(leader)[0], cluster.followers(leader)[1]);
    let moved = elsewhere(&cluster.kill(id));
    cluster.restart(&moved).await;
    let [leader, other, member] = [leader, other, id].map(|id| &cluster.nodes[&id]);
    let (applied, new_address) = (leader.applied(), Some(moved.address.clone()));
    other.setup.disk.pause_writes();
    let watching = async {
        wait_until("the leader has the entry", || {
            address_at(leader, id) == new_address
        })
        .await;
        holds_for(
            "it waits for the third node",
            Duration::from_secs(1),
            || leader.applied() == applied && address_at(member, id) != new_address,
        )
        .await;
        other.setup.disk.resume_writes();
    };
    let (updated, ()) = tokio::join!(update(&cluster, id, &moved.address), watching);
    updated.unwrap();
    cluster.converge().await;
}
