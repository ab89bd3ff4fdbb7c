//! The results of proposals, reads and forwarded calls, on any node.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use fencepost_server::raft::{ForwardError, ForwardedCall, ProposeError, ReadError};
use fencepost_testing::{ports, waiting::wait_until};

use crate::harness::{Cluster, acquire, deadline_in_10s, token};

#[tokio::test]
async fn a_follower_refuses_a_proposal_and_names_the_leader() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let follower = &cluster.nodes[&cluster.followers(leader.setup.id)[0]];
    // The log then contains the leader's token floor.
    token(&leader.propose(&acquire("b", "a")).await.unwrap());
    let before = leader.status().last_log_index;
    match follower.propose(&acquire("a", "a")).await {
        Err(ProposeError::NotLeader { hint: Some(hint) }) => {
            assert_eq!(hint.node_id, leader.setup.id);
            assert_eq!(hint.peer_address, leader.setup.address);
            assert_eq!(
                hint.client_address,
                format!("client-of-{}", leader.setup.id)
            );
        }
        other => panic!("{other:?}"),
    }
    match follower.raft.read_barrier(deadline_in_10s()).await {
        Err(ReadError::NotLeader { hint: Some(hint) }) => assert_eq!(hint.node_id, leader.setup.id),
        other => panic!("{other:?}"),
    }
    assert_eq!(leader.status().last_log_index, before);
}

/// A resume relies on this: its check may be outdated in any later term.
#[tokio::test]
async fn a_leader_that_returns_refuses_a_proposal_for_its_earlier_term() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    let earlier = leader.status().leadership.term;
    let other = &cluster.nodes[&cluster.followers(leader.setup.id)[0]];
    for (from, to) in [(leader, other), (other, leader)] {
        let transferred = from
            .raft
            .transfer_leader(Some(to.setup.id), deadline_in_10s());
        transferred.await.unwrap();
        assert_eq!(cluster.leader().await.setup.id, to.setup.id);
    }
    let command = acquire("a", "a");
    let propose = |term| {
        leader
            .raft
            .propose_bound(&command, Some(term), deadline_in_10s())
    };
    let refused = propose(earlier).await;
    assert!(
        matches!(refused, Err(ProposeError::NotLeader { .. })),
        "{refused:?}"
    );
    let present = leader.status().leadership.term;
    let applied = propose(present).await.unwrap();
    assert_eq!(applied.at.term, present);
}

#[tokio::test]
async fn a_read_sees_every_grant_that_was_acknowledged_before() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    for n in 0..20 {
        let granted = token(
            &leader
                .propose(&acquire(&format!("r{n}"), "a"))
                .await
                .unwrap(),
        );
        leader.raft.read_barrier(deadline_in_10s()).await.unwrap();
        let seen = leader
            .raft
            .state()
            .read(|replica| replica.machine().grant(granted.value()).is_some());
        assert_eq!(seen, Some(true));
    }
}

#[tokio::test]
async fn concurrent_reads_share_heartbeat_rounds() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.raft.clone();
    let reads = (0..500).map(|_| {
        let leader = leader.clone();
        tokio::spawn(async move { leader.read_barrier(deadline_in_10s()).await })
    });
    for read in reads.collect::<Vec<_>>() {
        read.await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn a_call_is_forwarded_to_the_leader_in_one_hop() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let follower = &cluster.nodes[&cluster.followers(leader)[0]];
    let call = ForwardedCall {
        method: "/some.Service/Do".to_owned(),
        body: Bytes::from_static(b"12345"),
        caller: String::new(),
    };
    let answer = follower
        .raft
        .forward(call.clone(), deadline_in_10s())
        .await
        .unwrap();
    let expected = format!("node {leader} did /some.Service/Do with 5 bytes");
    assert_eq!(answer, Bytes::from(expected));
    let itself = cluster.nodes[&leader]
        .raft
        .forward(call, deadline_in_10s())
        .await;
    assert_eq!(itself, Err(ForwardError::IsLeader));
}

#[tokio::test]
async fn forwarding_to_a_dead_leader_has_no_effect() {
    let mut cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await.setup.id;
    let followers = cluster.followers(leader);
    // Without the third node there is no new leader, so the hint stays.
    cluster.kill(followers[1]);
    let dead_leader = cluster.kill(leader);
    ports::wait_until_free(dead_leader.address.parse().unwrap()).await;
    let left = &cluster.nodes[&followers[0]];
    let call = ForwardedCall {
        method: "/x.Y/Z".to_owned(),
        body: Bytes::new(),
        caller: String::new(),
    };
    let answer = left.raft.forward(call, deadline_in_10s()).await;
    assert!(
        matches!(answer, Err(ForwardError::Unreachable(_))),
        "{answer:?}"
    );
}

#[tokio::test]
async fn a_proposal_that_times_out_may_still_take_effect() {
    let cluster = Cluster::steady(3).await;
    let leader = cluster.leader().await;
    // The leader's token floor is then committed.
    token(&leader.propose(&acquire("b", "a")).await.unwrap());
    for node in cluster.nodes.values() {
        node.setup.disk.pause_writes();
    }
    let deadline = Instant::now() + Duration::from_millis(100);
    let late = leader.raft.propose(&acquire("a", "a"), deadline).await;
    assert!(
        matches!(late, Err(ProposeError::Unknown { .. })),
        "{late:?}"
    );
    assert_eq!(
        leader.status().proposals_in_flight,
        1,
        "it is still in flight"
    );
    for node in cluster.nodes.values() {
        node.setup.disk.resume_writes();
    }
    wait_until("it took effect after all", || {
        leader
            .raft
            .state()
            .read(|replica| replica.machine().grants_len())
            == Some(2)
    })
    .await;
}

#[tokio::test]
async fn too_many_proposals_at_once_are_refused_without_an_effect() {
    let cluster = Cluster::with(1, |setup| setup.in_flight_max = 4).await;
    let leader = cluster.leader().await;
    // The leader's token floor is then committed.
    token(&leader.propose(&acquire("before", "a")).await.unwrap());
    wait_until("nothing is in flight", || {
        leader.status().proposals_in_flight == 0
    })
    .await;
    leader.setup.disk.pause_writes();
    let raft = Arc::new(leader.raft.clone());
    let waiting: Vec<_> = (0..4)
        .map(|n| {
            let raft = Arc::clone(&raft);
            tokio::spawn(async move {
                raft.propose(&acquire(&format!("r{n}"), "a"), deadline_in_10s())
                    .await
            })
        })
        .collect();
    wait_until("four are in flight", || {
        leader.status().proposals_in_flight == 4
    })
    .await;
    let refused = leader.propose(&acquire("one-more", "a")).await;
    assert!(
        matches!(refused, Err(ProposeError::Overloaded { .. })),
        "{refused:?}"
    );
    leader.setup.disk.resume_writes();
    for one in waiting {
        token(&one.await.unwrap().unwrap());
    }
    token(&leader.propose(&acquire("one-more", "a")).await.unwrap());
}
