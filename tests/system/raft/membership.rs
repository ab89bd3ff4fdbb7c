//! Membership changes: one node at a time, and never one that would lose the quorum.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use fencepost_core::limits::MEMBERS_MAX;
use fencepost_server::raft::{ChangeError, Role, Timing};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};

use crate::harness::{Cluster, Node, NodeSetup, acquire, deadline_in_10s, token};

/// Waits until a killed node has missed some heartbeats. Its last replies can arrive after `kill`, which does not wait for
/// the node's thread, and the leader would count it as alive.
async fn wait_until_silent(cluster: &Cluster, dead: u64) {
    let is_silent = |node: &Node| {
        let mut members = node.status().members.into_iter();
        let contact = members.find(|member| member.node_id == dead);
        let contact = contact.and_then(|member| member.last_contact);
        node.is_leader() && contact.is_none_or(|ago| ago > 5 * node.setup.timing.heartbeat)
    };
    wait_until("the leader hears nothing from the dead node", || {
        cluster.nodes.values().any(is_silent)
    })
    .await;
}

fn refusal(result: Result<impl std::fmt::Debug, ChangeError>) -> String {
    match result {
        Err(ChangeError::Refused(why)) => why,
        other => panic!("not refused: {other:?}"),
    }
}

/// Adds a new node and promotes it once it has caught up.
pub(crate) async fn add_and_promote(cluster: &mut Cluster, id: u64) {
    let setup = NodeSetup::joining(id, &cluster.nodes);
    let node = setup.start().await;
    let record = cluster
        .change_members(async |raft| raft.add_node(id, &setup.address, deadline_in_10s()).await)
        .await
        .unwrap();
    assert_eq!(record.instance, node.status().instance);
    assert_eq!(record.client_address, format!("client-of-{id}"));
    wait_until("it is a learner", || {
        node.status().leadership.role == Role::Learner
    })
    .await;
    let again = cluster
        .change_members(async |raft| raft.add_node(id, &setup.address, deadline_in_10s()).await)
        .await;
    let again = again.unwrap_err().to_string();
    assert!(
        again.contains("cluster promote"),
        "it says what to do next: {again}"
    );
    promote_when_caught_up(cluster, id).await;
    wait_until("it votes", || {
        node.status().leadership.role == Role::Follower
    })
    .await;
    cluster.nodes.insert(id, node);
}

/// Starts again after an election, because a new leader does not know at first how far the learner is.
async fn promote_when_caught_up(cluster: &Cluster, id: u64) {
    loop {
        let term = eventually("it has caught up", TIMEOUT, async || {
            let leader = cluster.nodes.values().find(|node| node.is_leader())?;
            let status = leader.status();
            let member = status.members.iter().find(|member| member.node_id == id)?;
            let has_caught_up = Some(member.matched?.index) >= status.committed.map(|at| at.index);
            has_caught_up.then_some(status.leadership.term)
        })
        .await;
        let result = cluster
            .change_members(async |raft| raft.promote(id, deadline_in_10s()).await)
            .await;
        let has_later_term = |node: &Node| node.status().leadership.term > term;
        if result.is_ok() || !cluster.nodes.values().any(has_later_term) {
            result.unwrap();
            return;
        }
    }
}

#[tokio::test]
async fn a_node_is_added_catches_up_and_votes() {
    let mut cluster = Cluster::steady(3).await;
    for n in 0..100 {
        cluster.propose(&acquire(&format!("r{n}"), "a")).await;
    }
    add_and_promote(&mut cluster, 4).await;
    add_and_promote(&mut cluster, 5).await;
    cluster.converge().await;
    assert!(
        cluster.nodes[&1]
            .status()
            .members
            .iter()
            .all(|member| member.is_voter)
    );
    // Five voters survive the loss of two.
    let leader = cluster.leader().await.setup.id;
    cluster.kill(leader);
    let next = cluster.leader().await.setup.id;
    cluster.kill(next);
    token(&cluster.propose(&acquire("after", "a")).await);
}

#[tokio::test]
async fn a_dead_node_is_replaced_under_a_new_id() {
    let mut cluster = Cluster::steady(3).await;
    token(&cluster.propose(&acquire("a", "a")).await);
    let leader = cluster.leader().await.setup.id;
    let dead = cluster.followers(leader)[0];
    cluster.kill(dead);
    cluster
        .change_members(async |raft| raft.remove_node(dead, deadline_in_10s()).await)
        .await
        .unwrap();
    // Repeating a removal succeeds.
    cluster
        .change_members(async |raft| raft.remove_node(dead, deadline_in_10s()).await)
        .await
        .unwrap();
    add_and_promote(&mut cluster, 4).await;
    let leader = cluster.leader().await.setup.id;
    cluster.kill(leader);
    token(&cluster.propose(&acquire("after", "a")).await);
}

#[tokio::test]
async fn a_leader_that_was_removed_leaves_further_changes_to_the_next_one() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let removed = leader.setup.id;
    let target = cluster.followers(removed)[0];
    let gone = leader.raft.remove_node(removed, deadline_in_10s()).await;
    gone.unwrap();
    // It leads for a moment longer, until it has handed over. A transfer that began there would end with it.
    let refused = leader.raft.transfer_leader(Some(target), deadline_in_10s());
    let refused = refused.await.unwrap_err();
    assert!(
        matches!(
            refused,
            ChangeError::NotLeader { .. } | ChangeError::Stopped
        ),
        "{refused:?}"
    );
    // A new leader refuses a transfer to a node that has answered only its heartbeats so far.
    wait_until("the next leader knows the log of the target", || {
        let others = cluster.followers(removed).into_iter();
        let mut members = others.flat_map(|id| cluster.nodes[&id].raft.status().members);
        members.any(|member| member.node_id == target && member.matched.is_some())
    })
    .await;
    let moved = cluster
        .change_members(async |raft| raft.transfer_leader(Some(target), deadline_in_10s()).await);
    assert_eq!(moved.await.unwrap().node_id, target);
}

/// A node that was down does not know the members that were added in the meantime, and the members that could confirm
/// them may be gone.
#[tokio::test]
async fn a_node_that_was_down_elects_a_leader_with_one_that_was_added_meanwhile() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let down = cluster.followers(leader)[0];
    let setup = cluster.kill(down);
    add_and_promote(&mut cluster, 4).await;
    let removed = cluster.followers(4)[0];
    cluster
        .change_members(async |raft| raft.remove_node(removed, deadline_in_10s()).await)
        .await
        .unwrap();
    cluster.kill(removed);
    let witness = cluster.followers(4)[0];
    cluster.kill(witness);
    cluster.restart(&setup).await;
    token(&cluster.propose(&acquire("after", "a")).await);
    cluster.converge().await;
}

#[tokio::test]
async fn node_ids_are_never_reused() {
    let mut cluster = Cluster::steady(3).await;
    add_and_promote(&mut cluster, 4).await;
    let leader = cluster.leader().await;
    let removed_id = cluster.followers(leader.setup.id)[0];
    cluster
        .change_members(async |raft| raft.remove_node(removed_id, deadline_in_10s()).await)
        .await
        .unwrap();
    cluster.kill(removed_id);
    let leader = cluster.leader().await;
    for id in [removed_id, leader.setup.id] {
        let setup = NodeSetup::joining(id, &cluster.nodes);
        let _blank = setup.start().await;
        let why = refusal(
            cluster
                .change_members(async |raft| {
                    raft.add_node(id, &setup.address, deadline_in_10s()).await
                })
                .await,
        );
        assert!(
            why.contains("used before") || why.contains("member already"),
            "{why}"
        );
    }
}

#[tokio::test]
#[ignore = "runs 33 nodes; `.ci/run timed` runs it alone"]
async fn a_full_cluster_adds_no_node() {
    // With the usual heartbeats, so many nodes would overload a small machine.
    let timing = Timing {
        heartbeat: Duration::from_millis(400),
        election_min: Duration::from_secs(3),
        election_max: Duration::from_secs(4),
    };
    let cluster = Cluster::with(1, |setup| setup.timing = timing).await;
    let mut learners = Vec::new();
    let mut add = async |id| {
        let mut setup = NodeSetup::joining(id, &cluster.nodes);
        setup.timing = timing;
        learners.push(setup.start().await);
        cluster
            .change_members(async |raft| raft.add_node(id, &setup.address, deadline_in_10s()).await)
            .await
    };
    let last = MEMBERS_MAX as u64;
    for id in 2..=last {
        add(id).await.unwrap();
    }
    let why = refusal(add(last + 1).await);
    assert!(why.contains("cannot have more"), "{why}");
}

#[tokio::test]
async fn adding_a_node_fails_with_the_reason() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let no_answer = refusal(
        cluster
            .change_members(async |raft| raft.add_node(4, "127.0.0.1:1", deadline_in_10s()).await)
            .await,
    );
    assert!(
        no_answer.contains("no node answers at 127.0.0.1:1"),
        "{no_answer}"
    );
    let zero = refusal(
        cluster
            .change_members(async |raft| raft.add_node(0, "127.0.0.1:1", deadline_in_10s()).await)
            .await,
    );
    assert!(zero.contains("begin with 1"), "{zero}");
    let other_id = NodeSetup::joining(5, &cluster.nodes);
    let _running = other_id.start().await;
    let why = refusal(
        cluster
            .change_members(async |raft| {
                raft.add_node(4, &other_id.address, deadline_in_10s()).await
            })
            .await,
    );
    assert!(why.contains("has the id 5, not 4"), "{why}");
    let mut elsewhere = NodeSetup::joining(6, &cluster.nodes);
    elsewhere.issuer = "elsewhere".into();
    let _running = elsewhere.start().await;
    let why = refusal(
        cluster
            .change_members(async |raft| {
                raft.add_node(6, &elsewhere.address, deadline_in_10s())
                    .await
            })
            .await,
    );
    assert!(why.contains("`elsewhere`"), "{why}");
    let follower = &cluster.nodes[&cluster.followers(leader.setup.id)[0]];
    match follower
        .raft
        .add_node(4, "127.0.0.1:1", deadline_in_10s())
        .await
    {
        Err(ChangeError::NotLeader { hint: Some(hint) }) => {
            assert_eq!(hint.node_id, leader.setup.id)
        }
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_learner_is_not_promoted_before_it_has_caught_up() {
    let cluster = Cluster::steady(3).await;
    let setup = NodeSetup::joining(4, &cluster.nodes);
    let learner = setup.start().await;
    cluster
        .change_members(async |raft| raft.add_node(4, &setup.address, deadline_in_10s()).await)
        .await
        .unwrap();
    wait_until("it is a learner", || {
        learner.status().leadership.role == Role::Learner
    })
    .await;
    // Its disk hangs from here on, so it acknowledges nothing more.
    setup.disk.pause_writes();
    for n in 0..1_500 {
        cluster.propose(&acquire(&format!("r{n}"), "a")).await;
    }
    let why = refusal(
        cluster
            .change_members(async |raft| raft.promote(4, deadline_in_10s()).await)
            .await,
    );
    assert!(why.contains("lacks"), "{why}");
    assert_eq!(
        cluster
            .change_members(async |raft| raft.promote(5, deadline_in_10s()).await)
            .await,
        Err(ChangeError::NoSuchNode(5))
    );
    setup.disk.resume_writes();
    promote_when_caught_up(&cluster, 4).await;
    cluster
        .change_members(async |raft| raft.promote(4, deadline_in_10s()).await)
        .await
        .expect("promoting a voter again succeeds");
}

#[tokio::test]
async fn a_change_that_would_lose_the_quorum_is_refused() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let [dead, alive] = cluster.followers(leader)[..] else {
        panic!("three nodes")
    };
    let setup = NodeSetup::joining(4, &cluster.nodes);
    let learner = setup.start().await;
    cluster
        .change_members(async |raft| raft.add_node(4, &setup.address, deadline_in_10s()).await)
        .await
        .unwrap();
    wait_until("it is a learner", || {
        learner.status().leadership.role == Role::Learner
    })
    .await;
    cluster.kill(dead);
    wait_until_silent(&cluster, dead).await;
    let leader = &cluster.nodes[&leader];
    // Two of three voters are alive. Removing a live one would leave one of two.
    let why = refusal(
        cluster
            .change_members(async |raft| raft.remove_node(alive, deadline_in_10s()).await)
            .await,
    );
    assert!(why.contains("lose its quorum"), "{why}");
    assert!(why.contains(&format!("[{}]", leader.setup.id)), "{why}");
    // A dead learner must not become a voter.
    drop(learner.kill());
    wait_until_silent(&cluster, 4).await;
    let why = refusal(
        cluster
            .change_members(async |raft| raft.promote(4, deadline_in_10s()).await)
            .await,
    );
    assert!(why.contains("does not answer"), "{why}");
    // Dead members can be removed.
    cluster
        .change_members(async |raft| raft.remove_node(4, deadline_in_10s()).await)
        .await
        .unwrap();
    cluster
        .change_members(async |raft| raft.remove_node(dead, deadline_in_10s()).await)
        .await
        .unwrap();
    token(&cluster.propose(&acquire("after", "a")).await);
    let unknown = cluster
        .change_members(async |raft| raft.remove_node(77, deadline_in_10s()).await)
        .await;
    assert_eq!(unknown, Err(ChangeError::NoSuchNode(77)));
}

/// Raft also needs a quorum of the old voters. The leader refuses immediately, and does not propose an entry that
/// could never be committed.
#[tokio::test]
async fn a_change_that_cannot_be_committed_is_refused_at_once() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let [removed_id, dead] = cluster.followers(leader)[..] else {
        panic!("three nodes")
    };
    let removed = cluster
        .change_members(async |raft| raft.remove_node(removed_id, deadline_in_10s()).await)
        .await;
    removed.unwrap();
    cluster.kill(removed_id);
    cluster.kill(dead);
    wait_until_silent(&cluster, dead).await;
    let why = refusal(
        cluster
            .change_members(async |raft| raft.remove_node(dead, deadline_in_10s()).await)
            .await,
    );
    assert!(why.contains("lose its quorum"), "{why}");
}

#[tokio::test]
async fn the_last_voter_cannot_be_removed() {
    let cluster = Cluster::of(1).await;
    let why = refusal(
        cluster
            .change_members(async |raft| raft.remove_node(1, deadline_in_10s()).await)
            .await,
    );
    assert!(why.contains("last voter"), "{why}");
}

#[tokio::test]
async fn a_leader_can_be_removed() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let before = token(&cluster.propose(&acquire("before", "a")).await);
    cluster.nodes[&leader]
        .raft
        .remove_node(leader, deadline_in_10s())
        .await
        .unwrap();
    let old = cluster.nodes.remove(&leader).unwrap();
    let new = cluster.leader().await;
    let after = token(&new.propose(&acquire("after", "a")).await.unwrap());
    assert!(after > before);
    assert_eq!(new.status().members.len(), 2);
    assert!(old.fatal().await.message.contains("removed"));
}

/// Half a removal would need the votes of all other nodes, and the next failure would stop the cluster.
#[tokio::test]
async fn a_removal_is_atomic_during_a_leadership_transfer() {
    for round in 0..6 {
        let mut cluster = Cluster::of(3).await;
        let leader = cluster.leader().await.setup.id;
        let [other, successor] = cluster.followers(leader)[..] else {
            panic!("three nodes")
        };
        let (removed_id, survivor) = match round % 2 {
            0 => (leader, other),
            _ => (other, leader),
        };
        let old = &cluster.nodes[&leader].raft;
        let (removed, _) = tokio::join!(
            old.remove_node(removed_id, deadline_in_10s()),
            old.transfer_leader(Some(successor), deadline_in_10s())
        );
        let is_out = || {
            let members = cluster.nodes[&successor].status().members;
            members.iter().all(|member| member.node_id != removed_id)
        };
        match removed {
            Ok(()) => wait_until("the node is removed", is_out).await,
            Err(ChangeError::NotLeader { .. }) => {
                assert!(!is_out(), "nothing was done");
                cluster.kill(survivor);
                token(&cluster.propose(&acquire("after", "a")).await);
            }
            Err(ChangeError::Unknown { .. }) => {}
            Err(other) => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn leadership_is_transferred_only_to_live_voters() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let [dead, _] = cluster.followers(leader)[..] else {
        panic!("three nodes")
    };
    let unknown = cluster
        .change_members(async |raft| raft.transfer_leader(Some(9), deadline_in_10s()).await)
        .await;
    assert_eq!(unknown, Err(ChangeError::NoSuchNode(9)));
    cluster.kill(dead);
    wait_until_silent(&cluster, dead).await;
    let why = refusal(
        cluster
            .change_members(async |raft| raft.transfer_leader(Some(dead), deadline_in_10s()).await)
            .await,
    );
    assert!(why.contains("does not answer"), "{why}");
    // The other follower can take over.
    cluster
        .change_members(async |raft| raft.transfer_leader(None, deadline_in_10s()).await)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_joining_node_accepts_only_the_members_in_its_list() {
    let cluster = Cluster::steady(3).await;
    let setup = NodeSetup::joining(4, &BTreeMap::new());
    let node = setup.start().await;
    cluster
        .change_members(async |raft| raft.add_node(4, &setup.address, deadline_in_10s()).await)
        .await
        .unwrap();
    wait_until("it reports who called", || {
        let why = node.raft.why_no_part().unwrap_or_default();
        why.contains("accepts only the nodes in its list")
    })
    .await;
    assert_eq!(node.status().cluster, None, "it is bound to no cluster");
    node.kill();
    let setup = NodeSetup {
        bootstrap: NodeSetup::joining(4, &cluster.nodes).bootstrap,
        ..setup
    };
    let node = setup.start().await;
    wait_until("it is a learner", || {
        node.status().leadership.role == Role::Learner
    })
    .await;
    wait_until("it takes part", || node.raft.why_no_part().is_none()).await;
}

#[tokio::test]
async fn the_status_shows_a_change_as_soon_as_it_is_acknowledged() {
    let cluster = Cluster::of(1).await;
    let leader = &cluster.leader().await.raft;
    for id in 2..10 {
        let setup = NodeSetup::joining(id, &cluster.nodes);
        let _node = setup.start().await;
        let added = leader.add_node(id, &setup.address, deadline_in_10s());
        added.await.unwrap();
        assert_eq!(leader.status().members.len(), 2);
        leader.remove_node(id, deadline_in_10s()).await.unwrap();
        assert_eq!(leader.status().members.len(), 1);
    }
}

/// A caller that gets no response by its deadline must assume that the change was made.
#[tokio::test]
async fn a_wait_for_a_silent_node_ends_before_the_deadline_of_the_change() {
    const TIME: Duration = Duration::from_millis(1_400);
    let mut cluster = Cluster::with(3, |setup| {
        // A Hello call may take as long as `election_min`.
        setup.timing.election_min = Duration::from_millis(1_500);
        setup.timing.election_max = Duration::from_millis(2_000);
    })
    .await;
    cluster.propose(&acquire("a", "one")).await;
    let leader = cluster.leader().await.setup.id;
    let [dead, other] = cluster.followers(leader).try_into().unwrap();
    cluster.kill(dead);
    wait_until_silent(&cluster, dead).await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = silent.local_addr().unwrap().to_string();

    let raft = &cluster.nodes[&leader].raft;
    let deadline = Instant::now() + TIME;
    let refusals = tokio::join!(
        raft.remove_node(other, deadline),
        raft.transfer_leader(Some(dead), deadline),
        raft.add_node(4, &silent, deadline),
    );
    assert!(Instant::now() < deadline, "{refusals:?}");
    assert!(refusal(refusals.0).contains("quorum"));
    assert!(refusal(refusals.1).contains("does not answer"));
    assert!(refusal(refusals.2).contains("did not answer the leader in time"));

    // The time that is left is enough for a change.
    let removed = raft.remove_node(dead, Instant::now() + TIME).await;
    assert_eq!(removed, Ok(()));
}
