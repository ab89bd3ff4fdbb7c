//! A delayed renewal with a short TTL misleads no command.

use fencepost_testing::{
    fake::{Action, FakeNode},
    running::Running,
    waiting::wait_until,
};

use crate::fencepost;

fn sent_ttls(node: &FakeNode) -> Vec<u64> {
    let items = node.renews().into_iter().flat_map(|renew| renew.items);
    items.map(|item| item.ttl_ms).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hold_sets_a_ttl_only_after_its_command_has_ended() {
    // A grant from the queue is renewed immediately.
    let node = FakeNode::start_with("acquire", || Action::GrantFromQueue).await;
    node.configure(|node| node.lease_ms = 3_000);
    let mut command =
        fencepost_testing::binary::fencepost(&["hold", "jobs", "--endpoints", &node.address]);
    command.args(["--at-least", "10m", "--grace", "100ms", "--", "head", "-n1"]);
    let mut hold = Running::start_typed(&mut command);
    wait_until("two renewals", || node.count("renew") >= 2).await;
    assert_eq!(sent_ttls(&node).into_iter().max(), Some(0));
    hold.type_in("\n");
    assert!(hold.end().success(), "{}", hold.printed());
    assert!(sent_ttls(&node).iter().any(|ttl| *ttl > 0));
}

#[tokio::test]
async fn renew_warns_if_a_copy_with_a_ttl_may_still_arrive() {
    for (options, ttl_ms) in [(&["--ttl", "2s"][..], 2_000), (&[], 0)] {
        let node = FakeNode::start(|call, before| match (call, before) {
            ("renew", 0) => Action::ProxyStatus(tonic::Status::unavailable("timeout")),
            _ => Action::Answer,
        })
        .await;
        let renew = ["renew", "jobs", "7", "--endpoints", &node.address];
        let run = fencepost(&[&renew, options].concat()).await;
        assert_eq!(run.code, Some(0), "{}", run.stderr);
        assert_eq!(sent_ttls(&node)[..2], [ttl_ms; 2]);
        let warns = run.stderr.contains("do not rely on a longer TTL than 2");
        assert_eq!(warns, ttl_ms > 0, "{}", run.stderr);
    }
}
