//! Real nodes report what stops grants, and their other lasting conditions, in `cluster status`.

use std::fs;

use fencepost_testing::nodes::Cluster;
use fencepost_testing::waiting::{TIMEOUT, eventually};
use serde_json::{Value, json};

use crate::secured_node::{expect, secured_node};

/// Waits until `command` exits with `code` and prints `text`. Returns all that it has printed.
async fn wait_for(cluster: &Cluster, command: &str, code: i32, text: &str) -> String {
    let arguments = Vec::from_iter(command.split(' '));
    eventually(&format!("{command} says: {text}"), TIMEOUT, async || {
        let output = cluster.run_command(&arguments).await;
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        (output.status.code() == Some(code) && printed.contains(text)).then_some(printed)
    })
    .await
}

/// A warning never fails `--strict`.
async fn wait_for_warning(cluster: &Cluster, text: &str) -> String {
    let printed = wait_for(cluster, "cluster status --strict", 0, text).await;
    let line = printed.lines().find(|line| line.contains(text)).unwrap();
    assert!(line.starts_with("fencepost: warning: "), "{line}");
    line.to_owned()
}

async fn wait_until_warning_ends(cluster: &Cluster, text: &str) {
    eventually(&format!("this ends: {text}"), TIMEOUT, async || {
        let printed = wait_for(cluster, "cluster status", 0, "voting node").await;
        (!printed.contains(text)).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_fail_the_status_and_protect_the_last_node_with_space() {
    let mut cluster = Cluster::patient().await;
    for node in 1..=3 {
        let mut arguments = cluster.initial_member_args(node);
        let at = arguments.iter().position(|it| it == "--free-space-floor");
        arguments[at.unwrap() + 1] = "1TiB".to_owned();
        cluster.start_with(node, &arguments);
    }
    let leader = cluster.wait_until_ready().await;
    let summary = "(cannot grant: 1, 2, 3): THE CLUSTER GRANTS NO NEW LOCKS";
    let printed = wait_for(&cluster, "cluster status --strict", 3, summary).await;
    let problem = "Node 2 cannot grant locks: its disk is nearly full. Free space";
    assert!(printed.contains(problem), "{printed}");
    wait_for(&cluster, "status", 0, summary).await;
    wait_for(&cluster, "acquire a --timeout 1s", 4, "cluster status").await;
    assert_eq!(cluster.page(leader, "/readyz").await.0, 200);

    let mended = leader % 3 + 1;
    let safe_to_stop = format!("cluster safe-to-stop {mended}");
    wait_for(&cluster, &safe_to_stop, 0, summary).await;
    cluster.kill(mended);
    cluster.start(mended);
    cluster.wait_for_grant(mended, "a").await;
    let refusal = "no other ready voter can grant";
    wait_for(&cluster, &safe_to_stop, 3, refusal).await;
    let safe_to_stop = format!("cluster safe-to-stop {leader}");
    wait_for(&cluster, &safe_to_stop, 0, "It is safe").await;
    let printed = wait_for(&cluster, "cluster status", 0, "(cannot grant: ").await;
    assert!(printed.contains("cannot lose another node"), "{printed}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_clock_stops_a_new_cluster_and_is_a_warning_later() {
    let mut cluster = Cluster::patient().await;
    cluster.shift_clock(3, 3_600);
    cluster.start_all();
    let printed = wait_for(
        &cluster,
        "cluster status --strict",
        3,
        "GRANTS NO NEW LOCKS",
    )
    .await;
    assert!(printed.contains("Synchronize the clocks"), "{printed}");

    let restart_with = |cluster: &mut Cluster, node, seconds| {
        cluster.kill(node);
        cluster.shift_clock(node, seconds);
        cluster.start(node);
    };
    restart_with(&mut cluster, 3, 0);
    cluster.wait_for_grant(1, "a").await;
    wait_until_warning_ends(&cluster, "clock").await;
    let follower = cluster.wait_until_ready().await % 3 + 1;
    restart_with(&mut cluster, follower, -3_600);
    let warning = wait_for_warning(&cluster, "s behind that of node").await;
    let subject = format!("the clock of node {follower} is");
    assert!(warning.contains(&subject), "{warning}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_in_the_far_future_is_a_warning_although_no_other_differs() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    // A cluster that has never issued a token would refuse grants instead.
    cluster.wait_for_grant(1, "a").await;
    cluster.kill(1);
    cluster.shift_clock(1, 110 * 365 * 86_400);
    cluster.start(1);
    wait_for_warning(&cluster, "node 1: its clock is wrong").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn frequent_changes_of_the_leader_are_a_warning() {
    let cluster = Cluster::start_patient().await;
    for _ in 0..7 {
        let next = cluster.wait_until_ready().await % 3 + 1;
        wait_for(&cluster, &format!("cluster transfer-leader {next}"), 0, "").await;
    }
    wait_for_warning(&cluster, "the leader has changed more than six times").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_that_a_node_cannot_use_are_warnings_until_they_are_corrected() {
    let (cluster, _) = secured_node().await;
    for (file, text) in [
        ("access.toml", "cannot use its changed access file"),
        ("node-key.pem", "cannot use its changed TLS files"),
    ] {
        let path = cluster.layout.dir().join(file);
        let good = fs::read(&path).unwrap();
        fs::write(&path, "[").unwrap();
        wait_for_warning(&cluster, text).await;
        fs::write(&path, good).unwrap();
        wait_until_warning_ends(&cluster, text).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn quotas_certificates_and_tokens_of_callers_are_warnings() {
    let (cluster, export) = secured_node().await;
    let dir = cluster.layout.dir();
    let access = "ops = { certificates = ['ops.test'], operate = true, hold = ['*'], admit = ['*'], max_grants = 1 }
        stopped = { certificates = ['stopped.test'], hold = ['s'], max_grants = 0 }";
    fs::write(dir.join("access.toml"), access).unwrap();
    wait_for_warning(&cluster, "the caller stopped gets no new locks").await;

    let short = "fencepost cert client ops.test --out short --days 5
        fencepost whoami --cert short.pem --key short-key.pem";
    let ahead = "fencepost guard admit a $(($(date +%s) + 3600))000000";
    let calls = [
        ("fencepost acquire a --ttl 10m", 0, ""),
        ("fencepost acquire b --timeout 1s", 4, "max_grants"),
        (short, 0, "ops"),
        (&format!("! {ahead}"), 0, "never issued"),
        (
            "fencepost raise-floor --above $(($(date +%s) + 7200))000000",
            0,
            "",
        ),
    ];
    expect(dir, &export, &calls).await;
    let texts = [
        "the caller ops uses 100 %",
        "has refused calls at a limit",
        "the certificate of a caller expires",
        "a token that this cluster never issued",
        "s ahead of its clock",
    ];
    for text in texts {
        wait_for_warning(&cluster, text).await;
    }
    let output = cluster
        .run_command(&["cluster", "status", "-o", "json"])
        .await;
    let status: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(status["problems"], json!([]));
    let warnings = status["warnings"].to_string();
    assert!(texts.iter().all(|it| warnings.contains(it)), "{warnings}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_audit_lines_and_too_many_connections_are_warnings() {
    let mut cluster = Cluster::new(1).await;
    cluster.set_flag("max-connections", "40");
    cluster.start_and_wait().await;
    let audit_log = cluster.layout.audit_log(1);
    fs::remove_file(&audit_log).unwrap();
    fs::create_dir(&audit_log).unwrap();
    cluster.wait_for_grant(1, "a").await;
    wait_for_warning(&cluster, "a write to its audit log has failed").await;

    let clients = Vec::from_iter((0..36).map(|_| cluster.client(1)));
    for client in &clients {
        client.status().await.unwrap();
    }
    wait_for_warning(&cluster, "% of their limit of 40").await;
}
