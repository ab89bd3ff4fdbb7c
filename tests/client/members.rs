//! A client follows the members while the machines of its cluster are replaced.

use std::time::Duration;

use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::Member;
use fencepost_testing::fake::{Action, FakeNode, NodeBehavior, client};
use fencepost_testing::waiting::wait_until;

use crate::{LONG_TIMEOUT, acquire, acquire_grant};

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
