//! Measures the time from the end of the leader to the next grant, in ten trials with `kill -9` and ten with
//! SIGSTOP, with default timing.
//!
//! Clients call both surviving nodes repeatedly, each time for another resource and with a deadline of 100
//! ms. The time runs from just before the signal to the first grant that was requested after it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use fencepost_testing::nodes::{Cluster, client::NodeClient};
use tokio::task::JoinSet;

const TRIALS: usize = 10;

/// The deadline of a call. A node that still trusts the old leader holds a call until its deadline.
const CALL_TIMEOUT: Duration = Duration::from_millis(100);

/// The way in which the leader fails.
#[derive(Clone, Copy)]
enum Failure {
    Killed,
    Stopped,
}

pub(crate) async fn measure() {
    println!("failover: from the leader's end to the next grant, {TRIALS} trials each, ms");
    for (name, failure) in [("kill -9", Failure::Killed), ("SIGSTOP", Failure::Stopped)] {
        let mut cluster = Cluster::on_disk(3).await;
        cluster.start_all();
        cluster.wait_until_ready().await;
        let mut times = Vec::new();
        for _ in 0..TRIALS {
            times.push(trial(&mut cluster, failure).await.as_millis());
        }
        times.sort_unstable();
        let median = (times[TRIALS / 2 - 1] + times[TRIALS / 2]) / 2;
        println!("  {name:8} median {median:5}   of {times:?}");
    }
}

async fn trial(cluster: &mut Cluster, failure: Failure) -> Duration {
    let leader = cluster.wait_until_ready().await;
    let survivors: Vec<_> = cluster
        .initial_members()
        .filter(|node| *node != leader)
        .collect();
    let start = Instant::now();
    match failure {
        Failure::Killed => cluster.kill(leader),
        Failure::Stopped => cluster.process(leader).pause(),
    }
    let call_count = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    for node in survivors {
        let calls = NodeClient::new(cluster.layout.client_address(node), CALL_TIMEOUT);
        clients.spawn(first_grant(calls, node, start, Arc::clone(&call_count)));
    }
    let took = clients.join_next().await.unwrap().unwrap();
    clients.shutdown().await;
    match failure {
        Failure::Killed => cluster.start(leader),
        Failure::Stopped => cluster.process(leader).resume(),
    }
    cluster.wait_until_ready().await;
    cluster.wait_until_caught_up().await;
    took
}

async fn first_grant(
    calls: NodeClient,
    node: u64,
    start: Instant,
    call_count: Arc<AtomicU64>,
) -> Duration {
    loop {
        let count = call_count.fetch_add(1, Ordering::Relaxed);
        let resource = format!("failover/{node}/{count}");
        if calls.try_grant(&resource, 1_000).await.is_some() {
            return start.elapsed();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
