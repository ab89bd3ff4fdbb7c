//! Leader election of an application with the client library, on a cluster of real processes.

use std::time::Duration;

use fencepost::{Client, HeldLock, Holders, Options};
use fencepost_core::grant::Ttl;
use fencepost_core::guard::memory::MemoryGuard;
use fencepost_core::guard::{GuardError, Refusal, Rules};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_testing::{nodes::Cluster, running::PATIENCE, waiting::eventually};
use tokio::time::timeout;

fn client(cluster: &Cluster) -> Client {
    let endpoints = cluster.endpoints();
    Client::connect(endpoints.split(','), Options::default()).unwrap()
}

fn leadership() -> ResourceName {
    "office".parse().unwrap()
}

async fn elected(client: Client, name: &'static str) -> HeldLock {
    let me: Holder = name.parse().unwrap();
    let ttl = Ttl::try_from(Duration::from_secs(5)).unwrap();
    let hold = client.hold(&leadership()).take_over(&me);
    let campaign = hold.ttl(ttl).until_held();
    timeout(PATIENCE, campaign)
        .await
        .expect("the candidate is elected")
        .unwrap()
}

/// Waits until the watch reports `wanted` as the leader. Others may lead in between.
async fn wait_for_leader(leaders: &mut Holders, wanted: Option<&str>) {
    let wait = async {
        loop {
            let leader = leaders.next().await.unwrap();
            if leader.as_ref().map(|leader| leader.holder.as_str()) == wanted {
                return leader;
            }
        }
    };
    timeout(PATIENCE, wait)
        .await
        .expect("the watch reports the leader");
}

#[tokio::test]
async fn leadership_passes_to_the_next_candidate_and_late_writes_are_refused() {
    let mut cluster = Cluster::start_three().await;
    let mut leaders = client(&cluster).holders(&leadership());
    wait_for_leader(&mut leaders, None).await;

    let first = elected(client(&cluster), "first").await;
    wait_for_leader(&mut leaders, Some("first")).await;
    let guard = MemoryGuard::new(Rules::issued_by(first.sequencer().issuer.clone()));
    assert!(matches!(guard.admit_now(first.sequencer()), Ok(())));

    // Two candidates wait in the queue. The leadership and the watch survive the loss of the cluster's own
    // leader.
    let second = tokio::spawn(elected(client(&cluster), "second"));
    wait_for_queue(&cluster, 1).await;
    let third = tokio::spawn(elected(client(&cluster), "third"));
    wait_for_queue(&cluster, 2).await;
    cluster.kill(cluster.wait_until_ready().await);

    let late = first.sequencer().clone();
    timeout(PATIENCE, first.release()).await.unwrap().unwrap();
    let second = second.await.unwrap();
    wait_for_leader(&mut leaders, Some("second")).await;
    assert!(second.token().value() > late.token);
    assert!(matches!(guard.admit_now(second.sequencer()), Ok(())));
    // A write that was in progress when its leader resigned.
    assert!(matches!(
        guard.admit_now(&late),
        Err(GuardError::Refused(Refusal::Stale { .. }))
    ));

    drop(second);
    let third = third.await.unwrap();
    wait_for_leader(&mut leaders, Some("third")).await;
    drop(third);
    wait_for_leader(&mut leaders, None).await;
}

async fn wait_for_queue(cluster: &Cluster, wanted: u32) {
    let client = client(cluster);
    eventually("the candidates join the queue", PATIENCE, async || {
        let queue = client.inspect(&leadership()).await.unwrap().queue;
        (queue >= wanted).then_some(())
    })
    .await;
}
