//! Compares a resume with an acquire. Each caller takes a lock, detaches it, resumes the ticket and releases the lock, in a
//! loop, so both calls meet the same load. They are the calls of an application, and return a lock that is renewed.

use std::time::{Duration, Instant};

use fencepost::{Client, Options, grant::Ttl};
use fencepost_testing::nodes::Cluster;
use tokio::task::JoinSet;

const CALLERS: [u32; 2] = [1, 16];
const WARM_UP: Duration = Duration::from_secs(1);
const RUN: Duration = Duration::from_secs(8);

/// The latencies of one loop: of the acquire, the detach and the resume.
type Cycle = [Duration; 3];

pub(crate) async fn measure() {
    let mut cluster = Cluster::on_disk(3).await;
    cluster.start_all();
    cluster.wait_until_ready().await;
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    println!("tickets: three durable nodes, called through the client library");
    println!("callers  cycles  quantile  acquire us  detach us  resume us  resume / acquire");
    for callers in CALLERS {
        let begin = Instant::now() + WARM_UP;
        let tasks = (0..callers).map(|caller| run_caller(client.clone(), caller, begin));
        let cycles = JoinSet::from_iter(tasks).join_all().await.concat();
        for percent in [50, 99] {
            let [acquire, detach, resume] = [0, 1, 2].map(|call| {
                let mut latencies: Vec<_> = cycles.iter().map(|cycle| cycle[call]).collect();
                latencies.sort_unstable();
                latencies[latencies.len() * percent / 100]
            });
            println!(
                "{callers:>7} {:>7} {:>9} {:>11} {:>10} {:>10} {:>17.2}",
                cycles.len(),
                format!("p{percent}"),
                acquire.as_micros(),
                detach.as_micros(),
                resume.as_micros(),
                resume.div_duration_f64(acquire)
            );
        }
    }
}

async fn run_caller(client: Client, caller: u32, begin: Instant) -> Vec<Cycle> {
    let resource = format!("tickets/{caller}").parse().unwrap();
    let mut cycles = Vec::new();
    while Instant::now() < begin + RUN {
        let started = Instant::now();
        let mut sent = client.hold(&resource).await.unwrap();
        let acquired = Instant::now();
        let ticket = sent.detach(Ttl::default()).await.unwrap();
        let detached = Instant::now();
        let received = client.resume(&ticket).await.unwrap();
        if started >= begin {
            cycles.push([acquired - started, detached - acquired, detached.elapsed()]);
        }
        received.release().await.unwrap();
    }
    cycles
}
