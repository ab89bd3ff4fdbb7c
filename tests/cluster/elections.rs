//! Crashes of the leader: a lease keeps its age, and a retry gets its grant. `tests/simulation/cases` has
//! the other effects of elections on leases.

use std::time::{Duration, Instant};

use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::{Cluster, client::NodeClient},
    proxy::{Direction, Proxy},
    waiting::{TIMEOUT, eventually},
};

use crate::fixture::{SAFETY_CHECKS, test_client, verify_history};

const RESOURCE: &str = "ledger";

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
    let mut cluster = Cluster::start_patient().await;
    let recorder = Recorder::new();
    let leader = cluster.wait_until_ready().await;
    let proxy = Proxy::start(cluster.layout.client_address(leader));
    let through = NodeClient::new(proxy.address(), 2 * TIMEOUT);
    through.inspect(RESOURCE).await.unwrap();
    // From now on the leader receives requests, but its responses are held back.
    proxy.hold(Direction::Responses);
    let mut holder = test_client(&cluster, &recorder, 1, Duration::from_secs(5));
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
