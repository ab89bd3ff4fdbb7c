//! Measures a load: each client acquires and releases its lock again and again.

use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use crate::common::machine::cpu_time;
use crate::results::{Sample, millis};
use crate::server::Server;
use crate::systems::{Clients, LockClient};

/// The duration of a measurement, and of the warm-up before it.
#[derive(Clone, Copy)]
pub struct Timing {
    pub warm_up: Duration,
    pub duration: Duration,
}

/// Runs `clients` until the time is over. Fails if a client fails.
pub async fn measure(clients: Clients, servers: &[Server], timing: Timing) -> Result<Sample> {
    let begin = Instant::now() + timing.warm_up;
    let end = begin + timing.duration;
    let mut tasks = JoinSet::new();
    for client in clients {
        tasks.spawn(run(client, begin, end));
    }
    sleep_until(begin.into()).await;
    let before = cpu_times(servers);
    sleep_until(end.into()).await;
    let after = cpu_times(servers);
    let (mut latencies, mut releases) = (Vec::new(), 0);
    while let Some(done) = tasks.join_next().await {
        let done = done??;
        latencies.extend(done.acquires);
        releases += done.releases;
    }
    latencies.sort_unstable();
    // Many clients move in waves, and whole pairs would count these in steps that are twice as large.
    let pairs = (latencies.len() + releases) as f64 / 2.0;
    let percentile = |share: f64| {
        let index = (share * latencies.len() as f64) as usize;
        latencies
            .get(index)
            .map_or(f64::NAN, |latency| millis(*latency))
    };
    Ok(Sample {
        pairs_per_second: pairs / timing.duration.as_secs_f64(),
        acquire_p50_ms: percentile(0.5),
        acquire_p99_ms: percentile(0.99),
        server_cpu_us_per_pair: millis(after.0 - before.0) * 1e3 / pairs,
        client_cpu_us_per_pair: millis(after.1 - before.1) * 1e3 / pairs,
    })
}

/// The calls of one client that ended during the measurement.
#[derive(Default)]
struct Calls {
    /// Their latencies.
    acquires: Vec<Duration>,
    releases: usize,
}

async fn run(mut client: Box<dyn LockClient>, begin: Instant, end: Instant) -> Result<Calls> {
    let mut calls = Calls::default();
    let counts = || (begin..end).contains(&Instant::now());
    loop {
        let start = Instant::now();
        if start >= end {
            return Ok(calls);
        }
        client.acquire().await?;
        if counts() {
            calls.acquires.push(start.elapsed());
        }
        client.release().await?;
        calls.releases += usize::from(counts());
    }
}

/// The CPU times of the servers and of this process.
fn cpu_times(servers: &[Server]) -> (Duration, Duration) {
    let servers = servers.iter().map(Server::cpu_time).sum();
    (servers, cpu_time("self"))
}
