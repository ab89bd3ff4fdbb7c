//! The JSON that the page gets, also from nodes that are old, slow or down.

use std::time::Duration;

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{Action, FakeNode, grant};
use fencepost_testing::{binary, nodes::Cluster, running::Running};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{Ui, column};
use crate::stable_cluster;

async fn acquire(cluster: &Cluster, resource: &str) -> String {
    let token = cluster.wait_for_grant(1, resource).await;
    token.to_string()
}

fn wait_for(cluster: &Cluster, resource: &str, holder: &str) -> Running {
    let mut command = binary::fencepost(&["acquire", resource, "--holder", holder, "--wait", "1h"]);
    command.arg("--take-over");
    Running::start(command.env("FENCEPOST_ENDPOINTS", cluster.endpoints()))
}

#[tokio::test]
async fn locks_come_with_their_queues_holders_and_events() {
    let cluster = stable_cluster().await;
    let first = acquire(&cluster, "jobs/c").await;
    let second = acquire(&cluster, "jobs/c").await;
    for resource in ["jobs/a", "jobs/b", "other &=+"] {
        acquire(&cluster, resource).await;
    }
    let waiters = [("jobs/b", "x"), ("jobs/c", "y"), ("jobs/c", "z")];
    let _waiters = waiters.map(|(resource, holder)| wait_for(&cluster, resource, holder));
    let ui = Ui::start(&cluster.endpoints(), &[]);

    let has_queues = |list: &Value| column(&list["locks"], "queue") == json!([2, 1, 0]);
    let list = ui.data("/api/locks?prefix=jobs%2F", has_queues).await;
    let names = column(&list["locks"], "resource");
    assert_eq!(names, json!(["jobs/c", "jobs/b", "jobs/a"]));
    assert_eq!(list["counts"]["contended"], 2);
    assert_eq!(list["locks"][0]["grant"]["token"], second);

    let lock = ui.data("/api/lock?resource=jobs/b", |_| true).await;
    assert_eq!(column(&lock["lock"]["waiters"], "holder"), json!(["x"]));
    let other = ui.data("/api/lock?resource=other+%26%3D%2B", |_| true);
    assert_eq!(other.await["lock"]["grant"]["holder"], "observer");

    let history = ui.data("/api/history?resource=jobs/c", |_| true).await;
    assert_eq!(column(&history["grants"], "token"), json!([second, first]));
    assert_eq!(history["grants"][1]["end"]["how"], "superseded");

    let is_complete =
        |feed: &Value| column(&feed["events"], "kind") == json!(["queued", "granted"]);
    ui.data("/api/events?prefix=jobs/b", is_complete).await;
}

#[tokio::test]
async fn the_oldest_lock_is_found_beyond_the_first_page_of_names() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    for resource in ["leader", "jobs/z", "jobs/y"] {
        acquire(&cluster, resource).await;
    }
    for batch in 0..20 {
        let names = Vec::from_iter((0..50).map(|number| format!("jobs/{batch}/{number}")));
        join_all(names.iter().map(|name| acquire(&cluster, name))).await;
    }
    let ui = Ui::start(&cluster.endpoints(), &[]);
    let list = ui.data("/api/oldest?prefix=jobs%2F", |_| true).await;
    let names = column(&list["locks"], "resource");
    assert_eq!(names.as_array().unwrap()[..2], ["jobs/z", "jobs/y"]);
    assert_eq!(list["counts"]["held"], 1_002);
}

#[tokio::test]
async fn data_is_marked_as_stale_while_there_is_no_quorum() {
    let mut cluster = Cluster::start_three().await;
    let token = acquire(&cluster, "job").await;
    let ui = Ui::start(&cluster.endpoints(), &["--timeout", "2s"]);
    let survives = |count: Value| move |cluster: &Value| cluster["failures_survived"] == count;
    let health = ui.data("/api/cluster", survives(json!(1))).await;
    assert_eq!(column(&health["members"], "id"), json!(["1", "2", "3"]));
    ui.data("/api/locks", |_| true).await;

    cluster.kill(1);
    cluster.kill(2);
    let health = ui.data("/api/cluster", survives(Value::Null)).await;
    assert_eq!(health["members"][0]["condition"], "unreachable");
    let has_failed = |reading: &Value| reading["error"]["kind"] == "unavailable";
    let old = ui.reading("/api/locks", has_failed).await;
    assert_eq!(old["stale"], true);
    assert!(old["age_ms"].as_u64().unwrap() >= 1000, "{old}");
    assert_eq!(old["data"]["locks"][0]["grant"]["token"], token);

    cluster.start(1);
    ui.data("/api/locks", |_| true).await;
}

#[tokio::test]
async fn data_becomes_stale_before_a_call_that_hangs_has_failed() {
    let node = FakeNode::start(|call, earlier| match (call, earlier) {
        ("list_locks", 1..) => Action::NoAnswer,
        _ => Action::Answer,
    });
    let node = node.await;
    let ui = Ui::start(&node.address, &["--timeout", "1h"]);
    ui.data("/api/locks", |_| true).await;
    let old = ui.reading("/api/locks", |reading| reading["stale"] == true);
    let old = old.await;
    assert!(old["error"].is_null() && old["data"].is_object(), "{old}");
}

#[tokio::test]
async fn a_slow_answer_reaches_a_later_request() {
    let slow = || Action::Slow(Duration::from_millis(1500), Box::new(Action::Answer));
    let node = FakeNode::start_with("who_am_i", slow).await;
    let ui = Ui::start(&node.address, &["--timeout", "1m"]);
    let caller = ui.data("/api/caller", |_| true).await;
    assert_eq!(caller, json!({"name": null, "readable": null}));
}

#[tokio::test]
async fn a_large_token_keeps_all_its_digits() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| node.grants = vec![grant("job", "me", (1 << 53) + 1)]);
    let ui = Ui::start(&node.address, &[]);
    let list = ui.data("/api/locks", |_| true).await;
    assert_eq!(list["locks"][0]["grant"]["token"], "9007199254740993");
    let lock = ui.data("/api/lock?resource=job", |_| true).await;
    assert_eq!(lock["lock"]["grant"]["token"], "9007199254740993");
}

#[tokio::test]
async fn a_lost_permission_removes_the_data() {
    let node = FakeNode::start(|call, earlier| match (call, earlier) {
        ("list_locks", 1..) => Action::Fail(Failure::new(Reason::PermissionDenied, "needs read")),
        _ => Action::Answer,
    });
    let node = node.await;
    let ui = Ui::start(&node.address, &[]);
    ui.data("/api/locks", |_| true).await;
    let is_denied = |reading: &Value| reading["error"]["kind"] == "denied";
    let denied = ui.reading("/api/locks", is_denied).await;
    assert!(denied["data"].is_null(), "{denied}");
    assert!(
        denied["error"]["message"]
            .to_string()
            .contains("needs read")
    );
}
