//! The output of commands: text for people, one JSON object for scripts.

use fencepost_proto::v1::Member;
use fencepost_testing::fake::{Action, FakeNode, grant};
use serde_json::json;

use crate::{Run, SHORT_TIMEOUT, fencepost};

/// A node that holds two grants, one of them for "jobs" and "me".
async fn node() -> FakeNode {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| {
        node.grants = vec![grant("jobs", "me", 65_547), grant("other", "you", 65_548)]
    });
    node
}

async fn run_command(node: &FakeNode, args: &[&str]) -> Run {
    let run = fencepost(&[args, &["--endpoints", &node.address][..]].concat()).await;
    assert!(run.stderr.is_empty(), "{args:?}: {}", run.stderr);
    run
}

async fn run_json(node: &FakeNode, args: &[&str]) -> serde_json::Value {
    let run = run_command(node, &[args, &["--output", "json"][..]].concat()).await;
    run.json()
}

#[tokio::test]
async fn a_grant_is_printed_with_the_next_commands() {
    let node = node().await;
    let run = run_command(&node, &["acquire", "it's mine", "--holder", "me"]).await;
    assert_eq!(run.code, Some(0));
    for part in [
        "Granted \"it's mine\" to me:",
        "\n  token   12\n  issuer  test\n  lease   30s",
        "fencepost renew \"it's mine\" 12 --holder me",
        "fencepost release \"it's mine\" 12 --holder me",
    ] {
        assert!(run.stdout.contains(part), "{part:?}: {}", run.stdout);
    }
}

#[tokio::test]
async fn a_token_is_a_string_in_json() {
    let node = node().await;
    let granted = run_json(
        &node,
        &["acquire", "jobs", "-H", "me", "--take-over", "--ttl", "5s"],
    )
    .await;
    let expected = json!({
        "outcome": "granted", "resource": "jobs", "holder": "me", "token": "12", "term": 1, "index": 12,
        "lease_ms": 5_000, "after_wait": false, "replayed": false, "issuer": "test",
        "cluster_id": "00000000000000000000000000000001",
    });
    assert_eq!(granted, expected);
    let quiet = run_command(&node, &["acquire", "jobs", "--quiet"]).await;
    assert!(
        quiet.stdout.trim().parse::<u64>().is_ok(),
        "the token alone: {}",
        quiet.stdout
    );
}

#[tokio::test]
async fn a_replayed_grant_is_renewed_at_once() {
    let node = FakeNode::start_with("acquire", || Action::Replay).await;
    let granted = run_json(&node, &["acquire", "jobs", "--ttl", "5s"]).await;
    assert_eq!(
        (&granted["replayed"], &granted["lease_ms"]),
        (&json!(true), &json!(30_000))
    );
    assert_eq!(node.count("renew"), 1);
}

#[tokio::test]
async fn a_refusal_names_the_holder_and_ends_with_code_3() {
    let node = FakeNode::start_with("acquire", || Action::HeldByOther).await;
    let run = fencepost(&["acquire", "jobs", "--endpoints", &node.address]).await;
    assert_eq!((run.code, run.stdout.as_str()), (Some(3), ""));
    run.assert_reports("jobs is held by other");
    run.assert_reports("about 5s");

    let run = fencepost(&[
        "acquire",
        "jobs",
        "-o",
        "json",
        "--endpoints",
        &node.address,
    ])
    .await;
    assert_eq!((run.code, run.stderr.as_str()), (Some(3), ""));
    let expected = json!({
        "outcome": "held", "resource": "jobs", "held_by": "other", "token": "7", "remaining_ms": 5_000,
        "queue": 0, "replayed": false,
    });
    assert_eq!(run.json(), expected);
}

#[tokio::test]
async fn renew_release_revoke_and_raise_floor_print_one_object() {
    let node = node().await;
    let renewed = run_json(&node, &["renew", "jobs", "65547", "--holder", "me"]).await;
    let expected =
        json!({"outcome": "renewed", "resource": "jobs", "token": "65547", "lease_ms": 30_000});
    assert_eq!(renewed, expected);
    let released = run_json(&node, &["release", "jobs", "65547", "--holder", "me"]).await;
    assert_eq!(
        released,
        json!({"outcome": "released", "resource": "jobs", "token": "65547"})
    );
    let revoked = run_json(&node, &["revoke", "jobs", "65547", "--now"]).await;
    assert_eq!(
        revoked,
        json!({"outcome": "revoked", "resource": "jobs", "token": "65547", "already": false, "successor": null})
    );
    let raised = run_json(&node, &["raise-floor", "5"]).await;
    assert_eq!(
        raised,
        json!({"outcome": "raised", "above": "5", "floor": "1"})
    );
}

#[tokio::test]
async fn inspect_and_list_show_grants() {
    let node = node().await;
    let inspected = run_json(&node, &["inspect", "jobs"]).await;
    let mut grant = json!({
        "resource": "jobs", "holder": "me", "token": "65547", "term": 1, "index": 65_547, "ttl_ms": 30_000,
        "remaining_ms": 12_000, "renewals": 2, "granted_at_unix_ms": 1_700_000_000_000_u64,
        "expires_at_unix_ms": 1_700_000_030_000_u64, "revocation": null, "finished": false,
    });
    assert_eq!(
        inspected,
        json!({"resource": "jobs", "free": false, "queue": 0, "grant": grant, "waiters": []})
    );
    let free = run_json(&node, &["inspect", "nothing"]).await;
    assert_eq!(
        free,
        json!({"resource": "nothing", "free": true, "queue": 0, "grant": null, "waiters": []})
    );

    grant["queue"] = json!(0);
    grant["age_ms"] = json!(18_000);
    let listed = run_json(&node, &["list"]).await;
    assert_eq!(listed["grants"].as_array().unwrap().len(), 2);
    assert_eq!(
        run_json(&node, &["list", "job"]).await,
        json!({"grants": [grant]})
    );
    assert_eq!(
        run_json(&node, &["list", "zebra"]).await,
        json!({"grants": []})
    );

    let table = run_command(&node, &["list"]).await.stdout;
    assert!(table.starts_with("RESOURCE"), "{table}");
    assert!(table.contains("65547") && table.contains("you"), "{table}");
    let none = run_command(&node, &["list", "zebra"]).await.stdout;
    assert_eq!(none, "Nothing that begins with zebra is held.\n");
}

#[tokio::test]
async fn status_is_one_object() {
    let node = node().await;
    let status = run_json(&node, &["status"]).await;
    assert_eq!(status["issuer"], "test");
    assert_eq!(status["role"], "leader");
    assert_eq!(status["leader"]["address"], node.address);
    assert_eq!(
        (&status["floor"], &status["last_token"]),
        (&json!("0"), &json!(null))
    );
    let text = run_command(&node, &["status"]).await.stdout;
    assert!(text.contains("led by node 1"), "{text}");
}

#[tokio::test]
async fn tables_fit_80_columns() {
    let node = node().await;
    // A node that never answers, with an address as wide as 192.168.100.101:7100.
    let silent = std::net::TcpListener::bind("127.200.100.10:0").unwrap();
    let address = silent.local_addr().unwrap();
    let member = |node_id| Member {
        node_id,
        client_address: address.to_string(),
        peer_address: address.to_string(),
        voter: true,
        last_contact_ms: Some(0),
        ..Member::default()
    };
    node.configure(|node| {
        let holder = "postgres@ip-10-0-0-12:4711:0123456789";
        node.grants = vec![grant("reports/nightly", holder, 123_456_789)];
        node.members = vec![member(1), member(2), member(3)];
    });
    for command in [&["list"][..], &["status"], &["cluster", "status"]] {
        let args = [
            command,
            &["--timeout", SHORT_TIMEOUT, "--endpoints", &node.address],
        ]
        .concat();
        let printed = fencepost(&args).await.stdout;
        assert!(printed.lines().count() > 1, "{printed}");
        // Reasons why a node does not answer may be longer.
        let table = printed.lines().filter(|line| !line.starts_with("Node "));
        // `list` prints the whole holder, which `release` needs, so its random end may wrap.
        let table = table.map(|line| line.trim_end_matches(":0123456789"));
        let wide: Vec<_> = table.filter(|line| line.chars().count() > 80).collect();
        assert!(wide.is_empty(), "{wide:?}");
    }
}

#[tokio::test]
async fn control_characters_are_escaped_for_people_and_unchanged_in_json() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let holder = "anna\u{202e}evil";
    node.configure(|node| node.grants = vec![grant("jobs", holder, 7)]);
    for command in [&["inspect", "jobs"][..], &["list"]] {
        let stdout = run_command(&node, command).await.stdout;
        assert!(stdout.contains("anna\\u{202e}evil"), "{stdout}");
        assert!(!stdout.contains('\u{202e}'), "{stdout}");
    }
    let json = run_json(&node, &["inspect", "jobs"]).await;
    assert_eq!(json["grant"]["holder"], json!(holder));
}
