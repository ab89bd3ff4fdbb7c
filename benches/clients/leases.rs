//! A new process of each language holds many leases while the leader is killed.

use std::time::Duration;

use fencepost_testing::nodes::Cluster;
use tokio::time::sleep;

use crate::{ETCD, Settings, servers::start_node, start_driver};

const COUNT: u64 = 1_000;
const TTL: Duration = Duration::from_secs(9);

pub(crate) async fn measure(settings: &Settings, cluster: &mut Cluster) {
    println!("\n{COUNT} leases with a TTL of {TTL:?}, one TTL after the leader was killed:\n");
    println!(
        "| client | lost | threads | resident memory | before the first call |\n|---|--:|--:|--:|--:|"
    );
    for language in settings.clients.iter().filter(|client| *client != ETCD) {
        let driver = start_driver(language, cluster).await;
        let resident_mib = || driver.process.status("VmRSS").div_ceil(1_024);
        let (id, before) = (format!("{language}/"), resident_mib());
        // The leader dies just before the first renewals, unless acquiring takes longer.
        tokio::join!(driver.hold_many(&id, COUNT, TTL), sleep(TTL * 32 / 100));
        let leader = cluster.wait_until_ready().await;
        cluster.kill(leader);
        sleep(TTL).await;
        let (all_held, lost) = (driver.check(&id).await, driver.losses(&id));
        assert!(all_held || lost > 0, "{language} did not report a loss");
        let (threads, after) = (driver.process.status("Threads"), resident_mib());
        println!("| {language} | {lost} | {threads} | {after} MiB | {before} MiB |");
        start_node(cluster, leader);
        driver.send("release", &id);
        driver.expect(&id, "released").await;
        cluster.wait_until_caught_up().await;
    }
}
