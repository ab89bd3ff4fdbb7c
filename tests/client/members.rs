//! A client follows the members while the machines of its cluster are replaced.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{Client, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::Member;
use fencepost_testing::fake::{Action, FakeNode, NodeBehavior, client};
use fencepost_testing::waiting::wait_until;
use tokio::sync::Notify;

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

fn stopping() -> Action {
    Action::Fail(Failure::new(Reason::Stopping, "the node stops"))
}

/// Makes `node` list only `member`, at this index of the log.
fn list(node: &FakeNode, member: &FakeNode, index: u64) {
    let member = Member {
        node_id: 1,
        client_address: member.address.clone(),
        ..Member::default()
    };
    node.configure(|node| (node.members, node.last_log_index) = (vec![member], index));
}

/// Waits until the client has read the current list of `node`: it starts a read only after the last one has ended.
async fn wait_for_read(node: &FakeNode) {
    let before = node.count("status");
    wait_until("the client reads the members", || {
        node.count("status") >= before + 2
    })
    .await;
}

#[tokio::test]
async fn a_waiter_finds_a_member_that_has_joined_during_its_wait() {
    let stop = Arc::new(Notify::new());
    let signal = Arc::clone(&stop);
    let wait = move || Action::After(Arc::clone(&signal), Box::new(stopping()));
    let old = FakeNode::start_with("acquire", wait).await;
    let new = FakeNode::start(|_, _| Action::Answer).await;
    list(&old, &old, 1);
    let client = client(&[&old.address], LONG_TIMEOUT);
    let hold = client.hold(&"jobs".parse().unwrap());
    let waiter = tokio::spawn(hold.wait(Duration::from_secs(60)).into_future());
    wait_until("the client waits", || old.count("acquire") == 1).await;
    list(&old, &new, 2);
    wait_for_read(&old).await;
    old.configure(|node| node.script = Box::new(|_, _| stopping()));
    stop.notify_one();
    drop(waiter.await.unwrap().unwrap());
    assert_eq!(new.count("acquire"), 1);
}

#[tokio::test]
async fn a_failing_call_reads_the_members_and_uses_only_a_current_list() {
    let check = async |(change, is_used): (fn(&mut NodeBehavior), bool)| {
        let old = FakeNode::start(|_, _| Action::Answer).await;
        let new = FakeNode::start(|_, _| Action::Answer).await;
        list(&old, &old, 5);
        let client = client(&[&old.address], LONG_TIMEOUT);
        acquire_grant(&client).await;
        old.configure(|node| {
            node.script = Box::new(|call, _| match call {
                "status" => Action::Answer,
                _ => stopping(),
            });
            node.last_log_index = 6;
            change(node);
            node.members[0].client_address.clone_from(&new.address);
        });
        tokio::select! {
            outcome = acquire(&client) => drop(outcome.unwrap()),
            () = wait_for_read(&old), if !is_used => {}
        }
        assert_eq!(new.count("acquire"), usize::from(is_used));
    };
    tokio::join!(
        check((|_| {}, true)),
        check((|node| node.last_log_index = 4, false)),
        check((|node| node.why_no_part = "it was removed", false)),
        check((|node| node.cluster = 2, false)),
    );
}

#[tokio::test]
async fn calls_go_to_the_members_and_not_to_silent_endpoints_that_have_left() {
    let start = || FakeNode::start(|_, _| Action::Answer);
    let old = [start().await, start().await, start().await];
    let (leader, follower) = (start().await, start().await);
    let set_members = |node: &FakeNode, members: &[&FakeNode], first_id: u64| {
        let member = |(member, node_id): (&&FakeNode, u64)| Member {
            node_id,
            client_address: member.address.clone(),
            ..Member::default()
        };
        node.configure(|node| {
            node.members = members.iter().zip(first_id..).map(member).collect();
            node.leader.clone_from(&members[0].address);
            node.last_log_index = first_id;
        });
    };
    for (node, id) in old.iter().zip(1..) {
        node.configure(|node| node.node_id = id);
        set_members(node, &old.each_ref(), 1);
    }
    let client = client(&old.each_ref().map(|node| &*node.address), LONG_TIMEOUT);
    acquire_grant(&client).await;

    // The client makes no call that could name the new leader: only a read of the members does.
    old[0].configure(|node| {
        node.script = Box::new(|call, _| match call {
            "acquire" => Action::Wait,
            _ => Action::Answer,
        })
    });
    let hold = client.hold(&"other".parse().unwrap());
    let _waiter = tokio::spawn(hold.wait(Duration::from_secs(60)).into_future());
    wait_until("the client waits", || old[0].count("acquire") == 2).await;
    for node in old.iter().chain([&leader, &follower]) {
        set_members(node, &[&leader, &follower], 4);
    }
    wait_until("the client knows the new leader", || {
        client
            .leader()
            .is_some_and(|it| it.as_str() == leader.address)
    })
    .await;

    for node in old.iter().chain([&leader]) {
        node.configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
    }
    acquire_grant(&client).await;
    assert_eq!(old.each_ref().map(|node| node.count("acquire")), [2, 0, 0]);
    assert!(follower.count("acquire") > 0);
}

/// The only endpoint leaves the cluster, and `reuse` gives its address to a stranger. Then the cluster has an outage.
async fn outlast_a_stranger_at_the_endpoint(reuse: fn(&mut NodeBehavior)) {
    let endpoint = FakeNode::start_with("acquire", stopping).await;
    let member = FakeNode::start_with("acquire", stopping).await;
    endpoint.configure(|node| node.node_id = 1);
    list(&endpoint, &endpoint, 1);
    list(&member, &member, 2);
    let client = client(&[&endpoint.address], LONG_TIMEOUT);
    let faults = async {
        wait_until("the client calls", || endpoint.count("acquire") > 0).await;
        endpoint.configure(|node| node.node_id = 9);
        list(&endpoint, &member, 2);
        wait_until("the client follows", || member.count("acquire") > 0).await;
        endpoint.configure(reuse);
        let before = endpoint.count("acquire");
        wait_until("it tries the endpoint", || {
            endpoint.count("acquire") > before
        })
        .await;
        member.configure(|node| node.script = Box::new(|_, _| Action::Answer));
    };
    tokio::join!(acquire_grant(&client), faults);
    let before = member.count("acquire");
    acquire_grant(&client).await;
    assert!(member.count("acquire") > before);
}

#[tokio::test]
async fn another_cluster_at_an_outdated_endpoint_is_only_avoided() {
    outlast_a_stranger_at_the_endpoint(|node| {
        node.cluster += 1;
        node.script = Box::new(|_, _| Action::Answer);
    })
    .await;
}

#[tokio::test]
async fn a_refusal_from_an_outdated_endpoint_is_not_final() {
    outlast_a_stranger_at_the_endpoint(|node| {
        let refusal = || Failure::new(Reason::PermissionDenied, "unknown caller");
        node.script = Box::new(move |_, _| Action::Fail(refusal()));
    })
    .await;
}

#[tokio::test]
async fn with_the_switch_off_a_client_calls_only_its_endpoints() {
    let endpoint = FakeNode::start_with("acquire", stopping).await;
    let leader = FakeNode::start(|_, _| Action::Answer).await;
    list(&endpoint, &leader, 1);
    endpoint.configure(|node| node.leader.clone_from(&leader.address));
    let options = Options::default().follow_members(false);
    let client = Client::connect([&endpoint.address], options.timeout(SHORT_TIMEOUT)).unwrap();
    acquire(&client).await.unwrap_err();
    assert!(endpoint.count("acquire") > 0);
    assert_eq!(leader.timeouts(), []);
}
