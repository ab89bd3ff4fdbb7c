//! Elections and leadership transfers: terms and tokens only increase.

use std::time::{Duration, Instant};

use fencepost_server::raft::{ProposeError, ReadError, Role, Timing};
use fencepost_testing::{proxy::Proxy, waiting::wait_until};
use tokio::net::TcpListener;

use crate::harness::{
    Cluster, Node, NodeSetup, acquire, addresses, deadline_in_10s, holds_for, setups, token,
};

#[tokio::test]
async fn a_new_leader_grants_higher_tokens_than_the_killed_one() {
    let mut cluster = Cluster::of(3).await;
    let mut last = token(&cluster.propose(&acquire("before", "a")).await);
    for round in 0..4 {
        let leader = cluster.leader().await.setup.id;
        let killed = Instant::now();
        let setup = cluster.kill(leader);
        let next = token(
            &cluster
                .propose(&acquire(&format!("after-{round}"), "a"))
                .await,
        );
        println!("grant again after {:?}", killed.elapsed());
        assert!(next > last, "{next:?} after {last:?}");
        assert!(next.term() > last.term());
        last = next;
        cluster.restart(&setup).await;
    }
    cluster.converge().await;
}

/// Followers notice the end of a leader's process long before its lease expires, also if it dies soon after its election
/// and soon after their own start.
#[tokio::test]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn followers_notice_the_death_of_each_leader() {
    let election_min = Duration::from_secs(4);
    let timing = Timing {
        heartbeat: Duration::from_millis(50),
        election_min,
        election_max: Duration::from_secs(6),
    };
    let mut cluster = Cluster::with(3, |setup| setup.timing = timing).await;
    let mut split_votes = 0;
    for round in 0..12 {
        let leader = cluster.leader().await;
        let term = leader.status().leadership.term;
        let setup = cluster.kill(leader.setup.id);
        let killed = Instant::now();
        // A term starts only if both followers have noticed.
        let has_new_term = |node: &Node| node.status().leadership.term > term;
        wait_until("a term starts", || cluster.nodes.values().any(has_new_term)).await;
        let noticed = killed.elapsed();
        let terms = cluster.leader().await.status().leadership.term - term;
        let elapsed = killed.elapsed();
        println!("round {round}: noticed after {noticed:?}, {terms} terms took {elapsed:?}");
        assert!(noticed < election_min, "{noticed:?}");
        // If the first follower is delayed until the turn of the second, they split the vote and wait for their timers.
        if elapsed >= election_min {
            assert!(terms > 1, "{elapsed:?}");
            split_votes += 1;
        }
        cluster.restart(&setup).await;
    }
    assert!(split_votes <= 3, "{split_votes} split votes");
}

#[tokio::test]
async fn a_leader_does_not_connect_to_a_dead_node_all_the_time() {
    let mut cluster = Cluster::of(3).await;
    let leader = cluster.leader().await.setup.id;
    let dead = cluster.kill(cluster.followers(leader)[0]);
    let listener = loop {
        // The node's tasks take a moment to end.
        match TcpListener::bind(&dead.address).await {
            Ok(listener) => break listener,
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    };
    let mut attempts = 0;
    let count = async {
        // Each connection is closed immediately.
        while listener.accept().await.is_ok() {
            attempts += 1;
        }
    };
    let ended = tokio::time::timeout(Duration::from_secs(2), count).await;
    assert!(ended.is_err());
    println!("{attempts} connections within 2 s");
    // Most are for heartbeats.
    assert!((1..150).contains(&attempts), "{attempts} connections");
}

#[tokio::test]
async fn a_cluster_recovers_after_all_nodes_are_killed() {
    let mut cluster = Cluster::of(3).await;
    let before = token(&cluster.propose(&acquire("before", "a")).await);
    let setups: Vec<NodeSetup> = [1, 2, 3].map(|id| cluster.kill(id)).into();
    for setup in &setups {
        cluster.restart(setup).await;
    }
    let after = token(&cluster.propose(&acquire("after", "a")).await);
    assert!(after > before);
    cluster.converge().await;
}

#[tokio::test]
async fn a_paused_leader_is_replaced_and_steps_down_when_it_wakes() {
    let cluster = Cluster::of(3).await;
    let before = token(&cluster.propose(&acquire("before", "a")).await);
    let old = cluster.leader().await;
    let term = old.status().leadership.term;
    old.pause(Duration::from_secs(2));
    let others: Vec<&Node> = cluster
        .nodes
        .values()
        .filter(|node| node.setup.id != old.setup.id)
        .collect();
    wait_until("another node leads", || {
        others.iter().any(|node| node.is_leader())
    })
    .await;
    let new = others.iter().find(|node| node.is_leader()).unwrap();
    let after = token(&new.propose(&acquire("after", "a")).await.unwrap());
    assert!(after > before);
    wait_until("the old leader has stepped down", || {
        let now = old.status().leadership;
        now.term > term && now.role == Role::Follower
    })
    .await;
    cluster.converge().await;
}

#[tokio::test]
async fn a_leader_without_a_quorum_grants_nothing_and_reads_nothing() {
    let mut cluster = Cluster::of(3).await;
    // The leader's token floor is then committed.
    token(&cluster.propose(&acquire("before", "a")).await);
    let leader = cluster.leader().await.setup.id;
    for id in cluster.followers(leader) {
        cluster.kill(id);
    }
    let alone = &cluster.nodes[&leader];
    let deadline = Instant::now() + Duration::from_secs(1);
    let refused = alone.raft.propose(&acquire("a", "a"), deadline).await;
    // Before the leader's lease expires, the entry is written to its log, so the outcome is unknown.
    assert!(
        matches!(
            refused,
            Err(ProposeError::Unknown { .. } | ProposeError::NotLeader { .. })
        ),
        "{refused:?}"
    );
    let read = alone
        .raft
        .read_barrier(Instant::now() + Duration::from_secs(1))
        .await;
    assert!(
        matches!(read, Err(ReadError::NoQuorum | ReadError::NotLeader { .. })),
        "{read:?}"
    );
    // After that the leader refuses without an effect.
    wait_until("it refuses without an effect", || {
        alone.status().proposals_in_flight <= 1
    })
    .await;
    let deadline = Instant::now() + Duration::from_secs(5);
    let refused = alone.raft.propose(&acquire("b", "a"), deadline).await;
    assert_eq!(refused, Err(ProposeError::NotLeader { hint: None }));
}

/// Three nodes. The connections from the others to the third can be cut.
pub(crate) async fn with_partition_proxy() -> (Cluster, Proxy) {
    let mut list = addresses(3);
    let direct = list[&3].clone();
    let proxy = Proxy::start(&direct);
    list.insert(3, proxy.address().to_string());
    let mut cluster = Cluster {
        nodes: std::collections::BTreeMap::new(),
    };
    for id in 1..=3 {
        let mut setup = NodeSetup::founding(id, &list);
        if id == 3 {
            setup.listen = Some(direct.clone());
        }
        cluster.restart(&setup).await;
    }
    cluster.leader().await;
    (cluster, proxy)
}

#[tokio::test]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn an_isolated_node_does_not_depose_the_leader() {
    let (cluster, proxy) = with_partition_proxy().await;
    if cluster.leader().await.setup.id == 3 {
        cluster.nodes[&3]
            .raft
            .transfer_leader(Some(1), deadline_in_10s())
            .await
            .unwrap();
    }
    let leader = cluster.leader().await;
    let term = leader.status().leadership.term;
    proxy.cut();
    // The node keeps requesting pre-votes, but the others hear from their leader and refuse.
    holds_for(
        "the leader stays in office in the same term",
        Duration::from_secs(3),
        || {
            let now = leader.status().leadership;
            now.role == Role::Leader && now.term == term
        },
    )
    .await;
    let deaf = cluster.nodes[&3].status();
    assert_eq!(
        deaf.leadership.term, term,
        "the isolated node started no new term"
    );
    token(&leader.propose(&acquire("meanwhile", "a")).await.unwrap());
    proxy.heal();
    cluster.converge().await;
    assert_eq!(
        leader.status().leadership.term,
        term,
        "the term stays the same after the partition"
    );
}

#[tokio::test]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn a_busy_but_healthy_leader_is_not_deposed() {
    let cluster = Cluster::of(3).await;
    let leader = cluster.leader().await;
    let term = leader.status().leadership.term;
    for n in 0..2_000 {
        let command = acquire(&format!("r{n}"), "a");
        token(&leader.propose(&command).await.unwrap());
    }
    assert_eq!(leader.status().leadership.term, term);
    cluster.converge().await;
}

#[tokio::test]
async fn leadership_is_transferred_on_request() {
    let cluster = Cluster::of(3).await;
    let mut last = token(&cluster.propose(&acquire("before", "a")).await);
    for round in 0..6_u64 {
        let leader = cluster.leader().await;
        let others = cluster.followers(leader.setup.id);
        // Alternate between a named target and the leader's choice.
        let to = round.is_multiple_of(2).then(|| others[0]);
        let handed = leader
            .raft
            .transfer_leader(to, deadline_in_10s())
            .await
            .unwrap();
        assert_ne!(handed.node_id, leader.setup.id);
        assert!(to.is_none_or(|to| to == handed.node_id));
        let next = token(
            &cluster
                .propose(&acquire(&format!("after-{round}"), "a"))
                .await,
        );
        assert!(next > last);
        last = next;
    }
}

#[tokio::test]
async fn elections_are_counted_and_leadership_can_be_watched() {
    let mut cluster = Cluster {
        nodes: std::collections::BTreeMap::new(),
    };
    let setup = setups(1).remove(0);
    cluster.restart(&setup).await;
    let node = &cluster.nodes[&1];
    let mut watch = node.raft.leadership();
    let led = watch
        .wait_for(|now| now.role == Role::Leader)
        .await
        .unwrap()
        .clone();
    assert_eq!(led.leader.unwrap().client_address, "client-of-1");
    assert!(node.raft.elections() >= 1);
    assert!(led.term >= 1);
}
