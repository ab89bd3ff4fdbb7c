//! A client does not wait for the remaining endpoints once a majority has answered as the voters of one cluster.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost::grant::ClusterId;
use fencepost::{AcquiredGrant, Client, Error, ErrorKind, Options, ReleaseOutcome};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::Member;
use fencepost_testing::fake::{Action, FakeNode};
use fencepost_testing::waiting::{eventually, wait_until};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::{LONG_TIMEOUT, acquire, acquire_grant};

/// How long a client waits for the remaining endpoints.
const GRACE: Duration = Duration::from_millis(200);

/// Three voters that advertise their addresses. The first one leads.
async fn voters() -> [FakeNode; 3] {
    let start = || FakeNode::start(|_, _| Action::Answer);
    let nodes = [start().await, start().await, start().await];
    let member = |(node, node_id): (&FakeNode, u64)| Member {
        node_id,
        client_address: node.address.clone(),
        voter: true,
        ..Member::default()
    };
    let members: Vec<_> = nodes.iter().zip(1..).map(member).collect();
    for (node, node_id) in nodes.iter().zip(1..) {
        node.configure(|node| {
            node.node_id = node_id;
            node.members.clone_from(&members);
            node.leader.clone_from(&nodes[0].address);
        });
    }
    nodes
}

/// Makes `node` answer its first status call only after the returned signal.
fn delay_status(node: &FakeNode) -> Arc<Notify> {
    let signal = Arc::new(Notify::new());
    let answer = Arc::clone(&signal);
    node.configure(|node| {
        node.script = Box::new(move |call, before| match (call, before) {
            ("status", 0) => Action::After(Arc::clone(&answer), Box::new(Action::Answer)),
            _ => Action::Answer,
        });
    });
    signal
}

/// Turns `node` into a second cluster, whose tokens are high enough to replace the first one.
fn secede(node: &FakeNode) {
    let address = node.address.clone();
    node.configure(|node| {
        (node.cluster, node.floor, node.applied) = (2, 1 << 40, 1 << 41);
        node.leader = address;
    });
}

fn stop(node: &FakeNode) {
    let stopping = |_, _| Action::Fail(Failure::new(Reason::Stopping, "the node stops"));
    node.configure(|node| node.script = Box::new(stopping));
}

fn connect<'a>(nodes: impl IntoIterator<Item = &'a FakeNode>) -> Client {
    let options = Options::default().timeout(LONG_TIMEOUT);
    let endpoints = nodes.into_iter().map(|node| &node.address);
    Client::connect(endpoints, options.attempt_timeout(LONG_TIMEOUT)).unwrap()
}

async fn release(client: &Client, grant: &AcquiredGrant) -> Result<ReleaseOutcome, Error> {
    client
        .release(&grant.resource, &grant.holder, grant.token.value())
        .await
}

/// A client that has a grant of the first two nodes, and has not waited for the third, which is another cluster.
struct Split {
    nodes: [FakeNode; 3],
    client: Client,
    grant: AcquiredGrant,
    /// Lets the third node answer.
    answer: Arc<Notify>,
}

/// The client's list begins with the node at the index `first`.
async fn split(first: usize) -> Split {
    eventually("a grant within the grace", LONG_TIMEOUT, async || {
        let nodes = voters().await;
        secede(&nodes[2]);
        let answer = delay_status(&nodes[2]);
        let client = connect(nodes.iter().cycle().skip(first).take(3));
        let start = Instant::now();
        let grant = acquire_grant(&client).await;
        (start.elapsed() < GRACE).then_some(Split {
            nodes,
            client,
            grant,
            answer,
        })
    })
    .await
}

/// Acquires until the client refuses it because of a second cluster.
async fn expect_mismatch(client: &Client) {
    let refused = async {
        loop {
            if let Err(error) = acquire(client).await {
                return error;
            }
        }
    };
    let error = timeout(LONG_TIMEOUT, refused).await.unwrap();
    assert!(
        matches!(error.kind(), ErrorKind::ClusterMismatch(_)),
        "{error}"
    );
}

/// A client that waits is never faster than the grace, so a busy machine may need several clients.
#[tokio::test]
async fn a_lock_is_acquired_and_released_without_a_wait_for_a_silent_voter() {
    let nodes = voters().await;
    nodes[2].configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
    eventually("a hold within the grace", LONG_TIMEOUT, async || {
        let (client, start) = (connect(&nodes), Instant::now());
        let grant = acquire_grant(&client).await;
        release(&client, &grant).await.unwrap();
        (start.elapsed() < GRACE).then_some(())
    })
    .await;
}

#[tokio::test]
async fn only_voters_at_advertised_addresses_end_the_wait() {
    type Change = fn(&mut Vec<Member>);
    let cases: [(&str, Change); 4] = [
        ("a learner", |members| members[1].voter = false),
        ("an alias", |members| members[1].client_address.push('0')),
        ("a silent stranger", |members| members.truncate(2)),
        ("a proxy to another member", |members| {
            (members[1].node_id, members[2].node_id) = (3, 2);
        }),
    ];
    for (case, change) in cases {
        let nodes = voters().await;
        delay_status(&nodes[2]);
        for node in &nodes {
            node.configure(|node| change(&mut node.members));
        }
        let start = Instant::now();
        acquire_grant(&connect(&nodes)).await;
        assert!(start.elapsed() >= GRACE, "{case}");
    }
}

#[tokio::test]
async fn half_of_the_endpoints_are_no_majority_even_if_one_is_listed_twice() {
    let nodes = voters().await;
    delay_status(&nodes[2]);
    let start = Instant::now();
    acquire_grant(&connect([&nodes[0], &nodes[0], &nodes[2]])).await;
    assert!(start.elapsed() >= GRACE);
}

#[tokio::test]
async fn an_administrative_call_waits_also_after_a_lock_was_granted() {
    let nodes = voters().await;
    delay_status(&nodes[2]);
    let (client, start) = (connect(&nodes), Instant::now());
    acquire_grant(&client).await;
    client.remove_node(3).await.unwrap();
    assert!(start.elapsed() >= GRACE);
}

#[tokio::test]
async fn a_retry_waits_because_it_may_go_to_the_silent_endpoint() {
    let nodes = voters().await;
    delay_status(&nodes[2]);
    nodes[0].configure(|node| {
        node.script = Box::new(|call, before| match (call, before) {
            ("acquire", 0) => Action::ProxyStatus(tonic::Status::unavailable("no leader")),
            _ => Action::Answer,
        });
    });
    let start = Instant::now();
    acquire_grant(&connect(&nodes)).await;
    assert!(start.elapsed() >= GRACE);
}

#[tokio::test]
async fn in_any_order_only_the_majority_grants_and_its_lock_can_be_released() {
    for first in 0..3 {
        let split = split(first).await;
        split.answer.notify_one();
        expect_mismatch(&split.client).await;
        assert_eq!(split.nodes[2].count("acquire"), 0);
        release(&split.client, &split.grant).await.unwrap();
    }
}

#[tokio::test]
async fn a_release_moves_on_from_the_endpoint_of_the_other_cluster() {
    let split = split(0).await;
    let (client, [leader, _, other]) = (&split.client, &split.nodes);
    split.answer.notify_one();
    expect_mismatch(client).await;
    leader.configure(|node| node.leader.clone_from(&other.address));
    // This response names the other cluster's node as the leader.
    release(client, &split.grant).await.unwrap();
    release(client, &split.grant).await.unwrap_err();
    assert_eq!(client.leader(), None);
}

#[tokio::test]
async fn a_cluster_that_has_answered_beside_the_majority_never_replaces_it() {
    let split = split(0).await;
    let nodes = &split.nodes;
    nodes[..2].iter().for_each(stop);
    wait_until("the status call arrives", || nodes[2].count("status") > 0).await;
    split.answer.notify_one();
    expect_mismatch(&split.client).await;
    assert_eq!(split.client.cluster_id(), Some(ClusterId::new(1)));
}

#[tokio::test]
async fn a_majority_does_not_keep_a_client_from_following_a_new_cluster() {
    let nodes = voters().await;
    delay_status(&nodes[2]);
    let client = connect(&nodes);
    let old = acquire_grant(&client).await;
    wait_until("the status call arrives", || nodes[2].count("status") > 0).await;
    nodes.iter().for_each(secede);
    assert!(acquire_grant(&client).await.token > old.token);
    assert_eq!(client.cluster_id(), Some(ClusterId::new(2)));
}

#[tokio::test]
async fn a_second_cluster_that_appears_later_stops_all_calls() {
    let nodes = voters().await;
    let (client, grant) = eventually("a grant within the grace", LONG_TIMEOUT, async || {
        nodes[2].configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
        let (client, start) = (connect(&nodes), Instant::now());
        let grant = acquire_grant(&client).await;
        (start.elapsed() < GRACE).then_some((client, grant))
    })
    .await;
    secede(&nodes[1]);
    nodes[0].configure(|node| node.leader.clone_from(&nodes[1].address));
    expect_mismatch(&client).await;
    nodes[0].configure(|node| node.leader.clone_from(&nodes[0].address));
    let error = release(&client, &grant).await.unwrap_err();
    assert!(
        matches!(error.kind(), ErrorKind::ClusterMismatch(_)),
        "{error}"
    );
}
