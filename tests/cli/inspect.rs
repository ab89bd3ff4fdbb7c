//! `fencepost inspect` and `fencepost list` show who waits.

use fencepost_testing::{
    binary,
    fake::{Action, FakeNode, grant},
    nodes::Cluster,
    process::Process,
    waiting::{TIMEOUT, eventually},
};
use serde_json::{Value, json};

use crate::fencepost;

fn column(list: &Value, field: &str) -> Value {
    let items = list.as_array().unwrap().iter();
    items.map(|item| item[field].clone()).collect()
}

#[tokio::test]
async fn waiters_are_shown_in_order_and_the_longest_queue_first() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_all();
    cluster.wait_until_ready().await;
    let endpoints = cluster.endpoints();
    let run = async |args: &[&str]| {
        let run = fencepost(&[args, &["--endpoints", &endpoints]].concat()).await;
        assert_eq!(run.code, Some(0), "{args:?}: {}", run.stderr);
        run
    };
    for resource in ["a", "b", "c"] {
        run(&["acquire", resource, "--holder", "first", "--ttl", "1h"]).await;
    }
    assert_eq!(
        run(&["list", "--contended"]).await.stdout,
        "Nothing has waiters.\n"
    );
    let mut waiting = Vec::new();
    for (resource, holder, queue) in [("c", "zoe", 1), ("c", "anna", 2), ("a", "ben", 1)] {
        let mut command = binary::fencepost(&["acquire", resource, "--holder", holder]);
        command.args(["--wait", "1h", "--endpoints", &endpoints]);
        waiting.push(Process::spawn(&mut command));
        eventually("the request waits", TIMEOUT, async || {
            let inspected = run(&["inspect", resource, "-o", "json"]).await.json();
            (inspected["queue"] == queue).then_some(())
        })
        .await;
    }

    let inspected = run(&["inspect", "c", "-o", "json"]).await.json();
    let waiters = &inspected["waiters"];
    assert_eq!(column(waiters, "holder"), json!(["zoe", "anna"]));
    assert_eq!(column(waiters, "position"), json!([1, 2]));
    let number = |value: &Value| value.as_u64().unwrap();
    let granted_at = number(&inspected["grant"]["granted_at_unix_ms"]);
    assert!(number(&waiters[0]["queued_at_unix_ms"]) >= granted_at);
    assert!((3_000_000..=3_600_000).contains(&number(&waiters[0]["remaining_ms"])));
    let text = run(&["inspect", "c"]).await.stdout;
    assert!(
        text.contains("\n  since     20") && text.contains(" ago)\n"),
        "{text}"
    );
    assert!(
        text.contains("  zoe\n") && text.ends_with("  anna\n"),
        "{text}"
    );

    let all = &run(&["list", "-o", "json"]).await.json()["grants"];
    assert_eq!(column(all, "queue"), json!([1, 0, 2]));
    let contended = &run(&["list", "--contended", "-o", "json"]).await.json()["grants"];
    assert_eq!(column(contended, "resource"), json!(["c", "a"]));
    let table = run(&["list", "c"]).await.stdout;
    assert!(table.ends_with(" 2  first\n"), "{table}");
}

#[tokio::test]
async fn commands_say_what_an_old_node_lacks() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| node.grants = vec![grant("jobs", "me", 7)]);
    let run =
        async |args: &[&str]| fencepost(&[args, &["--endpoints", &node.address]].concat()).await;
    let list = run(&["list"]).await;
    assert_eq!(list.code, Some(0), "{}", list.stderr);
    let end = " ?  me\n\nThe node or its leader is too old";
    assert!(list.stdout.contains(end), "{}", list.stdout);
    let inspected = run(&["inspect", "jobs"]).await.stdout;
    assert!(
        inspected.contains("since     2023-11-14T22:13:20.000Z\n"),
        "{inspected}"
    );
    for args in [["list", "--contended"], ["history", "jobs"]] {
        let run = run(&args).await;
        assert_eq!(run.code, Some(1), "{}", run.stderr);
        for part in ["its version is older", "Upgrade the nodes"] {
            assert!(run.stderr.contains(part), "{}", run.stderr);
        }
        assert!(!run.stderr.contains("invalid"), "{}", run.stderr);
    }
}
