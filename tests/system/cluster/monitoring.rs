//! Metrics, health checks, logs, and the output of `--check`.

use std::time::Duration;

use fencepost_testing::{
    binary::fencepost,
    nodes::{Cluster, pages},
    waiting::{TIMEOUT, eventually},
};

const METRICS: &str = include_str!("../../../docs/reference/metrics.md");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_metrics_page_contains_all_documented_metrics() {
    let cluster = Cluster::start_three().await;
    let output = cluster
        .run_command(&["acquire", "r", "--holder", "h"])
        .await;
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let (mut documented, mut served) = (Vec::new(), String::new());
    for node in cluster.initial_members() {
        let (code, page) = pages::get(cluster.layout.http_address(node), "/metrics")
            .await
            .unwrap();
        assert_eq!(code, 200);
        served.push_str(&page);
    }
    for row in METRICS.lines().filter(|line| line.starts_with('|')) {
        documented.extend(row.split('`').filter(|it| it.starts_with("fencepost_")));
    }

    assert!(
        documented.len() > 20,
        "metrics in the documentation: {documented:?}"
    );
    let missing: Vec<_> = documented
        .iter()
        // These need an access file. The tests of the limits of callers check them.
        .filter(|name| !name.starts_with("fencepost_caller_"))
        .filter(|name| !served.contains(&format!("# TYPE {} ", name.trim_end_matches("_total"))))
        .collect();
    assert!(
        missing.is_empty(),
        "documented, but not served: {missing:?}"
    );
    assert!(
        served.contains("\nfencepost_grants_total 1\n"),
        "the leader counts one grant: {served}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_leader_is_healthy_and_not_ready() {
    let mut cluster = Cluster::start_three().await;
    let leader = cluster.wait_until_ready().await;
    for node in cluster.initial_members().filter(|node| *node != leader) {
        cluster.kill(node);
    }
    eventually("the node is not ready", TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(leader), "/readyz")
            .await
            .ok()?;
        (page.0 == 503 && !page.1.is_empty()).then_some(())
    })
    .await;
    let (code, _) = pages::get(cluster.layout.http_address(leader), "/healthz")
        .await
        .unwrap();
    assert_eq!(code, 200);
    cluster.start_and_wait().await;
    eventually("the node is ready again", TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(leader), "/readyz")
            .await
            .ok()?;
        (page.0 == 200).then_some(())
    })
    .await;
}

/// etcd#595, influxdata/influxdb#1896: one dead peer flooded the logs of the others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_dead_peer_does_not_flood_the_logs() {
    let mut cluster = Cluster::start_patient().await;
    let leader = cluster.wait_until_ready().await;
    let dead = cluster
        .initial_members()
        .find(|node| *node != leader)
        .unwrap();
    cluster.wait_until_caught_up().await;
    let alive: Vec<u64> = cluster
        .initial_members()
        .filter(|node| *node != dead)
        .collect();
    let before: Vec<usize> = alive
        .iter()
        .map(|node| cluster.read_log(*node).len())
        .collect();
    cluster.kill(dead);
    // The dead peer misses about two hundred heartbeats.
    tokio::time::sleep(Duration::from_secs(12)).await;
    for (node, before) in alive.iter().zip(before) {
        let log = cluster.read_log(*node);
        let log: Vec<&str> = log[before..].lines().collect();
        assert!(
            log.len() <= 12,
            "node {node} logged more than 60 lines per minute: {log:#?}"
        );
        let warnings = log
            .iter()
            .filter(|line| line.contains("does not answer the leader"));
        let once = usize::from(*node == leader);
        assert_eq!(
            warnings.count(),
            once,
            "only the leader logs it, and only once: {log:#?}"
        );
        assert!(
            log.iter().all(|line| !line.contains("ERROR")),
            "a dead peer is no error: {log:#?}"
        );
    }
    cluster.start(dead);
    cluster.wait_until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_lost_connection_logs_one_warning() {
    let silent = "a node does not answer the leader";
    let mut cluster = Cluster::start_three().await;
    let first = cluster.wait_until_ready().await;
    cluster.kill(first);
    let second = cluster.wait_until_ready().await;
    let third = cluster
        .initial_members()
        .find(|node| ![first, second].contains(node));
    let third = third.unwrap();
    check_warnings(&cluster, second, &[silent]).await;
    // The follower has a new leader, so it logs nothing.
    check_warnings(&cluster, third, &[]).await;

    cluster.kill(second);
    check_warnings(&cluster, third, &["has heard no leader lately"]).await;
    cluster.kill(third);
    // The new process appends to the same log.
    cluster.start(third);
    let alone = ["has heard no leader lately", "has heard no leader lately"];
    check_warnings(&cluster, third, &alone).await;

    cluster.start(second);
    let leader = cluster.wait_until_ready().await;
    // The leader can only lose a quorum that has answered it.
    cluster.wait_for_grant(leader, "r").await;
    cluster.kill(second + third - leader);
    eventually("the leader has lost its quorum", TIMEOUT, async || {
        let log = cluster.read_log(leader);
        log.contains("lost the quorum").then_some(())
    })
    .await;
}

/// Waits until a node has logged exactly these warnings, apart from those of its start and of a busy machine.
async fn check_warnings(cluster: &Cluster, node: u64, expected: &[&str]) {
    let of_load = ["gap_ms=", "late_percent=", "round_trip_ms=", "sync_ms="];
    let of_start = ["creating a new cluster", "this program is not optimized"];
    let is_of_start = |line: &&str| of_start.iter().any(|text| line.contains(text));
    let warnings = || {
        let log = cluster.read_log(node);
        let lines = log
            .lines()
            .filter(|line| line.contains(" WARN ") && !is_of_start(line));
        let lines = lines.filter(|line| !of_load.iter().any(|field| line.contains(field)));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    eventually("the warnings are logged", TIMEOUT, async || {
        (warnings().len() >= expected.len()).then_some(())
    })
    .await;
    let logged = warnings();
    let as_expected = logged
        .iter()
        .zip(expected)
        .all(|(line, part)| line.contains(part));
    assert!(
        as_expected && logged.len() == expected.len(),
        "node {node}: {logged:#?}"
    );
}

/// docs/monitoring.md describes this: with one endpoint, `status` returns the hash of that node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_returns_the_state_hash_of_each_node() {
    let cluster = Cluster::start_patient().await;
    let output = cluster
        .run_command(&["acquire", "r", "--holder", "h"])
        .await;
    assert!(output.status.success());
    let applied = cluster.wait_until_caught_up().await;
    let mut hashes = Vec::new();
    for node in cluster.initial_members() {
        let endpoint = cluster.layout.client_address(node).to_string();
        let arguments = ["status", "--endpoints", &endpoint, "--output", "json"];
        let output = cluster.run_command(&arguments).await;
        let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(status["node_id"], node);
        assert_eq!(status["applied_index"], applied);
        hashes.push(status["state_hash"].clone());
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_prints_the_configuration_and_starts_nothing() {
    let cluster = Cluster::new(3).await;
    let mut arguments = cluster.initial_member_args(1);
    arguments.push("--check".into());
    let mut command = fencepost(&[]);
    command.args(&arguments).env("FENCEPOST_HEARTBEAT", "45ms");
    let output = tokio::task::spawn_blocking(move || command.output().unwrap())
        .await
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success(),
        "{printed}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert!(
        printed.contains("45ms") && printed.contains("FENCEPOST_HEARTBEAT"),
        "the value and its source: {printed}"
    );
    assert!(
        printed.contains(&cluster.layout.client_address(1).to_string()),
        "{printed}"
    );
    assert!(!cluster.layout.data_dir(1).exists(), "nothing was written");
}
