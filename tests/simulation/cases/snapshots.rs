//! Snapshots that a node receives.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{check, quiet};
use crate::{
    control::Condition::{Cut, Killed, PoweredOff, SlowDisk},
    scenario::Scenario,
};

/// The old leader has entries that are committed without its knowledge, and after them many that never will be. If
/// it removed both kinds before it has saved the snapshot, it would retire its directory.
#[test]
fn a_snapshot_that_conflicts_with_the_log_removes_no_acknowledged_entry() {
    let scenario = |seed| Scenario {
        snapshot_entries: 40,
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [old, one, other] = script.start().await;
        let node = script.node(old).with_deadline(Duration::from_millis(150));
        join_all((0..10).map(|_| node.try_grant("a", 1_000))).await;
        // The followers learn what the leader has stored.
        sleep(Duration::from_millis(120)).await;
        let held = script
            .control
            .impose([one, other].map(|host| Cut(old, host)));
        join_all((0..100).map(|_| node.try_grant("a", 1_000))).await;
        // It forgets how far its log is committed.
        let off = script.control.impose([Killed(old), PoweredOff(old)]);
        sleep(Duration::from_millis(20)).await;
        drop(held);
        while script
            .status(
                script
                    .control
                    .leader()
                    .filter(|it| *it != old)
                    .unwrap_or(one),
            )
            .await
            .purged_index
            < 20
        {
            script.grant().await;
        }
        let slow = script
            .control
            .impose([SlowDisk(old, Duration::from_millis(300))]);
        drop(off);
        script.wait_until_caught_up().await;
        assert!(script.status(old).await.snapshot_index > 20);
        drop(slow);
        script.verify().await;
    });
}
