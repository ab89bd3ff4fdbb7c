//! Failed calls: the exit code says what may have happened.

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{Action, FakeNode, unused_address};

use crate::{SHORT_TIMEOUT, binary, fencepost, finish, http_addresses, stable_cluster};

#[tokio::test]
async fn unreachable_nodes_give_code_4_and_advice() {
    let unreachable = unused_address();
    for args in [
        &["acquire", "jobs"][..],
        &["release", "jobs", "7"],
        &["status"],
        &["bench"],
    ] {
        let run =
            finish(
                binary()
                    .args(args)
                    .args(["--timeout", "300ms", "--endpoints", &unreachable]),
            )
            .await;
        assert_eq!(run.code, Some(4), "{args:?}: {}", run.stderr);
        assert!(run.stdout.is_empty(), "{args:?}: {}", run.stdout);
        for part in [
            &unreachable,
            "nothing happened",
            "safe to try again",
            "are these its nodes?",
        ] {
            run.assert_reports(part);
        }
    }
}

#[tokio::test]
async fn a_failure_is_one_json_object() {
    let unreachable = unused_address();
    let run = fencepost(&[
        "acquire",
        "jobs",
        "-o",
        "json",
        "--timeout",
        "300ms",
        "--endpoints",
        &unreachable,
    ])
    .await;
    assert_eq!(run.code, Some(4));
    let json = run.json();
    assert_eq!(json["outcome"], "failed");
    assert_eq!(json["kind"], "unavailable");
    assert_eq!(json["may_retry"], true);
    assert_eq!(json["can_have_had_effect"], false);
    assert!(json["message"].as_str().unwrap().contains(&unreachable));
}

#[tokio::test]
async fn nodes_of_different_clusters_are_a_usage_error() {
    // The client waits only briefly for the second status. No grant may end the command before it arrives.
    let no_leader = || Action::Fail(Failure::new(Reason::NoLeader, "no leader is known"));
    let first = FakeNode::start_with("acquire", no_leader).await;
    let second = FakeNode::start_with("acquire", no_leader).await;
    second.configure(|node| node.cluster = 2);
    let endpoints = format!("{},{}", first.address, second.address);
    let run = fencepost(&["acquire", "jobs", "--endpoints", &endpoints]).await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    for part in [&first.address, &second.address, "different clusters"] {
        run.assert_reports(part);
    }
}

#[tokio::test]
async fn a_change_that_the_cluster_refuses_gives_code_3() {
    let node = FakeNode::start(|call, _| match call {
        "remove_node" => Action::Fail(Failure::new(
            Reason::Refused,
            "the rest could not decide; add a node first",
        )),
        "promote" => Action::Fail(Failure::new(Reason::NoSuchNode, "node 9 is not a member")),
        _ => Action::Answer,
    })
    .await;
    let run = fencepost(&["cluster", "remove-node", "2", "--endpoints", &node.address]).await;
    assert_eq!(run.code, Some(3), "{}", run.stderr);
    run.assert_reports("add a node first");

    let run = fencepost(&["cluster", "promote", "9", "--endpoints", &node.address]).await;
    assert_eq!(run.code, Some(3), "{}", run.stderr);
    run.assert_reports("fencepost cluster status");
}

#[tokio::test]
async fn a_refusal_after_an_attempt_without_an_answer_is_an_unknown_outcome() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("remove_node", 0) => Action::NoAnswer,
        ("remove_node", _) => Action::Fail(Failure::new(Reason::Refused, "add a node first")),
        _ => Action::Answer,
    })
    .await;
    let run = fencepost(&["cluster", "remove-node", "2", "--endpoints", &node.address]).await;
    assert_eq!(run.code, Some(5), "{}", run.stderr);
    for part in [
        "an earlier attempt",
        "add a node first",
        "fencepost cluster status",
    ] {
        run.assert_reports(part);
    }
}

#[tokio::test]
async fn advice_of_a_node_is_not_repeated() {
    let node = FakeNode::start(|call, _| match call {
        "transfer_leader" => Action::Fail(Failure::new(
            Reason::UnknownOutcome,
            "it may have been made; `fencepost cluster status` shows it",
        )),
        "remove_node" => Action::Fail(Failure::new(
            Reason::NoSuchNode,
            "there is no node 9: `fencepost cluster status` lists its members",
        )),
        _ => Action::Answer,
    })
    .await;
    for (args, code) in [
        (&["cluster", "transfer-leader"][..], 5),
        (&["cluster", "remove-node", "9"], 3),
    ] {
        let run = finish(binary().args(args).args(["--endpoints", &node.address])).await;
        assert_eq!(run.code, Some(code), "{}", run.stderr);
        let advice = run.stderr.matches("fencepost cluster status").count();
        assert_eq!(advice, 1, "{}", run.stderr);
    }
}

#[tokio::test]
async fn a_field_that_the_node_refuses_is_a_usage_error() {
    let node = FakeNode::start(|call, _| match call {
        "raise_floor" => Action::Fail(Failure::invalid("above", "at most 1700000000000000")),
        _ => Action::Answer,
    })
    .await;
    let run = fencepost(&[
        "raise-floor",
        "99999999999999999",
        "--endpoints",
        &node.address,
    ])
    .await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    run.assert_reports("above is not valid: at most 1700000000000000");
}

#[tokio::test]
async fn a_port_that_is_not_for_clients_is_reported_immediately() {
    use tonic::Status;
    let other = FakeNode::start(|_, _| Action::ProxyStatus(Status::unimplemented(""))).await;
    let run = fencepost(&["acquire", "jobs", "--endpoints", &other.address]).await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    for part in [&other.address, "not a client port", "7100"] {
        run.assert_reports(part);
    }
    assert_eq!((other.count("status"), other.count("acquire")), (1, 0));
    let run = fencepost(&["acquire", "jobs", "-ojson", "--endpoints", &other.address]).await;
    assert_eq!(run.json()["kind"], "misconfigured");
}

#[tokio::test]
async fn the_http_port_is_reported_as_such() {
    let cluster = stable_cluster().await;
    let run = fencepost(&["acquire", "jobs", "--endpoints", &http_addresses(&cluster)]).await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    run.assert_reports("not a client port");
}

#[tokio::test]
async fn a_call_that_no_server_implements_is_not_blamed_on_the_majority() {
    let refuse = || Action::ProxyStatus(tonic::Status::unimplemented(""));
    let node = FakeNode::start_with("list_locks", refuse).await;
    let place = ["--timeout", SHORT_TIMEOUT, "--endpoints", &node.address];
    let run = finish(binary().arg("list").args(place)).await;
    assert_eq!(run.code, Some(4), "{}", run.stderr);
    run.assert_reports("does not have this call");
    assert!(!run.stderr.contains("majority"), "{}", run.stderr);
}

#[tokio::test]
async fn an_endpoint_that_is_no_client_port_is_skipped() {
    use tonic::Status;
    let other = FakeNode::start(|_, _| Action::ProxyStatus(Status::unimplemented(""))).await;
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let endpoints = format!("{},{}", other.address, node.address);
    let run = fencepost(&["acquire", "jobs", "--endpoints", &endpoints]).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
}

#[tokio::test]
async fn status_reports_that_the_cluster_is_not_formed() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| node.cluster = 0);
    let args = ["status", "--endpoints", &node.address];
    let run = fencepost(&args).await;
    assert_eq!(run.code, Some(4), "{}", run.stderr);
    run.assert_reports("not part of a cluster yet");
    assert_eq!(node.count("status"), 1);
    let why = "this node belongs to no cluster yet; it waits for node 2";
    node.configure(|node| node.why_no_part = why);
    for command in ["status", "list"] {
        let args = [
            command,
            "--timeout",
            SHORT_TIMEOUT,
            "--endpoints",
            &node.address,
        ];
        let run = fencepost(&args).await;
        assert_eq!(run.code, Some(4), "{}", run.stderr);
        run.assert_reports(why);
    }
}

#[tokio::test]
async fn status_reports_a_missing_quorum() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| node.in_touch = false);
    for args in [&["status"][..], &["cluster", "status"]] {
        let run = finish(binary().args(args).args(["--endpoints", &node.address])).await;
        assert_eq!(run.code, Some(4), "{}", run.stderr);
        assert!(run.stdout.contains("NO QUORUM"), "{}", run.stdout);
        assert!(run.stdout.contains("\"Lost disks\""), "{}", run.stdout);
    }
    let json = fencepost(&["status", "-o", "json", "--endpoints", &node.address]).await;
    assert_eq!(json.code, Some(4));
    assert_eq!(json.json()["in_touch"], false);
    json.assert_reports("NO QUORUM");
    let json = fencepost(&["cluster", "status", "-ojson", "--endpoints", &node.address]).await;
    json.assert_reports("NO QUORUM");
}

#[tokio::test]
async fn status_reports_why_a_node_is_not_active() {
    let why = "this data directory is a copy";
    let node = FakeNode::start(|_, _| Action::Answer).await;
    node.configure(|node| (node.in_touch, node.why_no_part) = (false, why));
    for args in [&["status"][..], &["cluster", "status"]] {
        let run = finish(binary().args(args).args(["--endpoints", &node.address])).await;
        assert_eq!(run.code, Some(4), "{}", run.stderr);
        assert!(run.stdout.contains(why), "{}", run.stdout);
        assert!(!run.stdout.contains("NO QUORUM"), "{}", run.stdout);
    }
}

#[tokio::test]
async fn without_a_majority_the_advice_is_to_check_the_cluster_status() {
    let no_leader = || Action::Fail(Failure::new(Reason::NoLeader, "no leader could be reached"));
    let node = FakeNode::start(move |call, _| match call {
        "status" => Action::Answer,
        _ => no_leader(),
    })
    .await;
    for args in [
        &["inspect", "jobs"][..],
        &["list"],
        &["renew", "jobs", "7"],
        &["watch"],
    ] {
        let place = ["--timeout", SHORT_TIMEOUT, "--endpoints", &node.address];
        let run = finish(binary().args(args).args(place)).await;
        assert_eq!(run.code, Some(4), "{args:?}: {}", run.stderr);
        for part in ["no majority did", "`fencepost cluster status`"] {
            assert!(run.stderr.contains(part), "{args:?}: {}", run.stderr);
        }
        assert!(
            !run.stderr.contains("fencepost dev"),
            "{args:?}: {}",
            run.stderr
        );
    }
}
