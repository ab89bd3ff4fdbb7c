//! Programs for release 0fe82ac compile and run.
#![allow(deprecated, reason = "the old names are the subject")]

mod client;
mod examples;
mod guards;
mod paths;

use fencepost_testing::nodes::Cluster;

type TestResult = Result<(), Box<dyn std::error::Error>>;

/// Starts one node with the issuer name of `fencepost dev`.
async fn start_node() -> Cluster {
    let mut cluster = Cluster::new(1).await;
    cluster.set_flag("issuer", "dev");
    cluster.start_all();
    cluster.wait_until_ready().await;
    cluster
}
