//! The client commands on a cluster of real processes.

use fencepost_testing::{binary, nodes::Cluster};

use crate::{fencepost, finish, stable_cluster};

/// Runs `script` in a shell with the addresses of the cluster and `fencepost` on its path.
async fn shell(shell: &str, cluster: &Cluster, script: &str) -> crate::Run {
    let mut command = binary::shell(shell);
    command
        .args(["-c", script])
        .env("FENCEPOST_ENDPOINTS", cluster.endpoints());
    finish(&mut command.into()).await
}

#[tokio::test]
async fn a_script_releases_its_lock_and_another_one_is_refused() {
    let cluster = stable_cluster().await;
    for name in ["sh", "bash"] {
        let script = "token=$(fencepost acquire jobs --quiet) && fencepost renew jobs $token && \
                      fencepost release jobs \"$token\"; exit $?";
        let run = shell(name, &cluster, script).await;
        assert_eq!(run.code, Some(0), "{name}: {}", run.stderr);
        assert!(
            run.stdout.contains("Released jobs"),
            "{name}: {}",
            run.stdout
        );
    }
    let first = shell("sh", &cluster, "fencepost acquire jobs; exit $?").await;
    let second = shell("sh", &cluster, "fencepost acquire jobs; exit $?").await;
    assert_eq!(
        (first.code, second.code),
        (Some(0), Some(3)),
        "{}",
        second.stderr
    );
    second.assert_reports("jobs is held by");
}

#[tokio::test]
async fn a_grant_is_shown_and_revoked() {
    let cluster = stable_cluster().await;
    let place = ["--endpoints", &cluster.endpoints(), "--output", "json"];
    let run = async |args: &[&str]| fencepost(&[args, &place[..]].concat()).await;
    let token = run(&["acquire", "jobs", "-H", "me", "--take-over"])
        .await
        .json()["token"]
        .clone();
    let token = token.as_str().unwrap();
    assert_eq!(
        run(&["inspect", "jobs"]).await.json()["grant"]["token"],
        token
    );
    assert_eq!(run(&["list"]).await.json()["grants"][0]["holder"], "me");
    let wrong = run(&["release", "jobs", token, "--holder", "you"]).await;
    assert_eq!(
        (wrong.code, &wrong.json()["outcome"]),
        (Some(3), &"unknown".into())
    );
    let endpoints = cluster.endpoints();
    let args = ["release", "jobs", token, "--holder", "you"];
    let advice = fencepost(&[&args[..], &["--endpoints", &endpoints]].concat()).await;
    advice.assert_reports("belongs to me: add --holder me");
    assert_eq!(run(&["revoke", "jobs", token, "--now"]).await.code, Some(0));
    let renewed = run(&["renew", "jobs", token, "--holder", "me"]).await;
    assert_eq!(renewed.code, Some(3));
    assert_eq!(renewed.json()["how"], "revoked");
    assert_eq!(run(&["inspect", "jobs"]).await.json()["free"], true);
    let floor = run(&["raise-floor", "1000000"]).await;
    assert_eq!(floor.code, Some(0), "{}", floor.stderr);
    let again = ["raise-floor", "1000000", "--endpoints", &endpoints];
    let again = fencepost(&again).await;
    assert!(
        again.stdout.starts_with("Nothing had to change"),
        "{}",
        again.stdout
    );
    let higher = run(&["acquire", "jobs", "--holder", "me"]).await.json()["token"].clone();
    assert!(higher.as_str().unwrap().parse::<u64>().unwrap() > 1_000_000);
}

#[tokio::test]
async fn an_acquire_succeeds_when_the_leader_is_killed_or_paused() {
    let mut cluster = Cluster::start_patient().await;
    let place = ["--endpoints", &cluster.endpoints(), "--timeout", "60s"];
    let run = async |resource: &str| {
        let args = ["acquire", resource, "--quiet", "--holder", "me"];
        let run = fencepost(&[&args, &place[..]].concat()).await;
        assert_eq!(run.code, Some(0), "{resource}: {}", run.stderr);
        run.stdout.trim().parse::<u64>().unwrap()
    };
    let before = run("before").await;
    let leader = cluster.wait_until_ready().await;
    cluster.kill(leader);
    let after = run("after").await;
    assert!(after > before, "{after} > {before}");
    // The first cluster has already lost a node, and cannot lose its leader, too. So this uses a new one.
    drop(cluster);
    let mut cluster = Cluster::start_patient().await;
    let leader = cluster.wait_until_ready().await;
    cluster.process(leader).pause();
    let place = ["--endpoints", &cluster.endpoints(), "--timeout", "60s"];
    let args = ["acquire", "frozen", "--holder", "me"];
    let run = fencepost(&[&args, &place[..]].concat()).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
}

#[tokio::test]
async fn the_membership_changes_one_node_at_a_time() {
    let mut cluster = Cluster::start_patient().await;
    cluster.start_with(4, &cluster.joining_node_args(4));
    let peer = cluster.layout.peer_address(4).to_string();
    let endpoints = format!(
        "{},{}",
        cluster.endpoints(),
        cluster.layout.client_address(4)
    );
    let place = ["--endpoints", &endpoints];
    let run = async |args: &[&str]| {
        let run = fencepost(&[args, &place[..]].concat()).await;
        assert_eq!(run.code, Some(0), "{args:?}: {}", run.stderr);
        run
    };
    let added = run(&["cluster", "add-node", "4", &peer]).await;
    added.assert_reports("node 4 has caught up");
    run(&["cluster", "promote", "4"]).await;
    let removed = run(&["cluster", "remove-node", "1"]).await.stdout;
    assert!(
        removed.contains("3 voting nodes: the cluster can lose 1 more."),
        "{removed}"
    );
    let status = run(&["cluster", "status", "-o", "json"]).await.json();
    let nodes: Vec<_> = status["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|node| node["node_id"].as_u64())
        .collect();
    assert_eq!(nodes, [Some(2), Some(3), Some(4)]);
    let moved = run(&["cluster", "transfer-leader", "4", "-o", "json"])
        .await
        .json();
    assert_eq!(moved["node_id"], 4);

    let refused = fencepost(&[&["cluster", "add-node", "1", &peer], &place[..]].concat()).await;
    assert_eq!(
        refused.code,
        Some(3),
        "an id is never reused: {}",
        refused.stderr
    );
}
