//! Each leader raises the token floor to the clock before its first grant, unless the clocks differ.

use std::time::{Duration, SystemTime};

use tokio::{join, time::sleep};

use super::{LONG, acquire, check, ms, operator::assert_refused, patient, quiet};
use crate::{
    control::Condition::{Delayed, WrongClock},
    script::expect,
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
