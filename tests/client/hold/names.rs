//! Each hold has its own holder name, unless it takes over the lock of an earlier one.

use std::collections::BTreeSet;

use fencepost::resource::Holder;
use fencepost_proto::v1;
use fencepost_testing::fake::{Action, FakeNode};

use super::{client, in_time};

#[tokio::test]
async fn two_holds_never_share_a_holder_name() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (client, resource) = (client(&node), "jobs".parse().unwrap());
    let name: Holder = "worker".parse().unwrap();
    let mut locks = Vec::new();
    for _ in 0..2 {
        locks.push(in_time(client.hold(&resource)).await.unwrap());
        locks.push(in_time(client.hold(&resource).named(&name)).await.unwrap());
    }
    let holders: BTreeSet<_> = locks.iter().map(|lock| lock.holder().as_str()).collect();
    assert_eq!(holders.len(), 4, "{holders:?}");
    let named = holders
        .iter()
        .filter(|holder| holder.starts_with("worker:"));
    assert_eq!(named.count(), 2, "{holders:?}");
}

#[tokio::test]
async fn an_earlier_lock_is_taken_over_only_on_request() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (client, resource) = (client(&node), "jobs".parse().unwrap());
    let name: Holder = "worker".parse().unwrap();
    let lock = in_time(client.hold(&resource).take_over(&name))
        .await
        .unwrap();
    assert_eq!(lock.holder(), &name);
}

#[tokio::test]
async fn until_held_keeps_its_name_in_all_attempts() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => Action::LeaveQueue(v1::LeftHow::WaitedOut),
        _ => Action::Answer,
    })
    .await;
    let client = client(&node);
    let hold = client.hold(&"jobs".parse().unwrap());
    let lock = in_time(hold.until_held()).await.unwrap();
    let sent = node.acquires();
    let expected = lock.holder().as_str();
    assert_eq!([&*sent[0].holder, &*sent[1].holder], [expected; 2]);
}
