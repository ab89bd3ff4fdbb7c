//! Leases of dead holders end in time, however often the leader crashes. A pause of all nodes causes no election.

use std::time::{Duration, Instant};

use fencepost_testing::{
    history::recorder::Recorder,
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};

use crate::{
    fixture::{SAFETY_CHECKS, test_client, verify_history},
    queue::acquire_lock,
};

const RESOURCE: &str = "ledger";

/// etcd#17132: a leader restarted all leases after a crash, and so did the next leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn leader_crashes_do_not_restart_leases() {
    let ttl = Duration::from_secs(12);
    let mut cluster = Cluster::start_three().await;
    let recorder = Recorder::new();
    let mut dead = test_client(&cluster, &recorder, 1, Duration::from_millis(500));
    let mut request = dead.request(RESOURCE, "dead", ttl);
    acquire_lock(&mut dead, &mut request).await;
    let start = Instant::now();
    let mut crashes = 0;
    while start.elapsed() < ttl {
        let leader = cluster.wait_until_ready().await;
        cluster.kill(leader);
        cluster.start(leader);
        crashes += 1;
    }
    cluster.wait_until_ready().await;
    let recovered = start.elapsed();
    eventually("the lease has ended", TIMEOUT, async || {
        let leader = cluster.agreed_leader().await?;
        let response = cluster.client(leader).inspect(RESOURCE).await.ok()?;
        response.grant.is_none().then_some(())
    })
    .await;
    let ended = start.elapsed();
    println!("{crashes} crashes, recovered after {recovered:?}, lease ended after {ended:?}");
    assert!(crashes >= 4, "only {crashes} crashes");
    // The current leader may have missed one progress note, and may have been elected only just now.
    let delay = ended - recovered;
    assert!(
        delay < Duration::from_secs(3),
        "the lease ended {delay:?} late after {crashes} crashes"
    );
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// The pause is longer than the longest wait of a follower, which is twice `election_max`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_of_all_nodes_causes_no_election() {
    let mut cluster = Cluster::start_patient().await;
    let leader = cluster.wait_for_leader().await;
    let term = cluster.status(leader).await.unwrap().term;
    (1..=3).for_each(|node| cluster.process(node).pause_and_wait());
    tokio::time::sleep(Duration::from_millis(3_200)).await;
    (1..=3).for_each(|node| cluster.process(node).resume());
    for node in 1..=3 {
        let token = cluster.client(node).try_grant(RESOURCE, 1_000).await;
        assert!(token.is_some(), "node {node}");
        assert_eq!(cluster.status(node).await.unwrap().term, term);
    }
}
