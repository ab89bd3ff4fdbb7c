//! Waiting in the queue of a cluster of real processes, while nodes fail and clients give up.

use std::time::Duration;

use fencepost::{AcquireOutcome, AcquiredGrant, Client, Inspection, Options};
use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_testing::{nodes::Cluster, running::PATIENCE, waiting::eventually};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::task::{JoinHandle, JoinSet};

use crate::stable_cluster;

fn client(cluster: &Cluster) -> Client {
    let endpoints = cluster.endpoints();
    Client::connect(endpoints.split(','), Options::default().timeout(PATIENCE)).unwrap()
}

fn jobs() -> ResourceName {
    "jobs".parse().unwrap()
}

/// One hour, so that no lease expires during a test.
fn ttl() -> Ttl {
    Ttl::from_ms(3_600_000).unwrap()
}

/// Waits in the queue for "jobs", with separate connections.
fn wait(cluster: &Cluster, holder: &str) -> JoinHandle<AcquiredGrant> {
    let (client, holder) = (client(cluster), holder.parse().unwrap());
    tokio::spawn(async move {
        let mut ask = client.acquire_request(jobs(), holder, ttl()).wait(PATIENCE);
        match client.acquire_with(&mut ask).await.unwrap() {
            AcquireOutcome::Granted(acquired) => {
                client.renew(&[acquired.renewal()]).await.unwrap();
                acquired
            }
            other => panic!("expected a grant, got {other:?}"),
        }
    })
}

/// Waits until the state of "jobs" and the position of `holder` are as wanted.
async fn wait_for_state(client: &Client, holder: &str, wanted: impl Fn(&Inspection) -> bool) {
    let holder: Holder = holder.parse().unwrap();
    eventually("the queue has the wanted state", PATIENCE, async || {
        wanted(&client.position(&jobs(), &holder).await.unwrap()).then_some(())
    })
    .await;
}

/// Two clients wait in the queue. `disable_node` then disables the leader, which is the node where they wait.
async fn positions_survive(disable_node: fn(&mut Cluster, u64)) {
    let mut cluster = Cluster::start_three().await;
    let client = client(&cluster);
    let me: Holder = "me".parse().unwrap();
    let AcquireOutcome::Granted(mine) = client.acquire(&jobs(), &me, ttl()).await.unwrap() else {
        panic!("the resource was free")
    };
    let first = wait(&cluster, "first");
    wait_for_state(&client, "first", |found| found.position == Some(1)).await;
    let second = wait(&cluster, "second");
    wait_for_state(&client, "second", |found| found.position == Some(2)).await;

    let leader = cluster.wait_until_ready().await;
    disable_node(&mut cluster, leader);
    wait_for_state(&client, "second", |found| found.position == Some(2)).await;
    assert!(!first.is_finished() && !second.is_finished());
    let token = mine.token.value();
    client.release(&jobs(), &me, token).await.unwrap();
    let first = first.await.unwrap();
    assert!(first.after_wait && first.token > mine.token);
    assert!(!second.is_finished());
    let (holder, token) = (&first.holder, first.token.value());
    client.release(&jobs(), holder, token).await.unwrap();
    assert!(second.await.unwrap().token > first.token);
}

#[tokio::test]
async fn positions_survive_a_killed_leader() {
    positions_survive(Cluster::kill).await;
}

#[tokio::test]
async fn positions_survive_a_paused_leader() {
    // The connections stay open, but the node no longer responds.
    positions_survive(|cluster, leader| cluster.process(leader).pause()).await;
}

#[tokio::test]
async fn dropped_acquires_leave_nothing_in_the_cluster() {
    // As in redisson#7272. If a grant remained until its TTL ends, this test would take an hour.
    let cluster = stable_cluster().await;
    let client = client(&cluster);
    let mut rng = StdRng::seed_from_u64(7_272);
    let mut calls = JoinSet::new();
    for number in 0..2_000 {
        let client = client.clone();
        let patience = Duration::from_micros(rng.random_range(0..60_000));
        calls.spawn(async move {
            let resource = format!("jobs/{}", number % 20).parse().unwrap();
            let holder = format!("holder-{number}").parse().unwrap();
            let wait = PATIENCE * (number % 2);
            let mut ask = client.acquire_request(resource, holder, ttl()).wait(wait);
            let call = tokio::time::timeout(patience, client.acquire_with(&mut ask));
            let Ok(outcome) = call.await else {
                return;
            };
            if let AcquireOutcome::Granted(acquired) = outcome.unwrap() {
                let (resource, holder) = (&acquired.resource, &acquired.holder);
                let token = acquired.token.value();
                client.release(resource, holder, token).await.unwrap();
            }
        });
        if calls.len() > 200 {
            calls.join_next().await.unwrap().unwrap();
        }
    }
    while let Some(call) = calls.join_next().await {
        call.unwrap();
    }
    let settled = tokio::time::timeout(PATIENCE, client.finish()).await;
    settled.expect("the background calls finish");
    for number in 0..20 {
        let resource = format!("jobs/{number}").parse().unwrap();
        let found = client.inspect(&resource).await.unwrap();
        assert_eq!((&found.grant, found.queue), (&None, 0), "{resource}");
    }
}
