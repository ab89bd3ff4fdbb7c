//! Each leader raises the token floor to the clock before its first grant, unless the clocks differ. It raises the floor again
//! if the clocks of a majority, its own included, jump forward. It follows no clock beyond the reach of `raise-floor`.

use std::time::{Duration, SystemTime};

use tokio::{join, time::sleep};

use super::{LONG, acquire, check, ms, operator::assert_refused, patient, quiet};
use crate::{
    control::{
        Condition::{Delayed, WrongClock},
        Host, Imposed,
    },
    log,
    scenario::Scenario,
    script::{Script, expect},
};

const HOUR: i32 = 3_600;
const YEAR: i32 = 365 * 24 * HOUR;

/// How far a clock jumps if its time server gives it the next era of NTP.
const ERA_YEARS: usize = 136;

/// The time of the wall clock that a token stands for.
fn time_of(token: u64) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_micros(token)
}

/// The shifts of a host add up, so the clocks can move further than one `WrongClock` allows.
fn advance_clocks(script: &Script, hosts: &[Host], years: usize) -> Imposed {
    let one_year = Vec::from_iter(hosts.iter().map(|host| WrongClock(*host, YEAR)));
    script.control.impose(one_year.repeat(years))
}

async fn assert_grants_without_a_jump(script: &Script, leader: Host, resource: &str) {
    let node = script.node(leader);
    let token = node.try_grant(resource, 600_000).await.unwrap();
    let limit = SystemTime::now() + ms(60_000);
    assert!(time_of(token) < limit, "{token} at {limit:?}");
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
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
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

/// The clocks of reverted machines are corrected in any order. Those of the last machines may stay behind.
async fn correct_in_turn(script: &Script, leader: Host, [first, last]: [&[Host]; 2]) {
    let correct = |hosts: &[Host]| {
        let clocks = hosts.iter().map(|host| WrongClock(*host, HOUR));
        script.control.impose(clocks)
    };
    let _first = correct(first);
    sleep(ms(5_000)).await;
    assert_grants_without_a_jump(script, leader, "before").await;
    let _last = correct(last);
    let corrected = SystemTime::now() + Duration::from_secs(3_599);
    sleep(ms(1_200)).await;
    let token = script.node(leader).try_grant("r", 1_000).await.unwrap();
    assert!(time_of(token) > corrected, "{token} at {corrected:?}");
}

#[test]
fn tokens_follow_a_jump_of_the_followers_only_when_the_leader_confirms_it() {
    check(quiet, |mut script| async move {
        let [leader, one, other] = script.start().await;
        correct_in_turn(&script, leader, [&[one, other], &[leader]]).await;
        assert!(log::contains("clock differs from those of a majority"));
    });
}

#[test]
fn tokens_follow_a_jump_of_the_leader_only_when_a_follower_confirms_it() {
    check(quiet, |mut script| async move {
        let [leader, one, _] = script.start().await;
        correct_in_turn(&script, leader, [&[leader], &[one]]).await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_glitch_of_the_followers_leaves_the_tokens_at_the_clock() {
    check(quiet, |mut script| async move {
        let [leader, one, other] = script.start().await;
        for years in [1, ERA_YEARS] {
            let glitch = advance_clocks(&script, &[one, other], years);
            sleep(ms(5_000)).await;
            drop(glitch);
            sleep(ms(2_000)).await;
            assert_grants_without_a_jump(&script, leader, &format!("after-{years}")).await;
        }
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn clocks_in_the_next_era_move_no_tokens_and_stop_no_grants() {
    check(quiet, |mut script| async move {
        let hosts @ [old, new, _] = script.start().await;
        let wrong = advance_clocks(&script, &hosts, ERA_YEARS);
        sleep(ms(5_000)).await;
        assert!(log::contains("shows a year after 2124"));
        assert_grants_without_a_jump(&script, old, "same-term").await;
        script.node(old).transfer_leader(new.into()).await.unwrap();
        assert_grants_without_a_jump(&script, new, "next-term").await;

        drop(wrong);
        let corrected = SystemTime::now();
        sleep(ms(1_200)).await;
        let token = script.node(new).try_grant("r", 1_000).await.unwrap();
        assert!(time_of(token) > corrected, "{token} at {corrected:?}");
    });
}

#[test]
fn a_single_node_in_the_next_era_grants_at_its_floor_also_after_a_restart() {
    let single = |seed| Scenario {
        nodes: 1,
        ..quiet(seed)
    };
    check(single, |mut script| async move {
        script.wait_for_cluster().await;
        script.grant().await;
        let _wrong = advance_clocks(&script, &[1], ERA_YEARS);
        sleep(ms(5_000)).await;
        assert_grants_without_a_jump(&script, 1, "same-term").await;
        script.restart(1).await;
        script.grant().await;
        assert_grants_without_a_jump(&script, 1, "restarted").await;
    });
}

#[test]
fn a_new_cluster_in_the_next_era_grants_only_when_its_clocks_are_corrected() {
    check(quiet, |mut script| async move {
        let wrong = advance_clocks(&script, &[1, 2, 3], ERA_YEARS);
        script.wait_for_cluster().await;
        let leader = script.control.leader().unwrap();
        assert_refused(
            script.acquire_once(leader, ms(2_000)).await,
            "shows a year after 2124",
        );
        drop(wrong);
        script.grant().await;
        assert_grants_without_a_jump(&script, leader, "r").await;
    });
}

/// `raise-floor` compares its number only with the clock, so a new cluster would accept it too.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn several_jumps_leave_the_tokens_within_the_reach_of_raise_floor() {
    check(quiet, |mut script| async move {
        let hosts = script.start().await;
        let mut jumps = Vec::new();
        for years in [60, 37, 4, 35] {
            jumps.push(advance_clocks(&script, &hosts, years));
            sleep(ms(2_000)).await;
        }
        drop(jumps);
        let token = script.node(hosts[0]).try_grant("r", 1_000).await.unwrap();
        let followed = SystemTime::now() + Duration::from_hours(96 * 365 * 24);
        assert!(time_of(token) > followed, "{token} at {followed:?}");
        let operator = &script.nemesis.operator;
        operator.raise_floor_beyond_clock(token).await.unwrap();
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
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn one_jumping_clock_of_three_writes_nothing() {
    check(quiet, jump_one_clock_at_a_time);
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn one_jumping_clock_of_five_writes_nothing() {
    check(
        |seed| Scenario {
            nodes: 5,
            ..quiet(seed)
        },
        jump_one_clock_at_a_time,
    );
}
