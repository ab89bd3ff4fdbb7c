//! Leaders are killed under load. Progress, not time, decides when. `tests/system` has more faults, and deadlines.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_testing::{
    history::recorder::Recorder,
    nodes::Cluster,
    workload::{
        client::{self, RunState},
        guards, tickets,
    },
};
use tokio::task::JoinSet;

use crate::fixture::{SAFETY_CHECKS, test_client, verify_history, wait_for_grants};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_the_leader_under_load_keeps_tokens_and_leases_safe() {
    let mut cluster = Cluster::patient().await;
    cluster.set_flag("snapshot-entries", "100");
    cluster.start_all();
    let (recorder, state) = (Recorder::new(), RunState::default());
    let caller = |id| test_client(&cluster, &recorder, id, Duration::from_secs(4));
    let mut load: JoinSet<()> = (1..=8)
        .map(|id| client::run(caller(id), state.clone()))
        .collect();
    load.spawn(guards::run(caller(9), 1, state.clone()));
    load.spawn(tickets::run(caller(10), state.clone()));
    for _ in 0..4 {
        wait_for_grants(&state, 25).await;
        let leader = cluster.wait_until_ready().await;
        cluster.kill(leader);
        wait_for_grants(&state, 25).await;
        cluster.start(leader);
    }
    state.stop.store(true, Ordering::Relaxed);
    load.join_all().await;
    assert_eq!(*state.contradictions.lock().unwrap(), [""; 0]);
    let checks = [&SAFETY_CHECKS[..], &["FENCED-REGISTER"]].concat();
    verify_history(&mut cluster, &recorder, &checks).await;
}
