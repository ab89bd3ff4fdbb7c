//! Planned restarts: SIGTERM transfers the leadership, and a rolling restart under load fails no call.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_testing::{
    history::{Invocation, Outcome, recorder::Recorder},
    nodes::{Cluster, pages},
    waiting::{TIMEOUT, eventually},
    workload::client::{self, RunState},
};

use crate::fixture::{test_client, wait_for_grants};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sigterm_transfers_the_leadership_and_exits_with_0() {
    let mut cluster = Cluster::start_patient().await;
    let leader = cluster.wait_until_ready().await;
    let term = cluster.status(leader).await.unwrap().term;
    assert_eq!(cluster.terminate(leader).await, 0);
    let next = cluster.wait_until_ready().await;
    assert_ne!(next, leader);
    let after = cluster.status(next).await.unwrap().term;
    assert_eq!(after, term + 1, "a transfer is one election");

    // The node rejoins by itself.
    cluster.start(leader);
    cluster.wait_until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn a_rolling_restart_under_load_fails_no_call() {
    let mut cluster = Cluster::start_three().await;
    let (recorder, state) = (Recorder::new(), RunState::default());
    let clients: Vec<_> = (1..=8)
        .map(|id| {
            let client = test_client(&cluster, &recorder, id, Duration::from_secs(2));
            tokio::spawn(client::run(client, state.clone()))
        })
        .collect();

    // At least one of them is the leader at that time.
    for node in [3, 2, 1] {
        wait_for_grants(&state, 50).await;
        assert_eq!(
            cluster.terminate(node).await,
            0,
            "{}",
            cluster.read_log(node)
        );
        cluster.start(node);
        eventually("the node is ready", TIMEOUT, async || {
            let page = pages::get(cluster.layout.http_address(node), "/readyz").await;
            page.is_ok_and(|(code, _)| code == 200).then_some(())
        })
        .await;
        cluster.wait_until_ready().await;
    }
    wait_for_grants(&state, 50).await;
    state.stop.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.unwrap();
    }

    let acquires = recorder.history();
    let acquires = acquires
        .iter()
        // Some clients give up while they wait. Their operations did not fail.
        .filter(|op| {
            matches!(op.invocation, Invocation::Acquire { .. }) && op.completed_at.is_some()
        });
    let (completed, failed): (Vec<_>, Vec<_>) = acquires.partition(|op| {
        let outcome = &op.outcome;
        matches!(
            outcome,
            Outcome::Granted(_) | Outcome::HeldByOther(_) | Outcome::LeftQueue(_)
        )
    });
    println!(
        "{} acquires completed, {} failed, during three restarts",
        completed.len(),
        failed.len()
    );
    assert!(
        failed.is_empty(),
        "acquires failed within their time limit of 4 s: {failed:?}"
    );
}
