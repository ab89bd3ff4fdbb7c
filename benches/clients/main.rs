//! Compares the client libraries with each other and with etcd's, and prints Markdown tables. `benches/clients/run`
//! builds and starts it.
//!
//! It uses the drivers of the conformance suite. Three nodes with their data on disk run on the same machine.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a benchmark reads clocks to measure, and a panic is its failure"
)]

#[expect(dead_code, reason = "only the conformance suite uses some methods")]
#[path = "../../tests/cluster/languages/driver.rs"]
mod driver;
mod leases;
mod servers;
mod throughput;

use std::{env, time::Duration};

use clap::Parser;
use fencepost_testing::{binary::client_program, nodes::Cluster};

use driver::Driver;

const CLIENTS: [&str; 6] = ["rust", "go", "java", "typescript", "python", ETCD];
const ETCD: &str = "etcd";

/// Measures locks a second, and many leases through a failover, for each client
#[derive(Parser)]
#[command(bin_name = "benches/clients/run")]
struct Settings {
    /// Clients to measure
    #[arg(default_values = CLIENTS, value_parser = CLIENTS)]
    clients: Vec<String>,
    /// Number of measurements of each client and number of holders
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Duration of a measurement
    #[arg(long, default_value = "2s", value_parser = humantime::parse_duration)]
    duration: Duration,
    /// Duration of the warm-up; five times as long for Java, whose compiler needs it
    #[arg(long, default_value = "4s", value_parser = humantime::parse_duration)]
    warm_up: Duration,
    /// Cargo passes this flag.
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let settings = Settings::parse();
    let mut cluster = servers::start_fencepost().await;
    throughput::measure(&settings, &cluster).await;
    leases::measure(&settings, &mut cluster).await;
}

async fn start_driver(language: &str, cluster: &Cluster) -> Driver {
    let mut command = client_program(language, "driver");
    // Replaces the flags by which the Java driver starts quickly and runs slowly.
    let java_options = env::var_os("JAVA_OPTS").unwrap_or("-server".into());
    command.env("JAVA_OPTS", java_options);
    Driver::start(command.env("FENCEPOST_ENDPOINTS", cluster.endpoints())).await
}
