//! Only heartbeats that are sent after a read has begun may confirm the leader for it.

use tokio::time::sleep;

use super::{check, ms, patient};
use crate::control::Condition::{Delayed, Held};

/// The followers have answered the round of the first read, and hear nothing after that. For all that the leader knows, they
/// have elected another one before the second read begins. The rounds try several moments.
#[test]
fn a_read_does_not_join_a_round_of_heartbeats_that_is_running() {
    check(patient, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let node = script.node(leader);
        let read = || {
            let node = node.clone();
            tokio::spawn(async move { node.inspect("any").await.unwrap() })
        };
        let _slow = script
            .control
            .impose(followers.map(|host| Delayed(host, ms(200))));
        let mut overlaps = 0;
        for pause in (20..300).step_by(40) {
            let first = read();
            sleep(ms(pause)).await;
            let held = script
                .control
                .impose(followers.map(|host| Held(leader, host)));
            let second = read();
            sleep(ms(20)).await;
            let was_running = !first.is_finished();
            sleep(ms(400)).await;
            overlaps += u32::from(was_running && first.is_finished());
            assert!(
                !second.is_finished(),
                "older heartbeats have confirmed a read"
            );
            drop(held);
            second.await.unwrap();
        }
        assert!(overlaps > 0, "no read began during a round that succeeded");
    });
}
