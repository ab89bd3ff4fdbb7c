//! A cluster without faults loses no lease.

use std::time::{Duration, Instant};

use fencepost::{Client, Options};
use fencepost_testing::{
    history::recorder::Recorder,
    library_locks::{hold_lock, record_lease_check},
    nodes::Cluster,
    size::env_number,
    waiting::TIMEOUT,
};

use crate::fixture::{SAFETY_CHECKS, verify_history};

/// The default duration: several TTLs, with several renewals each.
const DEFAULT_SECS: u64 = 4;

/// hazelcast#14519: half an hour after the start of a healthy cluster, an unlock failed because its session had
/// been closed. `FENCEPOST_SOAK_SECS` sets the duration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn no_lease_is_lost_without_faults() {
    let duration = Duration::from_secs(env_number("FENCEPOST_SOAK_SECS").unwrap_or(DEFAULT_SECS));
    let mut cluster = Cluster::new(3).await;
    cluster.start_and_wait().await;
    let recorder = Recorder::new();
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    // Survives a pause of the machine of one second, and is renewed often.
    let ttl = Duration::from_millis(2_400);
    let mut holders = Vec::new();
    for number in 1..=64 {
        holders.push((number, hold_lock(&client, &recorder, number, ttl).await));
    }
    let start = Instant::now();
    while start.elapsed() < duration {
        for (number, held) in &holders {
            if let Err(lost) = held.check() {
                panic!(
                    "client {number} lost its lease after {:?}: {lost}",
                    start.elapsed()
                );
            }
            record_lease_check(&recorder, *number, held);
        }
        tokio::time::sleep(Duration::from_millis(250)).await;
    }
    for (number, held) in holders {
        let released = tokio::time::timeout(TIMEOUT, held.release()).await;
        let outcome = released.expect("the release completes in time").unwrap();
        assert_eq!(
            outcome,
            fencepost::ReleaseOutcome::Released,
            "client {number}"
        );
    }
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}
