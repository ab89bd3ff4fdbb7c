//! Leases expire on time: never before the holder's own deadline, and not long after it.

use std::time::{Duration, Instant};

use fencepost_proto::v1::{self, acquire_response::Outcome as Acquired};
use fencepost_testing::waiting::{TIMEOUT, eventually};

use crate::nodes::{Nodes, acquire, expect_granted, value};

/// Retries until the resource is granted to `holder`.
async fn acquire_when_free(nodes: &Nodes, n: usize, resource: &str, holder: &str) -> v1::Granted {
    eventually("the successor is granted", TIMEOUT, async || {
        let mut issuer = nodes.issuer(n);
        let response = issuer
            .acquire(acquire(resource, holder, 60_000))
            .await
            .ok()?;
        match response.into_inner().outcome? {
            Acquired::Granted(granted) => Some(granted),
            _ => None,
        }
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_not_renewed_ends_and_not_early() {
    let nodes = Nodes::start(1).await;
    let mut issuer = nodes.issuer(0);
    let ttl = Duration::from_millis(300);
    let began = Instant::now();
    let first = expect_granted(&mut issuer, acquire("r", "a", 300)).await;
    let next = acquire_when_free(&nodes, 0, "r", "b").await;
    assert!(began.elapsed() >= ttl, "{:?}", began.elapsed());
    assert!(value(next.token.as_ref()) > value(first.token.as_ref()));
    let counted = "fencepost_expiries_total{outcome=\"expired\"} 1";
    crate::metrics::wait_for_metric(&nodes, 0, counted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_leader_ends_the_leases_that_the_old_one_granted() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let other = nodes.follower().await;
    let mut issuer = nodes.issuer(leader);
    let began = Instant::now();
    expect_granted(&mut issuer, acquire("r", "a", 1_500)).await;
    nodes.crash(leader).await;
    acquire_when_free(&nodes, other, "r", "b").await;
    assert!(began.elapsed() >= Duration::from_millis(1_500));
}

#[tokio::test(flavor = "multi_thread")]
async fn thousands_of_leases_that_end_together_all_end() {
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(1).await;
    let issuer = nodes.issuer(0);
    let asking = (0..2_000).map(|n| {
        let mut issuer = issuer.clone();
        tokio::spawn(async move {
            expect_granted(&mut issuer, acquire(&format!("r{n}"), "a", 3_000)).await
        })
    });
    for asked in asking.collect::<Vec<_>>() {
        asked.await.unwrap();
    }
    eventually("all leases ended", TIMEOUT, async || {
        let mut cluster = nodes.cluster(0);
        let status = cluster
            .status(v1::StatusRequest {})
            .await
            .unwrap()
            .into_inner();
        (status.live_leases == 0).then_some(())
    })
    .await;
}
