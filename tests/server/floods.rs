//! Floods of calls without effect take no capacity from new grants.

use fencepost_proto::v1::{self, withdraw_response::Outcome as Withdrawn};
use fencepost_testing::waiting::wait_until;

use crate::nodes::{Nodes, acquire, expect_granted, release, renew};

const TTL: u64 = 60_000;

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
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let mut flood = tokio::task::JoinSet::new();
    for caller in 0..200_u32 {
        let mut issuer = nodes.issuer(0);
        flood.spawn(async move {
            for number in 0_u64.. {
                let id = [&caller.to_be_bytes()[..], &number.to_be_bytes()].concat();
                // Most of them are refused. What matters is that they arrive.
                let _ = issuer.withdraw(withdraw("r", "nobody", id)).await;
            }
        });
    }
    let mut issuer = nodes.issuer(0);
    for number in 0..20 {
        expect_granted(&mut issuer, acquire(&format!("r{number}"), "a", TTL)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn releases_and_renewals_of_unknown_tokens_take_no_capacity_from_grants() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-in-flight", "16");
    nodes.set(0, "max-calls", "16");
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let mut flood = tokio::task::JoinSet::new();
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
            }
        });
    }
    let mut issuer = nodes.issuer(0);
    for number in 0..20 {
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
