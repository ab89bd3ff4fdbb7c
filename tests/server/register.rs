//! The cluster's own guard register, and reports of tokens to the issuer, through the API of any node.

use std::{
    future::Future,
    sync::{Arc, Mutex},
};

use fencepost_proto::v1::{
    self, admit_response::Outcome as Admitted, guard_client::GuardClient,
    report_response::Outcome as Reported,
};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::{Code, transport::Channel};

use crate::{
    metrics::get,
    nodes::{Nodes, acquire, assert_invalid, error_info, expect_granted, value},
};

const TTL: u64 = 60_000;

fn guard(nodes: &Nodes, n: usize) -> GuardClient<Channel> {
    GuardClient::new(nodes.raw(n))
}

fn presented(resource: &str, token: u64) -> v1::AdmitRequest {
    v1::AdmitRequest {
        issuer: "fencepost".to_owned(),
        resource: resource.to_owned(),
        token,
        once: false,
    }
}

/// Repeats the request while the cluster has no leader or is overloaded. On a busy machine, a burst of calls can cause both.
async fn admit(guard: &mut GuardClient<Channel>, request: v1::AdmitRequest) -> Admitted {
    let mut guard = guard.clone();
    let check = async move || match guard.admit(request.clone()).await {
        Err(status) if status.code() == Code::Unavailable => None,
        Err(status) if error_info(&status).1 == "OVERLOADED" => None,
        result => Some(result.unwrap().into_inner()),
    };
    let response = eventually("the cluster decides an admission", TIMEOUT, check).await;
    let header = response.header.unwrap();
    assert_eq!(
        (header.issuer.as_str(), header.cluster_id.len()),
        ("fencepost", 32)
    );
    response.outcome.unwrap()
}

async fn report(guard: &mut GuardClient<Channel>, issuer: &str, token: u64) -> Reported {
    let request = v1::ReportRequest {
        issuer: issuer.to_owned(),
        resource: "r".to_owned(),
        token,
    };
    let response = guard.report(request).await.unwrap().into_inner();
    assert!(response.header.is_some());
    response.outcome.unwrap()
}

async fn high_water(guard: &mut GuardClient<Channel>, resource: &str) -> Option<u64> {
    let request = v1::HighWaterRequest {
        resource: resource.to_owned(),
    };
    let response = guard.high_water(request).await.unwrap().into_inner();
    assert_eq!(response.header.unwrap().issuer, "fencepost");
    response.mark
}

/// Acquires `count` tokens, each greater than the one before.
async fn tokens(nodes: &Nodes, count: usize) -> Vec<u64> {
    let mut issuer = nodes.issuer(nodes.leader().await);
    let mut tokens = Vec::new();
    for _ in 0..count {
        let grant = expect_granted(&mut issuer, acquire("r", "a", TTL)).await;
        tokens.push(value(grant.token.as_ref()));
    }
    tokens
}

fn stale(presented: u64, required: u64) -> Admitted {
    Admitted::Stale(v1::StaleToken {
        presented,
        required,
    })
}

const ADMITTED: Admitted = Admitted::Admitted(v1::Admitted {});

#[tokio::test(flavor = "multi_thread")]
async fn every_node_admits_the_newest_token_and_refuses_older_ones() {
    let nodes = Nodes::start(3).await;
    let (leader, follower) = (nodes.leader().await, nodes.follower().await);
    let tokens = tokens(&nodes, 3).await;
    for (n, token) in [
        (follower, tokens[0]),
        (leader, tokens[1]),
        (follower, tokens[2]),
    ] {
        let mut guard = guard(&nodes, n);
        assert_eq!(admit(&mut guard, presented("r", token)).await, ADMITTED);
        assert_eq!(admit(&mut guard, presented("r", token)).await, ADMITTED);
        assert_eq!(high_water(&mut guard, "r").await, Some(token));
    }
    for n in 0..3 {
        let mut guard = guard(&nodes, n);
        let outcome = admit(&mut guard, presented("r", tokens[1])).await;
        assert_eq!(outcome, stale(tokens[1], tokens[2]));
        // A node that has not applied the last admission yet compares with the mark before it.
        let outcome = admit(&mut guard, presented("r", tokens[0])).await;
        let required = [tokens[1], tokens[2]].map(|required| stale(tokens[0], required));
        assert!(required.contains(&outcome), "{outcome:?}");
        assert_eq!(high_water(&mut guard, "other").await, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn if_each_token_passes_once_its_second_use_is_refused_at_every_node() {
    let nodes = Nodes::start(3).await;
    let tokens = tokens(&nodes, 2).await;
    let once = |token| v1::AdmitRequest {
        once: true,
        ..presented("r", token)
    };
    // Sent at the same time: one of them is admitted.
    let mut calls = tokio::task::JoinSet::new();
    for n in (0..3).cycle().take(12) {
        let (mut guard, request) = (guard(&nodes, n), once(tokens[1]));
        calls.spawn(async move { admit(&mut guard, request).await });
    }
    let outcome = calls.join_all().await;
    let passed = outcome
        .iter()
        .filter(|outcome| **outcome == ADMITTED)
        .count();
    assert_eq!(passed, 1, "{outcome:?}");
    for n in 0..3 {
        let mut guard = guard(&nodes, n);
        let outcome = admit(&mut guard, once(tokens[0])).await;
        assert_eq!(outcome, stale(tokens[0], tokens[1] + 1));
    }
}

/// Returns how many log entries with an admission the nodes have proposed.
async fn proposal_count(nodes: &Nodes) -> u64 {
    let mut count = 0;
    for n in 0..3 {
        let text = get(nodes, n, "/metrics").await.1;
        let line = "fencepost_proposals_total{command=\"admit\"} ";
        let found = text.lines().find_map(|found| found.strip_prefix(line));
        count += found.unwrap().parse::<u64>().unwrap();
    }
    count
}

/// Returns the term and the last index of the log.
async fn end_of_log(nodes: &Nodes) -> (u64, u64) {
    let mut cluster = nodes.cluster(nodes.leader().await);
    let status = cluster.status(v1::StatusRequest {}).await.unwrap();
    let status = status.into_inner();
    (status.term, status.last_log_index)
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_at_or_below_the_mark_cost_no_log_entry_even_when_sent_together() {
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(3).await;
    let tokens = tokens(&nodes, 2).await;
    let mut first = guard(&nodes, nodes.leader().await);
    assert_eq!(admit(&mut first, presented("r", tokens[1])).await, ADMITTED);
    eventually("every node knows the mark", TIMEOUT, async || {
        for n in 0..3 {
            let look = |replica: &fencepost_issuer::Replica| replica.machine().marks_len();
            nodes
                .node(n)
                .raft()
                .state()
                .read(look)
                .filter(|marks| *marks == 1)?;
        }
        Some(())
    })
    .await;
    let (before, entries) = (end_of_log(&nodes).await, proposal_count(&nodes).await);
    assert_eq!(entries, 1);
    let mut calls = tokio::task::JoinSet::new();
    let guards = [0, 1, 2].map(|n| guard(&nodes, n));
    for call in 0..300 {
        let (mut guard, token) = (guards[call % 3].clone(), tokens[call % 2]);
        calls.spawn(async move { (token, admit(&mut guard, presented("r", token)).await) });
    }
    for (token, outcome) in calls.join_all().await {
        let expected = match token == tokens[1] {
            true => ADMITTED,
            false => stale(token, tokens[1]),
        };
        assert_eq!(outcome, expected);
    }
    assert_eq!(proposal_count(&nodes).await, 1);
    let after = end_of_log(&nodes).await;
    // A new leader appends an empty entry.
    assert!(
        after == before || after.0 > before.0,
        "{before:?}, {after:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_node_refuses_a_lower_token() {
    let mut nodes = Nodes::start(3).await;
    let tokens = tokens(&nodes, 2).await;
    let leader = nodes.leader().await;
    admit(&mut guard(&nodes, leader), presented("r", tokens[1])).await;
    let alone = nodes.follower().await;
    eventually("it knows the mark", TIMEOUT, async || {
        let look = |replica: &fencepost_issuer::Replica| replica.machine().marks_len();
        nodes
            .node(alone)
            .raft()
            .state()
            .read(look)
            .filter(|marks| *marks == 1)
    })
    .await;
    for n in (0..3).filter(|n| *n != alone) {
        nodes.crash(n).await;
    }
    let mut guard = guard(&nodes, alone);
    // A token that is stale once is stale forever, so no other node has to be asked.
    let outcome = admit(&mut guard, presented("r", tokens[0])).await;
    assert_eq!(outcome, stale(tokens[0], tokens[1]));
    // But it cannot know whether another node has admitted a newer token.
    let mut request = tonic::Request::new(presented("r", tokens[1]));
    request.set_timeout(std::time::Duration::from_secs(5));
    let failed = guard.admit(request).await.unwrap_err();
    let (_, _, metadata) = error_info(&failed);
    assert!(metadata.contains_key("effect"), "{failed:?}");
}

/// Checks that a call fails, because no node may answer it alone.
async fn expect_failure<T: std::fmt::Debug>(
    what: &str,
    call: impl Future<Output = Result<T, tonic::Status>>,
) {
    let failed = call.await.expect_err(what);
    // The node responds 50 ms before the deadline. After a longer delay, tonic's timer ends the call.
    if failed.code() == Code::Cancelled {
        return;
    }
    let (_, _, metadata) = error_info(&failed);
    assert!(metadata.contains_key("effect"), "{what}: {failed:?}");
}

fn with_short_timeout<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.set_timeout(std::time::Duration::from_secs(1));
    request
}

/// The other nodes may have elected a leader that has admitted a higher token. Neither the last leader nor
/// a follower can know.
#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_node_admits_nothing_and_returns_no_mark() {
    for was_leader in [true, false] {
        let mut nodes = Nodes::start(3).await;
        let tokens = tokens(&nodes, 2).await;
        let alone = match was_leader {
            true => nodes.leader().await,
            false => nodes.follower().await,
        };
        let mut guard = guard(&nodes, alone);
        assert_eq!(admit(&mut guard, presented("r", tokens[0])).await, ADMITTED);
        for n in (0..3).filter(|n| *n != alone) {
            nodes.crash(n).await;
        }
        let [mut one, mut two, mut three] = [guard.clone(), guard.clone(), guard.clone()];
        let mark = v1::HighWaterRequest {
            resource: "r".to_owned(),
        };
        // Sent at the same time, while a deposed leader still considers itself the leader.
        tokio::join!(
            expect_failure(
                "equal",
                one.admit(with_short_timeout(presented("r", tokens[0])))
            ),
            expect_failure(
                "higher",
                two.admit(with_short_timeout(presented("r", tokens[1])))
            ),
            expect_failure(
                "ahead",
                three.admit(with_short_timeout(presented("r", tokens[1] + 1)))
            ),
            expect_failure("mark", guard.high_water(with_short_timeout(mark))),
        );
    }
}

/// One admission: when it was sent, when it was answered, and whether it succeeded.
struct Admission {
    invoked: u64,
    returned: u64,
    token: u64,
    admitted: bool,
}

#[tokio::test(flavor = "multi_thread")]
async fn racing_callers_at_all_nodes_never_get_a_lower_token_through_after_a_higher_one() {
    let nodes = Nodes::start(3).await;
    let tokens = Arc::new(tokens(&nodes, 40).await);
    let clock = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let tick = |clock: &std::sync::atomic::AtomicU64| {
        clock.fetch_add(1, std::sync::atomic::Ordering::SeqCst)
    };
    let calls = Arc::new(Mutex::new(Vec::new()));
    let mut callers = tokio::task::JoinSet::new();
    for caller in 0..6_usize {
        let (tokens, clock, calls) = (Arc::clone(&tokens), Arc::clone(&clock), Arc::clone(&calls));
        let mut guard = guard(&nodes, caller % 3);
        callers.spawn(async move {
            for step in 0..tokens.len() {
                // Each caller goes up in its own order, and sometimes back.
                let place = (step + caller * 3 * (step % 2)) % tokens.len();
                let token = tokens[place];
                let invoked = tick(&clock);
                let outcome = admit(&mut guard, presented("raced", token)).await;
                let returned = tick(&clock);
                let admitted = outcome == ADMITTED;
                calls.lock().unwrap().push(Admission {
                    invoked,
                    returned,
                    token,
                    admitted,
                });
            }
        });
    }
    callers.join_all().await;
    let calls = std::mem::take(&mut *calls.lock().unwrap());
    let admitted = || calls.iter().filter(|call| call.admitted);
    for call in admitted() {
        let higher =
            admitted().find(|other| other.returned < call.invoked && other.token > call.token);
        assert!(higher.is_none(), "{} passed after a higher one", call.token);
    }
    let highest = admitted().map(|call| call.token).max();
    assert_eq!(
        highest,
        tokens.last().copied(),
        "the newest token is admitted"
    );
    assert!(admitted().count() < calls.len(), "no token was stale");
    assert_eq!(high_water(&mut guard(&nodes, 0), "raced").await, highest);
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_of_another_issuer_are_foreign_and_bad_ones_are_refused_by_field() {
    let nodes = Nodes::start(1).await;
    let mut guard = guard(&nodes, 0);
    let token = tokens(&nodes, 1).await[0];
    let foreign = v1::ForeignToken {
        expected_issuer: "fencepost".to_owned(),
    };
    let elsewhere = v1::AdmitRequest {
        issuer: "Fencepost".to_owned(),
        ..presented("r", token)
    };
    let outcome = admit(&mut guard, elsewhere).await;
    assert_eq!(outcome, Admitted::Foreign(foreign.clone()));
    // Even the largest token of another issuer says nothing about this one.
    let outcome = report(&mut guard, "other", i64::MAX as u64).await;
    assert_eq!(outcome, Reported::Foreign(foreign));
    assert_eq!(high_water(&mut guard, "r").await, None);

    let no_issuer = v1::AdmitRequest {
        issuer: String::new(),
        ..presented("r", token)
    };
    for (bad, field) in [
        (no_issuer, "issuer"),
        (presented("", token), "resource"),
        (presented(&"x".repeat(161), token), "resource"),
        (presented("r", 0), "token"),
        (presented("r", 1 << 63), "token"),
    ] {
        assert_invalid(&error_info(&guard.admit(bad).await.unwrap_err()), field);
    }
    let request = v1::HighWaterRequest::default();
    let (_, _, metadata) = error_info(&guard.high_water(request).await.unwrap_err());
    assert_eq!(metadata["field"], "resource");
    let request = v1::ReportRequest::default();
    let (_, _, metadata) = error_info(&guard.report(request).await.unwrap_err());
    assert_eq!(metadata["field"], "issuer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_that_was_never_issued_raises_an_alarm_until_the_floor_is_raised() {
    let nodes = Nodes::start(3).await;
    let (leader, follower) = (nodes.leader().await, nodes.follower().await);
    let mut guard = guard(&nodes, follower);
    let last_token = tokens(&nodes, 1).await[0];
    let lost = last_token + 1_000_000;
    let Reported::Ahead(ahead) = report(&mut guard, "fencepost", lost).await else {
        panic!("it was never issued");
    };
    assert_eq!((ahead.presented, ahead.last_token), (lost, last_token));
    let remedy = format!("`fencepost raise-floor --above {lost}`");
    assert!(ahead.advice.contains(&remedy), "{}", ahead.advice);
    // Nor does it raise a mark, which would block every holder.
    let outcome = admit(&mut guard, presented("r", lost)).await;
    assert!(
        matches!(&outcome, Admitted::Ahead(outcome) if outcome.presented == lost),
        "{outcome:?}"
    );
    assert_eq!(high_water(&mut guard, "r").await, None);
    let text = get(&nodes, leader, "/metrics").await.1;
    for line in [
        "fencepost_tokens_ahead_total{via=\"report\"} 1".to_owned(),
        "fencepost_tokens_ahead_total{via=\"admit\"} 1".to_owned(),
        format!("fencepost_highest_token_ahead {lost}"),
        "fencepost_admissions_total{verdict=\"ahead\"} 1".to_owned(),
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }

    let raise = v1::RaiseFloorRequest {
        above: lost,
        ..Default::default()
    };
    nodes.cluster(follower).raise_floor(raise).await.unwrap();
    let fine = |last_token| Reported::Fine(v1::FineToken { last_token });
    assert_eq!(
        report(&mut guard, "fencepost", lost).await,
        fine(last_token)
    );
    let new = tokens(&nodes, 1).await[0];
    assert!(new > lost);
    assert!(matches!(
        report(&mut guard, "fencepost", new).await,
        Reported::Fine(_)
    ));
    assert_eq!(admit(&mut guard, presented("r", new)).await, ADMITTED);
    assert_eq!(
        admit(&mut guard, presented("r", lost)).await,
        stale(lost, new)
    );

    // A number that no issuer can reach has another remedy.
    let Reported::Ahead(made_up) = report(&mut guard, "fencepost", i64::MAX as u64).await else {
        panic!("it was never issued");
    };
    assert!(made_up.advice.contains("made up"), "{}", made_up.advice);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lags_raises_no_false_alarm() {
    let nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let mut issuer = nodes.issuer(leader);
    // A grant is acknowledged before the followers have applied it.
    for round in 0..60 {
        let grant = expect_granted(&mut issuer, acquire("r", "a", TTL)).await;
        let token = value(grant.token.as_ref());
        for n in (0..3).filter(|n| *n != leader) {
            let outcome = report(&mut guard(&nodes, n), "fencepost", token).await;
            assert!(
                matches!(outcome, Reported::Fine(_)),
                "round {round}: {outcome:?}"
            );
            let outcome = admit(&mut guard(&nodes, n), presented("r", token)).await;
            assert_eq!(outcome, ADMITTED, "round {round}");
        }
    }
    for n in 0..3 {
        let text = get(&nodes, n, "/metrics").await.1;
        for via in ["report", "admit"] {
            let line = format!("fencepost_tokens_ahead_total{{via=\"{via}\"}} 0");
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn marks_are_counted_and_survive_a_restart_and_a_change_of_leader() {
    let mut nodes = Nodes::start(3).await;
    let tokens = tokens(&nodes, 2).await;
    let leader = nodes.leader().await;
    let mut first = guard(&nodes, leader);
    for name in ["a", "b", "ü/3"] {
        assert_eq!(
            admit(&mut first, presented(name, tokens[1])).await,
            ADMITTED
        );
    }
    let text = get(&nodes, leader, "/metrics").await.1;
    for line in [
        "fencepost_register_marks 3",
        "fencepost_register_bytes 246",
        "fencepost_admissions_total{verdict=\"admitted\"} 3",
        "fencepost_admissions_total{verdict=\"foreign\"} 0",
        "fencepost_calls_total{method=\"Admit\"} 3",
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }
    nodes.crash(leader).await;
    nodes.leader().await;
    nodes.run(leader).await.unwrap();
    nodes.leader().await;
    for n in 0..3 {
        for name in ["a", "b", "ü/3"] {
            let outcome = admit(&mut guard(&nodes, n), presented(name, tokens[0])).await;
            assert_eq!(outcome, stale(tokens[0], tokens[1]));
        }
    }
}
