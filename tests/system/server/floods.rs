//! Floods of calls take no capacity from other callers, or from new grants.

use fencepost_proto::v1::{
    self, issuer_client::IssuerClient, withdraw_response::Outcome as Withdrawn,
};
use fencepost_testing::{
    size::short_or_full,
    waiting::{TIMEOUT, wait_until},
};
use tokio::{sync::watch, task::JoinSet};
use tonic::transport::Channel;

use crate::nodes::{Nodes, acquire, error_info, expect_granted, inspect, release, renew, value};

const TTL: u64 = 60_000;

/// For a task that repeats calls and ignores their errors. While the runtime shuts down, calls fail without yielding, so
/// the task would otherwise never be aborted.
async fn allow_abort() {
    tokio::task::coop::consume_budget().await;
}

fn withdraw(resource: &str, holder: &str, request_id: Vec<u8>) -> v1::WithdrawRequest {
    v1::WithdrawRequest {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        request_id: request_id.into(),
        attempt: 1,
        asked_at: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn withdrawals_without_effect_take_no_capacity_from_grants() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-in-flight", "16");
    nodes.run_all().await;
    let mut flood = JoinSet::new();
    for caller in 0..200_u32 {
        let mut issuer = nodes.issuer(0);
        flood.spawn(async move {
            for number in 0..u64::MAX {
                let id = [&caller.to_be_bytes()[..], &number.to_be_bytes()].concat();
                // Most of them are refused. What matters is that they arrive.
                let _ = issuer.withdraw(withdraw("r", "nobody", id)).await;
                allow_abort().await;
            }
        });
    }
    let mut issuer = nodes.issuer(0);
    for number in 0..short_or_full(8, 20) {
        expect_granted(&mut issuer, acquire(&format!("r{number}"), "a", TTL)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_and_renewals_of_unknown_tokens_take_no_capacity_from_grants() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-in-flight", "16");
    nodes.set(0, "max-calls", "16");
    nodes.run_all().await;
    let mut flood = JoinSet::new();
    for caller in 1..=200_u64 {
        let mut issuer = nodes.issuer(0);
        flood.spawn(async move {
            loop {
                // Most of them are refused. What matters is that they arrive.
                let _ = issuer.release(release("r", "nobody", caller)).await;
                let renewal = v1::RenewRequest {
                    items: vec![renew("r", "nobody", caller)],
                };
                let _ = issuer.renew(renewal).await;
                allow_abort().await;
            }
        });
    }
    let mut issuer = nodes.issuer(0);
    for number in 0..short_or_full(8, 20) {
        expect_granted(&mut issuer, acquire(&format!("r{number}"), "a", TTL)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_withdrawal_that_changes_nothing_costs_no_entry_of_the_log() {
    let nodes = Nodes::start(1).await;
    let mut issuer = nodes.issuer(0);
    let id = b"known".to_vec();
    let asked = v1::AcquireRequest {
        request_id: id.clone().into(),
        ..acquire("r", "a", TTL)
    };
    let token = expect_granted(&mut issuer, asked).await.token;
    let last = || nodes.node(0).raft().status().last_log_index;
    let before = token.map(|token| token.index);
    wait_until("the status shows the grant", || last() == before).await;
    for _ in 0..10 {
        let response = issuer.withdraw(withdraw("r", "a", id.clone())).await;
        let Some(Withdrawn::Granted(granted)) = response.unwrap().into_inner().outcome else {
            panic!("a withdrawal never ends a grant");
        };
        assert_eq!(granted.token, token);
    }
    assert_eq!(last(), before);
    // A withdrawal that arrives before its Acquire is stored. Repeating it needs no further entry.
    let early = b"early".to_vec();
    for _ in 0..10 {
        let response = issuer.withdraw(withdraw("s", "a", early.clone())).await;
        let outcome = response.unwrap().into_inner().outcome;
        assert!(matches!(outcome, Some(Withdrawn::Left(_))), "{outcome:?}");
    }
    wait_until("the status shows the withdrawal", || last() > before).await;
    assert_eq!(last(), before.map(|index| index + 1));
    let late = v1::AcquireRequest {
        request_id: early.into(),
        attempt: 1,
        ..acquire("s", "a", TTL)
    };
    let late = issuer.acquire(late).await.unwrap().into_inner().outcome;
    assert!(
        matches!(late, Some(v1::acquire_response::Outcome::Left(_))),
        "{late:?}"
    );
}

/// Keeps 200 acquires open. Returns their tasks once one was refused with a message that contains `refusal`.
async fn overload(issuer: &IssuerClient<Channel>, refusal: &'static str) -> JoinSet<()> {
    let (refused, mut was_refused) = watch::channel(false);
    let mut flood = JoinSet::new();
    for number in 0..200 {
        let (mut issuer, refused) = (issuer.clone(), refused.clone());
        flood.spawn(async move {
            loop {
                let request = acquire(&format!("busy/{number}"), "busy", TTL);
                let failure = issuer.acquire(request).await.err();
                if failure.is_some_and(|failure| failure.message().contains(refusal)) {
                    refused.send_replace(true);
                }
                allow_abort().await;
            }
        });
    }
    let waited = tokio::time::timeout(TIMEOUT, was_refused.wait_for(|refused| *refused)).await;
    assert!(waited.is_ok(), "no call was refused with: {refusal}");
    flood
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_client_that_overloads_the_leader_is_refused() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(3);
    for n in 0..3 {
        nodes.set(n, "max-in-flight", "16");
        nodes.set(n, "max-calls", "128");
        nodes.run(n).await.unwrap();
    }
    let (leader, follower) = (nodes.leader().await, nodes.follower().await);
    let mut quiet = nodes.issuer_from(leader, [127, 0, 0, 3]);
    for (n, refusal) in [
        (leader, "the client at 127.0.0.2 has more calls"),
        // The leader refuses them, unless a node is late: the follower then forwards few, and refuses the others itself.
        (follower, "has more calls in progress"),
    ] {
        let _flood = overload(&nodes.issuer_from(n, [127, 0, 0, 2]), refusal).await;
        for _ in 0..10 {
            let granted = expect_granted(&mut quiet, acquire("quiet", "a", TTL)).await;
            let items = vec![renew("quiet", "a", value(granted.token.as_ref()))];
            quiet.renew(v1::RenewRequest { items }).await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn callers_that_cancel_at_a_follower_do_not_affect_other_callers() {
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(3).await;
    let follower = nodes.follower().await;
    let mut patient = nodes.issuer(follower);
    for round in 0..short_or_full(4, 20) {
        let hasty = nodes.issuer(follower);
        let mut calls = tokio::task::JoinSet::new();
        for _ in 0..1_000 {
            let mut hasty = hasty.clone();
            calls.spawn(async move { hasty.inspect(inspect("r")).await });
        }
        // Some are answered, and the others are in progress when their caller disconnects.
        calls.join_next().await;
        let waits = patient.acquire(acquire(&format!("r{round}"), "a", TTL));
        let (answer, ()) = tokio::join!(waits, calls.shutdown());
        // A busy node may refuse a call, but it must not lose one.
        if let Err(status) = answer {
            assert_ne!(error_info(&status).1, "UNKNOWN_OUTCOME", "{status:?}");
        }
    }
}
