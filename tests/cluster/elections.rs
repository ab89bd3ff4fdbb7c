//! Crashes of the leader: leases of dead holders end in time, and a retry gets its grant. `tests/simulation/cases` has
//! the other effects of elections on leases.

use std::time::{Duration, Instant};

use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::{Cluster, client::NodeClient},
    proxy::{Direction, Proxy},
    rng::Rng,
    test_client::{LockRequest, TestClient},
    waiting::{TIMEOUT, eventually},
};

use crate::verify::{SAFETY_CHECKS, verify_history};

const RESOURCE: &str = "ledger";

/// A cluster in which a busy machine causes no election.
pub(crate) async fn patient_cluster() -> Cluster {
    let mut cluster = Cluster::new(3).await;
    cluster.set_flag("election-min", "1s");
    cluster.set_flag("election-max", "1500ms");
    cluster
}

/// Starts a [`patient_cluster`] and waits until it is ready.
pub(crate) async fn start_patient_cluster() -> Cluster {
    let mut cluster = patient_cluster().await;
    cluster.start_all();
    cluster.wait_until_ready().await;
    cluster
}

fn test_client(cluster: &Cluster, recorder: &Recorder, id: u32) -> TestClient {
    let connect = |node| {
        NodeClient::new(
            cluster.layout.client_address(node),
            Duration::from_millis(500),
        )
    };
    let nodes = cluster.initial_members().map(connect).collect();
    TestClient::new(id, nodes, recorder.clone(), Rng::new(id.into()))
}

async fn acquire_lock(client: &mut TestClient, request: &mut LockRequest) -> u64 {
    match client.acquire(request, 2 * TIMEOUT).await {
        Outcome::Granted(granted) => granted.token,
        other => panic!("client {} was not granted: {other:?}", client.id),
    }
}

/// etcd#17132: a leader restarted all leases after a crash, and so did the next leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leader_crashes_do_not_restart_leases() {
    let ttl = Duration::from_secs(12);
    let mut cluster = Cluster::start_three().await;
    let recorder = Recorder::new();
    let mut dead = test_client(&cluster, &recorder, 1);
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

/// With a single node, only `COMMIT-TIMES` knows the age of a lease. One grant is in the log, and later in a snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restart_of_the_only_node_does_not_restart_leases() {
    let mut cluster = Cluster::new(1).await;
    cluster.set_flag("snapshot-entries", "100");
    cluster.start_all();
    cluster.wait_for_grant(1, RESOURCE).await;
    let age_ms = async |cluster: &Cluster| {
        let inspect = async || cluster.client(1).inspect(RESOURCE).await.ok()?.grant;
        let grant = eventually("the node shows the grant", TIMEOUT, inspect).await;
        grant.ttl_ms.saturating_sub(grant.remaining_ms)
    };
    for has_snapshot in [false, true] {
        eventually("the grant is in the snapshot or not", TIMEOUT, async || {
            cluster.wait_for_grant(1, "other").await;
            ((cluster.status(1).await?.snapshot_index > 0) == has_snapshot).then_some(())
        })
        .await;
        eventually("the lease has aged", TIMEOUT, async || {
            (age_ms(&cluster).await > 3_000).then_some(())
        })
        .await;
        cluster.kill(1);
        let killed_at = Instant::now();
        cluster.start(1);
        let age = Duration::from_millis(age_ms(&cluster).await);
        assert!(
            age > killed_at.elapsed(),
            "the lease is only {age:?} old; from a snapshot: {has_snapshot}"
        );
    }
}

/// CurvineIO/curvine#676: the leader dies after the commit and before the response. A retry at the next leader
/// must return the same grant.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_returns_the_grant_of_a_leader_that_died_before_its_response() {
    let mut cluster = start_patient_cluster().await;
    let recorder = Recorder::new();
    let leader = cluster.wait_until_ready().await;
    let proxy = Proxy::start(cluster.layout.client_address(leader));
    let through = NodeClient::new(proxy.address(), 2 * TIMEOUT);
    through.inspect(RESOURCE).await.unwrap();
    // From now on the leader receives requests, but its responses are held back.
    proxy.hold(Direction::Responses);
    let mut holder = test_client(&cluster, &recorder, 1);
    let mut request = holder.request(RESOURCE, "A", 4 * TIMEOUT);
    let lost = holder.spawn_send(&mut request, through);
    let token = eventually("the grant is committed", TIMEOUT, async || {
        let response = cluster.client(leader).inspect(RESOURCE).await.ok()?;
        Some(response.grant?.token?.value)
    })
    .await;
    cluster.kill(leader);
    proxy.disconnect();
    assert!(
        lost.await.unwrap().is_err(),
        "the first attempt got no response"
    );
    match holder.acquire(&mut request, TIMEOUT).await {
        Outcome::Granted(granted) => {
            assert_eq!(granted.token, token);
            assert!(
                granted.start_unknown,
                "the client does not know the start of the lease"
            );
        }
        other => panic!("the retry did not return the grant: {other:?}"),
    }
    assert_eq!(
        holder.release(&request, token, TIMEOUT).await,
        Outcome::Released
    );
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}
