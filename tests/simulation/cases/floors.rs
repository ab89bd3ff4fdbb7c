//! Each leader raises the token floor to the clock before its first grant, unless the clocks differ. It raises the floor again
//! if the clocks of a majority jump forward.

use std::time::{Duration, SystemTime};

use tokio::{join, time::sleep};

use super::{LONG, acquire, check, ms, operator::assert_refused, patient, quiet};
use crate::{
    control::Condition::{Delayed, WrongClock},
    scenario::Scenario,
    script::{Script, expect},
};

const HOUR: i32 = 3_600;

/// The time of the wall clock that a token stands for.
fn time_of(token: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_micros(token)
}

#[test]
fn a_new_cluster_grants_only_when_all_clocks_agree() {
    check(quiet, |mut script| async move {
        // The leader hears the correct clock first.
        let wrong = script
            .control
            .impose([WrongClock(3, HOUR), Delayed(3, ms(20))]);
        script.wait_for_cluster().await;
        let leader = script.control.leader().unwrap();
        assert_refused(
            script.acquire_once(leader, ms(2_000)).await,
            "until the clocks",
        );
        drop(wrong);
        script.verify().await;
    });
}

#[test]
fn a_later_leader_with_a_wrong_clock_grants_at_the_present_floor() {
    check(quiet, |mut script| async move {
        let [old, new, _] = script.start().await;
        let floor = script.status(old).await.floor;
        let _wrong = script.control.impose([WrongClock(new, HOUR)]);
        script.node(old).transfer_leader(new.into()).await.unwrap();
        script.acquire_once(new, ms(2_000)).await.unwrap();
        assert_eq!(script.status(new).await.floor, floor);
    });
}

/// The new leader wins with the vote of a node whose clock is wrong. It could commit, but must wait for the third clock.
#[test]
fn the_first_tokens_of_a_leader_are_above_the_fastest_clock_that_agrees() {
    check(patient, |mut script| async move {
        let [old, new, wrong] = script.start().await;
        let [mut holder, mut waiter] = [1, 2].map(|id| script.clients.test_client(id));
        let mut held = holder.request("passed", "holder", LONG);
        let token = acquire(&mut holder, &mut held).await;
        let mut waiting = waiter.waiting_request("passed", "waiter", LONG, LONG);
        let _clocks = script
            .control
            .impose([WrongClock(old, 9), WrongClock(wrong, HOUR)]);
        let (began, term) = (SystemTime::now(), script.last_term().unwrap());
        let (old_node, new_node) = (script.node(old), script.node(new));
        let transfer = async {
            sleep(ms(200)).await;
            old_node.transfer_leader(new.into()).await.unwrap();
        };
        let first_calls = async {
            script
                .until("a campaign", || script.vote_after(new, term).is_some())
                .await;
            let _late = script.control.impose([Delayed(old, ms(400))]);
            script.successor_of(old).await;
            let release = holder.prefer(new.into()).release(&held, token, LONG);
            join!(
                new_node.try_grant("free", 1_000),
                expect("the release", release)
            )
            .0
            .unwrap()
        };
        let (passed, granted, ()) =
            join!(acquire(&mut waiter, &mut waiting), first_calls, transfer);
        for token in [passed, granted] {
            assert!(time_of(token) > began + ms(8_000), "{token} at {began:?}");
        }
    });
}

/// Machines that return from snapshots with memory see nothing else: the term continues, and then their clocks are corrected.
#[test]
fn tokens_follow_a_jump_of_all_clocks_within_the_term() {
    check(quiet, |mut script| async move {
        let hosts = script.start().await;
        sleep(ms(2_000)).await;
        let before = script.status(hosts[0]).await;
        let _clocks = script
            .control
            .impose(hosts.map(|host| WrongClock(host, HOUR)));
        let corrected = SystemTime::now() + Duration::from_secs(3_599);
        sleep(ms(1_200)).await;
        let token = script.node(hosts[0]).try_grant("r", 60_000).await.unwrap();
        assert!(time_of(token) > corrected, "{token} at {corrected:?}");
        sleep(ms(10_000)).await;
        let after = script.status(hosts[0]).await;
        assert_eq!(after.term, before.term);
        assert_eq!(
            after.last_log_index,
            before.last_log_index + 2,
            "one floor, and the grant"
        );
    });
}

#[test]
fn tokens_follow_a_majority_whose_clocks_jump_in_turn_without_the_leader() {
    check(quiet, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let _first = script.control.impose([WrongClock(one, HOUR)]);
        sleep(ms(5_000)).await;
        let _second = script.control.impose([WrongClock(other, HOUR)]);
        let corrected = SystemTime::now() + Duration::from_secs(3_599);
        sleep(ms(1_200)).await;
        let token = script.node(leader).try_grant("r", 1_000).await.unwrap();
        assert!(time_of(token) > corrected, "{token} at {corrected:?}");
    });
}

/// A clock that is 8 s ahead still agrees with the others.
async fn jump_one_clock_at_a_time(script: Script) {
    script.wait_for_cluster().await;
    sleep(ms(2_000)).await;
    let leader = script.control.leader().unwrap();
    let before = script.status(leader).await;
    for host in [leader, leader % 3 + 1] {
        for seconds in [HOUR, 8, -8, -HOUR] {
            let wrong = script.control.impose([WrongClock(host, seconds)]);
            sleep(ms(2_500)).await;
            drop(wrong);
            sleep(ms(1_500)).await;
        }
    }
    let after = script.status(leader).await;
    assert_eq!(
        (after.floor, after.last_log_index),
        (before.floor, before.last_log_index)
    );
}

#[test]
fn one_jumping_clock_of_three_writes_nothing() {
    check(quiet, jump_one_clock_at_a_time);
}

#[test]
fn one_jumping_clock_of_five_writes_nothing() {
    check(
        |seed| Scenario {
            nodes: 5,
            ..quiet(seed)
        },
        jump_one_clock_at_a_time,
    );
}
