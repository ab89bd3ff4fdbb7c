//! Finding and following the leader, despite hints that name unreachable nodes.

use fencepost::{Client, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::Member;
use fencepost_testing::fake::{Action, FakeNode, client, unused_address};
use fencepost_testing::{proxy::Proxy, waiting::wait_until};

use crate::{LONG_TIMEOUT, acquire_grant};

fn no_leader() -> Action {
    Action::Fail(Failure::new(Reason::NoLeader, "no leader is known"))
}

#[tokio::test]
async fn the_client_calls_the_leader_that_a_response_names() {
    let leader = FakeNode::start(|_, _| Action::Answer).await;
    let follower = FakeNode::start(|_, _| Action::Answer).await;
    follower.configure(|node| node.leader.clone_from(&leader.address));
    // The leader is not an endpoint, so only the follower's response can lead to it.
    let client = client(&[&follower.address], LONG_TIMEOUT);
    for _ in 0..3 {
        acquire_grant(&client).await;
    }
    assert_eq!((leader.count("acquire"), follower.count("acquire")), (3, 0));
}

#[tokio::test]
async fn the_client_follows_a_leader_hint_in_an_error() {
    let leader = FakeNode::start(|_, _| Action::Answer).await;
    let address = leader.address.clone();
    let old = FakeNode::start(move |call, _| {
        let failure =
            Failure::new(Reason::NotLeader, "not the leader").leader(Some(address.clone()));
        if call == "acquire" {
            Action::Fail(failure)
        } else {
            Action::Answer
        }
    })
    .await;
    let client = client(&[&old.address], LONG_TIMEOUT);
    acquire_grant(&client).await;
    assert_eq!((leader.count("acquire"), old.count("acquire")), (1, 1));
}

#[tokio::test]
async fn a_hint_to_an_unreachable_node_costs_only_one_attempt() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let unreachable = unused_address();
    node.configure(|node| node.leader = unreachable);
    let client = client(&[&node.address], LONG_TIMEOUT);
    for _ in 0..5 {
        acquire_grant(&client).await;
    }
    assert_eq!(node.count("acquire"), 5);
    assert_eq!(client.resends(), 1, "only the first call followed the hint");
}

#[tokio::test]
async fn a_client_with_one_endpoint_learns_the_other_members() {
    let only_endpoint = FakeNode::start(|_, _| Action::Answer).await;
    let other = FakeNode::start(|_, _| Action::Answer).await;
    let member = |node: &FakeNode| Member {
        client_address: node.address.clone(),
        ..Member::default()
    };
    let members = vec![member(&only_endpoint), member(&other)];
    only_endpoint.configure(|node| node.members = members);
    let client = client(&[&only_endpoint.address], LONG_TIMEOUT);
    acquire_grant(&client).await;
    assert_eq!(other.count("acquire"), 0);
    only_endpoint.configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
    acquire_grant(&client).await;
    assert_eq!(other.count("acquire"), 1);
}

#[tokio::test]
async fn a_call_is_retried_through_an_election() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..6) => no_leader(),
        _ => Action::Answer,
    })
    .await;
    acquire_grant(&client(&[&node.address], LONG_TIMEOUT)).await;
    assert_eq!(node.count("acquire"), 7);
}

#[tokio::test]
async fn the_client_leaves_a_member_that_never_answers() {
    // As in etcd#8673: the member has lost the leader, and is still connected to the client.
    let isolated = FakeNode::start(|call, _| {
        if call == "status" {
            Action::Answer
        } else {
            Action::NoAnswer
        }
    })
    .await;
    let healthy = FakeNode::start(|_, _| Action::Answer).await;
    healthy.configure(|node| node.leader.clear());
    isolated.configure(|node| node.leader.clear());
    for _ in 0..4 {
        // The call succeeds whichever endpoint is tried first.
        let client = client(&[&isolated.address, &healthy.address], LONG_TIMEOUT);
        acquire_grant(&client).await;
        acquire_grant(&client).await;
        assert!(client.resends() <= 1);
    }
    assert_eq!(healthy.count("acquire"), 8);
}

#[tokio::test]
async fn unreachable_endpoints_do_not_delay_a_call() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (first, last) = (unused_address(), unused_address());
    let client = client(&[&first, &node.address, &last], LONG_TIMEOUT);
    acquire_grant(&client).await;
    assert_eq!(client.resends(), 0, "the status response named the leader");
}

#[tokio::test]
async fn forgotten_connections_are_replaced_once_pings_have_closed_two() {
    const NODES: u64 = 5;
    let resends_after_forgetting = async |single_calls| {
        let mut nodes = Vec::new();
        for _ in 0..NODES {
            let node = FakeNode::start(|_, _| Action::Answer).await;
            node.configure(|node| node.leader.clear());
            nodes.push((Proxy::start(&node.address), node));
        }
        // No attempt times out, and no read of the members tries a connection first.
        let options = Options::default()
            .attempt_timeout(LONG_TIMEOUT)
            .timeout(LONG_TIMEOUT)
            .follow_members(false)
            .single_calls(single_calls);
        let endpoints = nodes.iter().map(|(proxy, _)| proxy.address().to_string());
        let client = Client::connect(endpoints, options).unwrap();
        acquire_grant(&client).await;
        let is_connected = || nodes.iter().all(|(_, node)| node.count("status") > 0);
        wait_until("the client has a connection to each node", is_connected).await;
        for (proxy, _) in &nodes {
            proxy.forget_connections();
        }
        acquire_grant(&client).await;
        client.resends()
    };
    let (with_calls, with_streams) = tokio::join!(
        resends_after_forgetting(true),
        resends_after_forgetting(false)
    );
    // Two, unless the machine stalls. Without the replacement, the call fails once at each node.
    assert!(with_calls < NODES, "{with_calls}");
    assert!(with_streams < NODES, "{with_streams}");
}
