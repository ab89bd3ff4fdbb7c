//! A new process of one of our clients holds many leases while the leader is killed.

use std::time::Duration;

use fencepost_testing::nodes::Cluster;
use tokio::time::sleep;

use crate::{contenders::Contender, driver::Driver, results::Failover, servers::start_node};

pub(crate) const COUNT: u32 = 1_000;
const TTL: Duration = Duration::from_secs(9);

/// Looks at the process one TTL after the leader was killed.
pub(crate) async fn measure(contender: Contender, cluster: &mut Cluster) -> Failover {
    eprintln!("{contender}: {COUNT} leases");
    let mut command = contender.program("driver");
    let driver = Driver::start(command.env("FENCEPOST_ENDPOINTS", cluster.endpoints())).await;
    let resident_mib = || driver.process.status("VmRSS").div_ceil(1_024);
    let id = format!("leases/{}/", driver.process.child.id());
    let resident_mib_at_start = resident_mib();
    // The leader dies just before the first renewals, unless acquiring takes longer.
    let held = driver.hold_many(&id, COUNT.into(), TTL);
    tokio::join!(held, sleep(TTL * 32 / 100));
    let leader = cluster.wait_until_ready().await;
    cluster.kill(leader);
    sleep(TTL).await;
    let (all_held, lost_leases) = (driver.check(&id).await, driver.losses(&id));
    assert!(all_held || lost_leases > 0, "{contender} reported no loss");
    let failover = Failover {
        contender,
        lost_leases,
        threads: driver.process.status("Threads"),
        resident_mib: resident_mib(),
        resident_mib_at_start,
    };
    start_node(cluster, leader);
    driver.send("release", &id);
    driver.expect(&id, "released").await;
    cluster.wait_until_caught_up().await;
    failover
}
