//! Graceful restarts.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::{check, quiet};
use crate::{control::Condition::Stopped, scenario::Scenario};

/// No later entry helps the restarted node to learn what is committed.
#[test]
fn a_leader_that_restarts_under_load_becomes_ready_in_an_idle_cluster() {
    let scenario = |seed| Scenario {
        step: Duration::from_millis(1 + seed % 3),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [_, observer, _] = script.start().await;
        for _ in 0..2 {
            let leader = script.control.leader().unwrap();
            let stopped = script.control.impose([Stopped(leader)]);
            let node = script.node(observer);
            for _ in 0..script.rng.below(20) {
                node.try_grant("a", 60_000).await;
            }
            sleep(script.rng.millis(5, 50)).await;
            drop(stopped);
            let restarted = Instant::now();
            script.wait_until_caught_up().await;
            assert!(
                restarted.elapsed() < Duration::from_secs(5),
                "{:?}",
                restarted.elapsed()
            );
        }
        script.verify().await;
    });
}
