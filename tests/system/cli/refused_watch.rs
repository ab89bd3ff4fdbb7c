//! Commands that run for long end if the cluster refuses their certificate, and back off after other failures.

use std::time::{Duration, Instant};

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    binary,
    fake::{Action, FakeNode, grant, watch::Step},
    nodes::Cluster,
    running::{PATIENCE, Running},
    waiting::eventually,
};

use crate::finish;

/// Starts nodes that trust a second CA, and returns the options of a client with a certificate from it.
async fn cluster_with_guest() -> (Cluster, String) {
    let mut cluster = Cluster::new(3).await;
    cluster.use_tls();
    let dir = cluster.layout.dir().to_owned();
    let script =
        "fencepost cert ca --dir guest; fencepost cert client ops.test --dir guest --out ops
        cp ca.pem own.pem; cat guest/ca.pem >>ca.pem";
    let mut shell = binary::shell("sh");
    shell.args(["-ec", script]).current_dir(&dir);
    assert_eq!(finish(&mut shell.into()).await.code, Some(0));
    cluster.start_and_wait().await;
    let options = format!(
        "--endpoints {} --timeout 4s --ca ca.pem --cert guest/ops.pem --key guest/ops-key.pem",
        cluster.endpoints()
    );
    (cluster, options)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watch_ends_if_most_nodes_refuse_its_certificate_but_not_if_one_does() {
    let (mut cluster, options) = cluster_with_guest().await;
    let dir = cluster.layout.dir().to_owned();
    let command = format!("watch -o json {options}");
    let arguments: Vec<_> = command.split(' ').collect();
    let mut watch = Running::start(binary::fencepost(&arguments).current_dir(&dir));
    watch.wait_for("progress");

    cluster.kill_all();
    std::fs::rename(dir.join("own.pem"), dir.join("ca.pem")).unwrap();
    cluster.start(1);
    watch.wait_for("; retrying");
    cluster.wait_for_warning(1, "refused a connection").await;

    cluster.start(2);
    assert_eq!(watch.end().code(), Some(2), "{}", watch.printed());
    for part in ["does not know its CA", "--after "] {
        assert!(watch.printed().contains(part), "{}", watch.printed());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_that_come_at_once_are_retried_with_a_backoff() {
    for (arguments, reason) in [
        (&["watch"][..], Reason::Limit),
        (&["wait", "jobs"], Reason::Limit),
        (&["wait", "jobs"], Reason::HistoryLost),
    ] {
        let node = FakeNode::start(move |call, before| match (call, before) {
            ("watch", 0) => Action::Watch(vec![Step::Send(20, vec![]), Step::Close]),
            ("watch", _) => Action::Fail(Failure::new(reason, "because")),
            _ => Action::Answer,
        })
        .await;
        node.configure(|node| node.grants = vec![grant("jobs", "me", 5)]);
        let started = Instant::now();
        let _running =
            Running::start(binary::fencepost(arguments).args(["--endpoints", &node.address]));
        let has_retried = async || (node.count("watch") >= 6).then_some(());
        eventually("the command has retried", PATIENCE, has_retried).await;
        let took = started.elapsed();
        assert!(
            took >= Duration::from_secs(1),
            "{arguments:?}, {reason:?}: {took:?}"
        );
    }
}

/// At the node's own pace, the sixth request would come within 7.5 s.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_hold_beyond_the_limit_of_watches_backs_off() {
    let node = FakeNode::start(|call, _| match call {
        "watch" => {
            let limit = Failure::new(Reason::Limit, "500 watches are open");
            Action::Fail(limit.retry_after(Duration::from_secs(1)))
        }
        // This node would report the resource as free.
        "inspect" => Action::Fail(Failure::new(Reason::Refused, "not in this test")),
        _ => Action::Answer,
    })
    .await;
    let arguments = [
        "hold",
        "jobs",
        "--endpoints",
        &node.address,
        "--",
        "sleep",
        "600",
    ];
    let started = Instant::now();
    let mut hold = Running::start(&mut binary::fencepost(&arguments));
    hold.wait_for("cannot watch jobs");
    let has_retried = async || (node.count("watch") >= 6).then_some(());
    eventually("the command has retried", PATIENCE, has_retried).await;
    let took = started.elapsed();
    assert!(took >= Duration::from_secs(10), "{took:?}");
}
