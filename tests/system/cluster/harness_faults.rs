//! Tests of the harness. If its faults had no effect, the tests that use them would pass and prove nothing.

use std::{
    panic::AssertUnwindSafe,
    process::Command,
    time::{Duration, Instant},
};

use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::Cluster,
    process::Process,
    rng::Rng,
    test_client::TestClient,
    waiting::{TIMEOUT, block_until, eventually},
};
use futures_util::FutureExt;

const DELAY: Duration = Duration::from_millis(100);

/// Returns how long a grant takes.
async fn grant(client: &mut TestClient) -> Duration {
    let started_at = Instant::now();
    let mut request = client.request("door", "holder", TIMEOUT);
    let outcome = client.acquire(&mut request, TIMEOUT).await;
    assert!(matches!(outcome, Outcome::Granted(_)), "{outcome:?}");
    started_at.elapsed()
}

async fn assert_no_grant_until(client: &mut TestClient, heal: impl FnOnce()) {
    let mut granted = Box::pin(grant(client));
    assert!(tokio::time::timeout(DELAY, &mut granted).await.is_err());
    heal();
    granted.await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relays_and_sync_delays_slow_down_grants_and_hide_no_dead_leader() {
    let mut cluster = Cluster::new(3).await;
    cluster.attach_relays();
    cluster.attach_sync_delays();
    cluster.set_flag("election-min", "1s");
    cluster.set_flag("election-max", "2s");
    let leader = cluster.start_and_wait().await;
    let nodes = vec![cluster.client(leader)];
    let mut client = TestClient::new(1, nodes, Recorder::new(), Rng::new(1));
    grant(&mut client).await;

    let relays = cluster.relays();
    (1..=3).for_each(|node| relays.hold(node, leader));
    assert_no_grant_until(&mut client, || relays.release_all()).await;
    relays.set_delay(DELAY / 2);
    assert!(grant(&mut client).await >= DELAY);
    relays.set_delay(Duration::ZERO);

    let delay_syncs = |delay| (1..=3).for_each(|node| cluster.delay_syncs(node, delay));
    delay_syncs(DELAY);
    assert!(grant(&mut client).await >= DELAY);
    (1..=3).for_each(|node| cluster.hang_syncs(node));
    assert_no_grant_until(&mut client, || delay_syncs(Duration::ZERO)).await;

    cluster.kill(leader);
    eventually("a follower's connection is refused", TIMEOUT, async || {
        let mut logs = (1..=3).map(|node| cluster.read_log(node));
        logs.find(|log| log.contains("the leader's process has exited"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wait_for_a_leader_names_a_node_that_has_exited() {
    let mut cluster = Cluster::new(3).await;
    cluster.set_flag("heartbeat", "never");
    cluster.start(2);
    let waited = AssertUnwindSafe(cluster.wait_until_ready()).catch_unwind();
    let message = waited.await.unwrap_err().downcast::<String>().unwrap();
    let expected = "no agreed leader: node 2 exited with code 10 (fencepost: ";
    assert!(message.starts_with(expected), "{message}");
}

#[test]
fn the_exit_of_a_process_can_be_seen_before_and_after_it_is_taken() {
    for (script, code) in [("exit 11", 11), ("kill -9 $$", 137)] {
        let mut process = Process::spawn(Command::new("sh").args(["-c", script]));
        block_until("the process exits", || process.peek_exit().is_some());
        assert_eq!(process.peek_exit(), Some(code));
        assert!(process.try_exit().is_some());
        assert_eq!(process.peek_exit(), Some(code));
    }
}
