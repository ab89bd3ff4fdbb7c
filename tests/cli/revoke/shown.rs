//! The commands that read show a pending revocation, its operator, and a minimum hold.

use std::fs;

use fencepost_testing::{
    json_api::JsonConnection,
    nodes::Cluster,
    running::{PATIENCE, Running},
    waiting::eventually,
};
use serde_json::{Value, json};

use super::{Site, assert_contains};

const REMARK: &str = "ops/ann (revocation pending, by ops, because: hangs\\u{202e})";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inspect_and_list_show_a_pending_revocation() {
    let site = Site::start().await;
    for name in ["jobs", "pool/slots/0", "catalog/shared/0"] {
        site.take(name, "1h").await;
    }
    let _revoke = site.begin("--caller ops --yes --reason hangs\u{202e}");
    let shown = site.text("inspect jobs").await;
    let parts = ["Its revocation is pending, by ops, because: hangs\\u{202e}."];
    assert_contains(&shown, &parts);
    assert!(!shown.contains("unless renewed"), "{shown}");
    for line in ["inspect pool", "inspect catalog", "list jobs"] {
        assert_contains(&site.text(line).await, &[REMARK]);
    }
    assert_eq!(
        site.json("inspect jobs").await["grant"]["revocation"],
        json!({"reason": "hangs\u{202e}", "operator": "ops"})
    );
}

/// Waits until the only grant in the history from the cluster, and from the audit log, has these values.
async fn expect_history(site: &Site, how: [&str; 2], is_pending: bool) {
    let log = site.0.layout.audit_log(1);
    let from_log = format!("history jobs --audit-log {}", log.display());
    for (line, how) in ["history jobs", &from_log].into_iter().zip(how) {
        let expected = json!([how, is_pending, "hangs", "ops"]);
        eventually(line, PATIENCE, async || {
            let grant = &site.json(line).await["grants"][0];
            let fields = ["how", "revocation_pending", "reason", "operator"];
            let found: Value = fields.iter().map(|name| grant[name].clone()).collect();
            (found == expected).then_some(())
        })
        .await;
        let text = site.text(line).await;
        assert_contains(&text, &["  operator: ops\n  reason: hangs\n"]);
        assert_eq!(text.contains("  revocation pending\n"), is_pending);
        assert!(!text.contains("damaged"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_and_watch_name_the_operator() {
    let site = Site::start().await;
    let status = site.json("status").await;
    let cluster = status["cluster_id"].as_str().unwrap();
    let watch = format!("watch --after {cluster}:{}", status["applied_index"]);
    let token = site.take("jobs", "1h").await;
    let _revoke = site.begin(&format!("jobs {token} --reason hangs"));
    expect_history(&site, ["held", "unknown"], true).await;
    site.run(&format!("release jobs {token} -H ann")).await;
    expect_history(&site, ["revoked"; 2], false).await;

    let mut text = Running::start(&mut site.command(&watch));
    let mut objects = Running::start(&mut site.command(&format!("{watch} -o json")));
    for event in ["revocation_pending", "revoked"] {
        let line = text.wait_for(&event.replace('_', " "));
        assert_contains(&line, &[", by ops, because: hangs"]);
        let object = objects.wait_for(&format!("\"{event}\""));
        assert_contains(&object, &[r#""reason":"hangs","operator":"ops""#]);
    }
}

#[tokio::test]
async fn a_finished_job_does_not_look_stuck() {
    let site = Site::start().await;
    site.take("jobs/stuck", "1h").await;
    site.text("hold jobs/daily --at-least 20h -- true").await;
    let shown = site.text("inspect jobs/daily").await;
    assert_contains(&shown, &["Only a minimum hold remains"]);
    let listed = site.text("list jobs/daily").await;
    assert_contains(&listed, &["(finished, only its minimum hold remains)"]);
    let old = site.text("list --older-than 1ms").await;
    assert!(old.contains("stuck") && !old.contains("daily"), "{old}");
    let none = site.text("list jobs/daily --older-than 1ms").await;
    assert_contains(&none, &["Nothing that begins", "Left out: 1 lock"]);

    let grant = &site.json("inspect jobs/daily").await["grant"];
    assert_eq!(grant["finished"], true);
    let token = grant["token"].as_str().unwrap();
    let run = site.run(&format!("revoke jobs/daily {token}")).await;
    assert_eq!((run.code, run.stderr.as_str()), (Some(0), ""));

    let log = site.0.layout.audit_log(1);
    eventually("the audit log has the end", PATIENCE, async || {
        let lines = fs::read_to_string(&log).unwrap();
        lines.contains("\"revoked\"").then_some(())
    })
    .await;
    let line = format!("history jobs/daily --audit-log {}", log.display());
    let history = site.json(&line).await;
    assert_eq!(history["grants"][0]["operator"], "ops");
    assert_eq!(history["damaged_lines"], 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_json_api_shows_the_same_stages() {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    let site = Site(cluster);
    site.text("hold daily --at-least 20h -- true").await;
    let token = site.take("jobs", "1h").await;
    let _revoke = site.begin(&format!("jobs {token} --reason hangs"));
    let address = site.0.layout.client_address(1);
    let mut connection = JsonConnection::open(address).await.unwrap();
    let mut call = async |name, body| connection.call(name, &body).await.unwrap().body;
    for (resource, expected) in [
        (
            "jobs",
            json!([{"reason": "hangs", "operator": null}, false]),
        ),
        ("daily", json!([null, true])),
    ] {
        let grant = &call("inspect", json!({"resource": resource})).await["grant"];
        assert_eq!(json!([grant["revocation"], grant["finished"]]), expected);
    }
    let lease = json!({"resource": "jobs", "holder": "ann", "token": token});
    let refusal = call("renew", lease).await;
    assert_contains(refusal["message"].as_str().unwrap(), &["release it"]);
}
