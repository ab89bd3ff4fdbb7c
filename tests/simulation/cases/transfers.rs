//! Transfers of the leadership that cannot succeed, or that take long.

use std::time::{Duration, Instant};

use fencepost::ErrorKind;
use tokio::time::sleep;

use super::{LONG, check, operator::assert_refused, quiet};
use crate::{
    control::Condition::{Blocked, Cut, Delayed, Killed, SlowDisk, Stopped},
    scenario::Scenario,
};

/// The chosen node needs the vote of the leader, and cannot call it.
#[test]
fn grants_return_if_the_chosen_node_cannot_win() {
    check(quiet, |mut script| async move {
        let [leader, chosen, other] = script.start().await;
        let faults = script
            .control
            .impose([Killed(other), Blocked(chosen, leader)]);
        sleep(Duration::from_secs(4)).await;
        let began = Instant::now();
        let operator = &script.nemesis.operator;
        let error = operator.transfer_leader(Some(chosen.into())).await;
        let error = error.unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::Refused), "{error}");
        assert!(error.to_string().contains("did not win"), "{error}");
        script.grant().await;
        let took = began.elapsed();
        assert!(took < 6 * Duration::from_millis(350), "{took:?}");
        drop(faults);
        script.verify().await;
    });
}

/// The leader cannot commit, and its heartbeats keep one follower from voting for the other.
#[test]
fn a_stuck_leader_that_reaches_only_one_follower_lets_the_two_elect() {
    // Syncs that cause a backoff in a transfer, and a pre-vote that takes longer than the time between two heartbeats.
    let scenario = |seed| Scenario {
        sync_time: Duration::from_millis(20),
        flags: vec![("election-min", "1500ms"), ("election-max", "2s")],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, _, cut_off] = script.start().await;
        let distant = Delayed(cut_off, Duration::from_millis(150));
        let cut = script.control.impose([Cut(leader, cut_off), distant]);
        // Its log is now too short to win.
        script.grant().await;
        let stuck = script.control.impose([SlowDisk(leader, LONG)]);
        let began = Instant::now();
        script.grant().await;
        assert!(began.elapsed().as_secs() < 15, "{:?}", began.elapsed());
        drop((cut, stuck));
        script.verify().await;
    });
}

/// Its call with the last entries stays open, because the follower still answers pings.
#[test]
fn a_leader_that_stops_does_not_wait_for_the_disk_of_a_follower() {
    check(quiet, |mut script| async move {
        let [leader, hanging, _] = script.start().await;
        sleep(Duration::from_secs(1)).await;
        let _hanging = script.control.impose([SlowDisk(hanging, LONG)]);
        script.grant().await;
        let stopped = script.control.impose([Stopped(leader)]);
        sleep(Duration::from_millis(1_500)).await;
        drop(stopped);
        sleep(Duration::from_millis(300)).await;
        assert!(script.status(leader).await.uptime_ms < 500);
    });
}

#[test]
fn a_chosen_node_with_a_slow_disk_has_the_time_to_win() {
    check(quiet, |mut script| async move {
        let [_, chosen, _] = script.start().await;
        let slow = script
            .control
            .impose([SlowDisk(chosen, Duration::from_millis(600))]);
        script.grant().await;
        sleep(Duration::from_secs(3)).await;
        let term = script.status(chosen).await.term;
        let operator = &script.nemesis.operator;
        let leader = operator.transfer_leader(Some(chosen.into())).await;
        assert_eq!(leader.unwrap().unwrap().node_id, u64::from(chosen));
        assert_eq!(script.status(chosen).await.term, term + 1);
        drop(slow);
        script.verify().await;
    });
}

#[test]
fn a_stuck_leader_refuses_a_transfer_that_needs_its_vote() {
    check(quiet, |mut script| async move {
        let [leader, chosen, other] = script.start().await;
        let _faults = script
            .control
            .impose([Killed(other), SlowDisk(leader, LONG)]);
        script.burst().await;
        sleep(Duration::from_secs(3)).await;
        assert_refused(
            script.node(leader).transfer_leader(chosen.into()).await,
            "too few other voters",
        );
    });
}
