//! Snapshots that a node receives.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{LONG, check, ms, operator::assert_refused, quiet, with_blank_node};
use crate::{
    control::Condition::{Cut, Killed, PoweredOff, SlowDisk},
    log,
    scenario::Scenario,
};

/// The old leader has entries that are committed without its knowledge, and after them many that never will be. If
/// it removed both kinds before it has saved the snapshot, it would retire its directory.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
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

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_node_learns_the_members_from_a_snapshot_and_keeps_them() {
    let scenario = |seed| Scenario {
        snapshot_entries: 8,
        ..with_blank_node(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, absent, removed] = script.start().await;
        // It restarts from this snapshot, with the old members.
        script.purge_log(leader).await;
        let down = script.control.impose([Killed(absent)]);
        script.nemesis.add_and_remove(removed).await;
        script.purge_log(leader).await;
        drop(down);
        script.wait_until_caught_up().await;
        script.check_members().await;

        // It starts from the received snapshot, and then from one that it has taken itself.
        for _ in 0..2 {
            script.restart(absent).await;
            script.wait_until_caught_up().await;
            script.check_members().await;
            script.purge_log(leader).await;
        }
        script
            .node(leader)
            .transfer_leader(absent.into())
            .await
            .unwrap();
        assert_refused(
            script.operator_at(absent).add(removed, removed).await,
            "never reused",
        );
        script.verify().await;
    });
}

/// A newer snapshot would purge the entries that the receiver needs next.
#[test]
fn until_a_snapshot_is_durable_its_sender_neither_counts_nor_replaces_it() {
    let scenario = |seed| Scenario {
        snapshot_entries: 8,
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, receiver, _] = script.start().await;
        let down = script.control.impose([Killed(receiver)]);
        script.purge_log(leader).await;
        drop(down);
        script
            .until("a snapshot is sent", || {
                log::contains("receiving a snapshot")
            })
            .await;
        let hanging = script.slow_down(&[receiver], LONG);
        let sent = script.status(leader).await.snapshot_index;
        script.fill_log(leader, 100).await;
        sleep(ms(300)).await;
        let status = script.status(leader).await;
        assert!(
            status.members[usize::from(receiver) - 1].matched_index < Some(sent),
            "{status:?}"
        );
        assert_eq!(status.snapshot_index, sent);

        script.restart(receiver).await;
        drop(hanging);
        script.purge_log(leader).await;
        script.verify().await;
    });
}
