//! `fencepost history`, with a cluster and with the audit logs that its nodes write.

mod files;

use std::fs;

use fencepost_testing::nodes::Cluster;
use serde_json::{Value, json};

use crate::fencepost;

/// Runs a command that must succeed, and returns its JSON.
async fn run(cluster: &Cluster, args: &[&str]) -> Value {
    let options = [
        "--endpoints",
        &cluster.endpoints(),
        "--timeout",
        "60s",
        "-o",
        "json",
    ];
    let run = fencepost(&[args, &options].concat()).await;
    assert_eq!(run.code, Some(0), "{args:?}: {}", run.stderr);
    run.json()
}

async fn acquire(cluster: &Cluster, holder: &str) -> String {
    let granted = run(
        cluster,
        &[
            "acquire",
            "jobs",
            "-H",
            holder,
            "--take-over",
            "--ttl",
            "1h",
        ],
    )
    .await;
    granted["token"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn nodes_and_their_logs_agree_after_a_rotation_and_a_restart() {
    let mut cluster = Cluster::start_patient().await;
    let anna = acquire(&cluster, "anna").await;
    let rotated = cluster.layout.dir().join("rotated");
    fs::rename(cluster.layout.audit_log(1), &rotated).unwrap();
    run(&cluster, &["release", "jobs", &anna, "--holder", "anna"]).await;
    let ben = acquire(&cluster, "ben").await;
    run(
        &cluster,
        &["revoke", "jobs", &ben, "--now", "--reason", "it hangs"],
    )
    .await;
    let before = run(&cluster, &["history", "jobs", "--since", "12h"]).await;
    let [first, second] = &before["grants"].as_array().unwrap()[..] else {
        panic!("{before}");
    };
    assert_eq!(
        (&first["token"], &first["how"]),
        (&json!(anna), &json!("released"))
    );
    assert_eq!(
        (&second["holder"], &second["reason"]),
        (&json!("ben"), &json!("it hangs"))
    );

    cluster.kill_all();
    cluster.start_and_wait().await;
    cluster.wait_until_caught_up().await;
    assert_eq!(
        run(&cluster, &["history", "jobs"]).await["grants"],
        before["grants"]
    );
    let logs = [1, 2, 3].map(|node| cluster.layout.audit_log(node));
    let mut args = vec!["history", "jobs", "--audit-log"];
    args.extend(
        logs.iter()
            .chain([&rotated])
            .map(|path| path.to_str().unwrap()),
    );
    let logged = run(&cluster, &args).await;
    assert_eq!(
        (&logged["grants"], &logged["gaps"]),
        (&before["grants"], &json!([]))
    );

    acquire(&cluster, "cleo").await;
    let text = cluster
        .run_command(&["history", "jobs", "--limit", "2"])
        .await;
    let text = String::from_utf8(text.stdout).unwrap();
    for part in [
        "revoked     ben\n  reason: it hangs\n",
        "still held  cleo\n",
        "Older grants are left out",
        "reach back to the start of the cluster",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[tokio::test]
async fn invalid_times_and_limits_are_usage_errors() {
    for (args, message) in [
        (&["--since", "12"][..], "a duration such as 12h"),
        (
            &["--until", "2026-03-01 02:00:00"],
            "a time with its offset",
        ),
        (&["--since", "1h", "--until", "2h"], "later than --until"),
        (
            &[
                "--since",
                "2026-03-01T02:00:01Z",
                "--until",
                "2026-03-01T03:00:00+01:00",
            ],
            "later than --until",
        ),
        (&["--limit", "20001"], "20000"),
    ] {
        let run = fencepost(&[&["history", "jobs", "--audit-log", "unread"], args].concat()).await;
        assert_eq!(run.code, Some(2), "{}", run.stderr);
        run.assert_reports(message);
    }
}
