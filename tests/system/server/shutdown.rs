//! An orderly shutdown: leadership moves first, calls in progress finish, and the data directory is
//! released.

use std::{
    net::TcpStream,
    time::{Duration, Instant},
};

use fencepost_testing::waiting::{TIMEOUT, eventually};

use crate::nodes::{Nodes, acquire, expect_granted, silent_http2_connection, value};

const TTL: u64 = 60_000;

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_leader_transfers_leadership_and_continues_after_a_restart() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let mut tokens = vec![];
    let first = expect_granted(&mut nodes.issuer(leader), acquire("r", "a", TTL)).await;
    tokens.push(value(first.token.as_ref()));
    let term = nodes.node(leader).raft().status().leadership.term;
    nodes.stop(leader).await;
    let next = nodes.leader().await;
    assert_ne!(next, leader);
    let after = nodes.node(next).raft().status().leadership.term;
    assert_eq!(after, term + 1, "one election, by hand-over");
    let second = expect_granted(&mut nodes.issuer(next), acquire("s", "a", TTL)).await;
    tokens.push(value(second.token.as_ref()));

    nodes.run(leader).await.unwrap();
    nodes.leader().await;
    let third = expect_granted(&mut nodes.issuer(leader), acquire("t", "a", TTL)).await;
    tokens.push(value(third.token.as_ref()));
    assert!(tokens.is_sorted_by(|a, b| a < b), "{tokens:?}");
    eventually(
        "the restarted node has all three grants",
        TIMEOUT,
        async || {
            let status = nodes
                .cluster(leader)
                .status(fencepost_proto::v1::StatusRequest {})
                .await;
            (status.unwrap().into_inner().live_leases == 3).then_some(())
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leases_survive_a_restart_of_all_nodes() {
    let mut nodes = Nodes::start(3).await;
    let first = expect_granted(&mut nodes.issuer(0), acquire("r", "a", TTL)).await;
    for n in 0..3 {
        nodes.stop(n).await;
    }
    nodes.run_all().await;
    let held = nodes
        .issuer(0)
        .acquire(acquire("r", "b", TTL))
        .await
        .unwrap()
        .into_inner();
    let Some(fencepost_proto::v1::acquire_response::Outcome::Held(held)) = held.outcome else {
        panic!("{held:?}");
    };
    assert_eq!(held.token, first.token);
    let next = expect_granted(&mut nodes.issuer(0), acquire("s", "b", TTL)).await;
    assert!(value(next.token.as_ref()) > value(first.token.as_ref()));
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restarts_under_load_fail_only_a_few_calls() {
    let mut nodes = Nodes::start(3).await;
    let observer = nodes.follower().await;
    let mut failed = 0;
    for round in 0..2 {
        let leader = nodes.leader().await;
        if leader == observer {
            continue;
        }
        let mut issuer = nodes.issuer(observer);
        let load = tokio::spawn(async move {
            let mut failed = 0;
            for n in 0..200 {
                let name = format!("r{round}-{n}");
                if issuer.acquire(acquire(&name, "a", TTL)).await.is_err() {
                    failed += 1;
                }
            }
            failed
        });
        nodes.stop(leader).await;
        failed += load.await.unwrap();
        nodes.run(leader).await.unwrap();
        nodes.leader().await;
    }
    // Calls in progress at the old leader may have an unknown outcome, but only a few of them.
    assert!(failed <= 4, "{failed} of 400 calls failed");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn silent_connections_do_not_delay_a_stop() {
    let mut nodes = Nodes::start(1).await;
    let addresses = nodes.node(0).addresses();
    let ports = [addresses.client, addresses.peer, addresses.http];
    let _silent = ports.map(|port| TcpStream::connect(port).unwrap());
    let _begun = [addresses.client, addresses.peer].map(silent_http2_connection);
    let began = Instant::now();
    nodes.stop(0).await;
    let took = began.elapsed();
    assert!(took < Duration::from_secs(4), "the stop took {took:?}");
    nodes.run(0).await.unwrap();
}
