//! Once an entry is in a log, any later leader may commit it. So no node may say that its call had no effect, or repeat it.

use std::time::Duration;

use fencepost_proto::v1::AcquireRequest;
use fencepost_testing::history::calls::CallFailure;
use tokio::{join, time::sleep};
use tonic::Status;

use super::{LONG, check, ms, operator::assert_refused, quiet, with_blank_node};
use crate::{
    control::{
        Condition::{Held, Killed, Paused, PoweredOff, Stopped},
        Host,
    },
    scenario::Scenario,
    script::Script,
};

impl Script {
    /// Makes one call, without a request id.
    pub(super) async fn acquire_once(&self, host: Host, deadline: Duration) -> Result<(), Status> {
        let request = AcquireRequest {
            resource: "once".into(),
            holder: "once".into(),
            ttl_ms: 600_000,
            ..AcquireRequest::default()
        };
        let node = self.node(host).with_deadline(deadline);
        node.acquire(request).await.map(drop)
    }
}

#[track_caller]
fn assert_unknown(result: Result<(), Status>, cause: &str) {
    let failure = CallFailure::from(&result.expect_err(cause));
    assert!(
        !failure.has_no_effect && failure.message.contains(cause),
        "{failure:?}"
    );
}

/// It cannot know that no other node has them.
#[test]
fn a_deposed_leader_does_not_know_the_outcome_of_the_entries_that_it_discards() {
    check(with_blank_node, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let operator = script.operator_at(leader);
        operator.add(4, 4).await.unwrap();
        // The leader waits a second for the dead learner, and then proposes the change.
        let _dead = script.control.impose([Killed(4)]);
        let (change, command) = join!(operator.remove(4), async {
            sleep(ms(950)).await;
            let isolated = script.isolate(leader, followers);
            let depose = async {
                script.successor_of(leader).await;
                drop(isolated);
            };
            join!(script.acquire_once(leader, LONG), depose).0
        });
        assert_unknown(command, "another leader took over");
        assert_unknown(change, "another leader took over");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_deposed_leader_does_not_know_the_outcome_of_an_entry_that_returns_in_a_snapshot() {
    let scenario = |seed| Scenario {
        snapshot_entries: 8,
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let deaf = script
            .control
            .impose(followers.map(|host| Held(host, leader)));
        let (result, ()) = join!(script.acquire_once(leader, LONG), async {
            sleep(ms(100)).await;
            let _isolated = script.isolate(leader, followers);
            drop(deaf);
            // The first power cut discards the acknowledgements on their way to the old leader, and the second one the
            // entries of its successor.
            for _ in 0..2 {
                let off = followers.map(|host| [Killed(host), PoweredOff(host)]);
                let off = script.control.impose(off.concat());
                let term = script.last_term();
                sleep(ms(20)).await;
                drop(off);
                script
                    .until("an election", || script.last_term() > term)
                    .await;
                script.purge_log(script.successor_of(leader).await).await;
            }
        });
        assert_unknown(result, "another leader took over");
        let leases = script
            .nemesis
            .operator
            .list("once", 10, None)
            .await
            .unwrap();
        assert_eq!(leases.grants.len(), 1);
    });
}

#[test]
fn an_entry_that_misses_its_deadline_is_neither_refused_nor_done() {
    check(with_blank_node, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let mut operator = script.operator_at(leader);
        operator.add(4, 4).await.unwrap();
        script.wait_until_caught_up().await;
        let hanging = script.slow_down(&followers, LONG);
        operator.deadline = ms(500);
        assert_unknown(
            script.acquire_once(leader, ms(500)).await,
            "may have taken effect",
        );
        assert_unknown(operator.promote(4).await, "may have been made");
        assert_refused(operator.promote(4).await, "in progress");
        drop(hanging);
        script.verify().await;
        assert!(script.status(leader).await.members[3].voter);
    });
}

#[test]
fn a_leader_that_stops_does_not_know_the_outcome_of_its_entries() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let _isolated = script.isolate(leader, followers);
        let (result, _stopped) = join!(script.acquire_once(leader, LONG), async {
            sleep(ms(100)).await;
            script.control.impose([Stopped(leader)])
        });
        assert_unknown(result, "stopped in the meantime");
    });
}

#[test]
fn a_follower_does_not_know_the_outcome_of_a_forwarded_call_without_a_response() {
    check(quiet, |mut script| async move {
        let [leader, follower, _] = script.start().await;
        script.fill_log(follower, 1).await;
        let held = script.control.impose([Held(leader, follower)]);
        assert_unknown(
            script.acquire_once(follower, ms(500)).await,
            "may have taken effect",
        );
        drop(held);
        script.wait_until_caught_up().await;

        let hanging = script.slow_down(&[1, 2, 3], LONG);
        let (result, ()) = join!(script.acquire_once(follower, LONG), async {
            sleep(ms(100)).await;
            script.restart(leader).await;
            drop(hanging);
        });
        assert_unknown(result, "no response came");
    });
}

#[test]
fn a_follower_ends_the_calls_that_it_has_forwarded_to_a_replaced_leader() {
    check(quiet, |mut script| async move {
        let [leader, follower, _] = script.start().await;
        script.fill_log(follower, 1).await;
        let paused = script.control.impose([Paused(leader)]);
        assert_unknown(
            script.acquire_once(follower, ms(3_000)).await,
            "another node leads",
        );
        script.fill_log(follower, 1).await;
        drop(paused);
        script.verify().await;
    });
}

#[test]
fn proposals_count_against_the_limit_after_their_callers_have_left() {
    let scenario = |seed| Scenario {
        flags: vec![("max-in-flight", "16")],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let hanging = script.slow_down(&followers, LONG);
        for _ in 0..16 {
            script.acquire_once(leader, ms(60)).await.unwrap_err();
        }
        assert_refused(
            script.acquire_once(leader, ms(500)).await,
            "too many proposals",
        );
        drop(hanging);
        script.verify().await;
    });
}
