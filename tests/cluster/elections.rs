//! The effect of elections on leases: live holders keep theirs, leases of dead holders end in time, and an old
//! leader ends nothing when it resumes.

use std::time::{Duration, Instant};

use fencepost::{Client, HeldLock, Options};
use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::{Cluster, client::NodeClient},
    proxy::{Direction, Proxy},
    rng::Rng,
    test_client::{LockRequest, TestClient},
    waiting::{TIMEOUT, eventually},
    workload::library_client::record_lease_check,
};
use futures_util::future::join_all;

use crate::{
    library_locks::{hold_lock, resource_name},
    verify::{SAFETY_CHECKS, verify_history},
};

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

/// etcd#2660: an election expired all keys, although their owners were alive. Here ten holders with a TTL of
/// 5 s renew through the client library, and the cluster has no leader for about three seconds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_holders_outlast_three_seconds_without_a_leader() {
    let ttl = Duration::from_secs(5);
    let mut cluster = Cluster::new(3).await;
    cluster.start_all();
    let leader = cluster.wait_until_ready().await;
    let recorder = Recorder::new();
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    let requested = Instant::now();
    let hold = async |number: u32| (number, hold_lock(&client, &recorder, number, ttl).await);
    let holders = join_all((1..=10).map(hold)).await;

    // The leader is dead and one follower is stopped, so the other follower cannot win an election.
    let followers: Vec<u64> = cluster
        .initial_members()
        .filter(|node| *node != leader)
        .collect();
    let (stopped, remaining) = (followers[0], followers[1]);
    cluster.process(stopped).pause();
    cluster.kill(leader);
    let start = Instant::now();
    // A rival tries to acquire the same resources all the time.
    let node = NodeClient::new(
        cluster.layout.client_address(remaining),
        Duration::from_millis(100),
    );
    let mut rival = TestClient::new(99, vec![node], recorder.clone(), Rng::new(99));
    let mut next_holder = holders.iter().cycle();
    while start.elapsed() < Duration::from_millis(2_400) {
        let holder = next_holder.next().expect("the iterator is endless");
        try_to_acquire(&mut rival, &recorder, holder, Duration::from_millis(50)).await;
    }
    cluster.process(stopped).resume();
    cluster.wait_for_leader().await;
    let (outage, lease_age) = (start.elapsed(), requested.elapsed());
    for holder in holders.iter().chain(&holders) {
        try_to_acquire(&mut rival, &recorder, holder, Duration::from_secs(1)).await;
    }
    let lost: Vec<_> = holders
        .iter()
        .filter_map(|(_, held)| held.check().err())
        .collect();
    println!("{outage:?} without a leader, lost: {lost:?}");
    // On a slow machine the outage may be longer, and leases may expire. The checks still verify that no
    // resource was granted while its holder relied on the lease.
    let in_time = lease_age < Duration::from_millis(3_500);
    assert!(lost.is_empty() || !in_time, "{outage:?}: {lost:?}");
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// Tries to acquire a held resource for another holder. The checks fail if it is granted while the lease is
/// valid.
async fn try_to_acquire(
    rival: &mut TestClient,
    recorder: &Recorder,
    (number, held): &(u32, HeldLock),
    timeout: Duration,
) {
    record_lease_check(recorder, *number, held);
    let mut request = rival.request(&resource_name(*number), "rival", Duration::from_secs(1));
    rival.acquire(&mut request, timeout).await;
}

/// etcd#9888, #9395: every election restarted all leases, so they never expired in a cluster with frequent
/// elections.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn elections_do_not_restart_leases() {
    let ttl = Duration::from_secs(5);
    let cluster = &mut Cluster::start_three().await;
    let recorder = Recorder::new();
    let mut dead = test_client(cluster, &recorder, 1);
    let mut first = dead.request(RESOURCE, "dead", ttl);
    acquire_lock(&mut dead, &mut first).await;
    let start = Instant::now();
    let mut waiter = test_client(cluster, &recorder, 2);
    let mut request = waiter.waiting_request(RESOURCE, "next", ttl, 4 * TIMEOUT);
    let next = tokio::spawn(async move { acquire_lock(&mut waiter, &mut request).await });

    // The leader changes more often than the TTL.
    let mut elections = 0;
    while !next.is_finished() {
        let leader = cluster.wait_for_leader().await;
        let to = leader % 3 + 1;
        if cluster.client(leader).transfer_leader(to).await.is_ok() {
            elections += 1;
        }
        // The interval between two transfers.
        tokio::time::sleep(Duration::from_millis(400)).await;
        // The lease may take twice the TTL on a slow machine.
        assert!(
            start.elapsed() < 2 * ttl,
            "the lease has not expired after {elections} elections"
        );
    }
    println!("{elections} elections, granted after {:?}", start.elapsed());
    assert!(elections >= 3, "only {elections} elections");
    next.await.unwrap();
    verify_history(cluster, &recorder, &SAFETY_CHECKS).await;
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

/// etcd#15247: a leader that was stuck did not notice that it had been deposed, and later revoked all leases.
/// Here the leader is stopped for longer than the TTL, while the holder renews at the next leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_resumes_late_ends_no_renewed_lease() {
    let ttl = Duration::from_secs(4);
    let mut cluster = Cluster::start_three().await;
    let recorder = Recorder::new();
    let mut holder = test_client(&cluster, &recorder, 1);
    let mut held = Vec::new();
    for number in 0..3 {
        let mut request = holder.request(&format!("{RESOURCE}-{number}"), "A", ttl);
        let token = acquire_lock(&mut holder, &mut request).await;
        held.push((request, token));
    }
    let old = cluster.wait_until_ready().await;
    cluster.process(old).pause();
    let stopped = Instant::now();
    // Until all deadlines that the old leader knows have passed.
    while stopped.elapsed() < ttl + Duration::from_secs(1) {
        renew_all(&mut holder, &held).await;
    }
    cluster.process(old).resume();
    let resumed = Instant::now();
    while resumed.elapsed() < Duration::from_millis(2_500) {
        renew_all(&mut holder, &held).await;
    }
    for (request, token) in &held {
        assert_eq!(
            holder.release(request, *token, TIMEOUT).await,
            Outcome::Released,
            "token {token} was lost"
        );
    }
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

async fn renew_all(holder: &mut TestClient, held: &[(LockRequest, u64)]) {
    for (request, token) in held {
        // The oldest lease must not wait for another round.
        eventually("a node answers the renewal", TIMEOUT, async || {
            let outcome = holder.renew(request, *token).await;
            matches!(outcome, Outcome::Renewed | Outcome::Refused(_)).then_some(())
        })
        .await;
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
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
