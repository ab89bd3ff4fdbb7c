//! Measures the guard register of the cluster, by the kind of call.
//!
//! A node answers a lower token from its own state, an equal one after a linearizable read, and a higher one
//! after a log entry. A linearizable `inspect` is measured for comparison.

use std::time::{Duration, Instant};

use fencepost::{Client, Options};
use fencepost_core::{
    guard::{EqualTokens, GuardError},
    resource::ResourceName,
    sequencer::Sequencer,
    token::TokenValue,
};
use fencepost_testing::nodes::Cluster;
use tokio::task::JoinSet;

const WRITERS: [u64; 2] = [1, 16];
const RUN: Duration = Duration::from_secs(4);

/// More tokens than one caller can use.
const TOKENS: u64 = 10_000_000;

/// The kind of call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CallKind {
    Inspect,
    Lower,
    Equal,
    Higher,
}

pub(crate) async fn measure() {
    let mut cluster = Cluster::on_disk(3).await;
    cluster.start_all();
    cluster.wait_until_ready().await;
    let endpoints = cluster.endpoints();
    let client = Client::connect(endpoints.split(','), Options::default()).unwrap();
    // All tokens from the first to the last count as issued, so the benchmark can use any of them.
    let first_token = issue_token(&client).await;
    client.raise_floor(first_token + TOKENS).await.unwrap();
    issue_token(&client).await;
    println!("register: three durable nodes, called through the client library");
    println!(
        "{:<34} {:>7} {:>10} {:>9} {:>9}",
        "call", "callers", "calls/s", "p50 us", "p99 us"
    );
    for writers in WRITERS {
        for (kind, what) in [
            (CallKind::Inspect, "inspect, linearizable"),
            (CallKind::Lower, "admit, lower token: refused"),
            (CallKind::Equal, "admit, equal token"),
            (CallKind::Higher, "admit, higher token: a log entry"),
        ] {
            let mut latencies = measure_calls(&client, writers, kind, first_token).await;
            latencies.sort_unstable();
            let at = |share: usize| latencies[latencies.len() * share / 100].as_micros();
            let rate = latencies.len() as f64 / RUN.as_secs_f64();
            println!(
                "{what:<34} {writers:>7} {rate:>10.0} {:>9} {:>9}",
                at(50),
                at(99)
            );
        }
    }
}

async fn issue_token(client: &Client) -> u64 {
    let held = client.hold(&name(0, "floor")).await.unwrap();
    let token = held.sequencer().token.get();
    held.release().await.unwrap();
    token
}

async fn measure_calls(
    client: &Client,
    writers: u64,
    kind: CallKind,
    first_token: u64,
) -> Vec<Duration> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for writer in 0..writers {
        let client = client.clone();
        tasks.spawn(async move { run_caller(&client, writer, kind, first_token, start).await });
    }
    tasks.join_all().await.into_iter().flatten().collect()
}

async fn run_caller(
    client: &Client,
    writer: u64,
    kind: CallKind,
    first_token: u64,
    start: Instant,
) -> Vec<Duration> {
    let resource = name(writer, "register");
    let sequencer = |token: u64| Sequencer {
        issuer: "fencepost".parse().unwrap(),
        resource: resource.clone(),
        token: TokenValue::new(token).unwrap(),
    };
    let mark = client.high_water(&resource).await.unwrap();
    let mark = mark.map_or(first_token + 1, |mark| mark.token.get());
    let again = EqualTokens::MayWriteAgain;
    client.admit(&sequencer(mark), again).await.unwrap();
    let mut latencies = Vec::new();
    let mut higher = mark;
    while start.elapsed() < RUN {
        let started = Instant::now();
        let admitted = match kind {
            CallKind::Inspect => {
                client.inspect(&resource).await.unwrap();
                true
            }
            CallKind::Lower | CallKind::Equal | CallKind::Higher => {
                higher += u64::from(kind == CallKind::Higher);
                let token = if kind == CallKind::Lower {
                    first_token
                } else {
                    higher
                };
                match client.admit(&sequencer(token), again).await {
                    Ok(()) => true,
                    Err(GuardError::Refused(_)) => false,
                    Err(GuardError::Failed(error)) => panic!("{error}"),
                }
            }
        };
        latencies.push(started.elapsed());
        assert_eq!(admitted, kind != CallKind::Lower);
    }
    latencies
}

fn name(writer: u64, what: &str) -> ResourceName {
    ResourceName::new(format!("{what}/{writer}")).unwrap()
}
