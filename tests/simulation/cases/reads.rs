//! Only heartbeats that are sent after a read has begun may confirm the leader for it. A read with `after_token` needs
//! none if that grant is live at the node.

use fencepost_testing::nodes::client::NodeClient;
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

/// The old leader still believes that it leads, and has seen none of the later grants. If it answered for any token, the
/// holder of the exclusive side would miss a worker, and a worker would miss the exclusive holder.
#[test]
fn a_deposed_leader_answers_only_for_a_token_that_it_has() {
    check(patient, |mut script| async move {
        let [old_leader, one, other] = script.start().await;
        let deposed = script.node(old_leader);
        let grant = async |node: &NodeClient, resource| node.try_grant(resource, 600_000).await;
        let early = grant(&deposed, "catalog/shared/1").await.unwrap();
        let isolated = script.isolate(old_leader, [one, other]);
        let has_successor = || script.control.leader().is_some_and(|it| it != old_leader);
        script.until("another node leads", has_successor).await;
        let leader = script.node(script.control.leader().unwrap());
        grant(&leader, "catalog/shared/2").await.unwrap();
        let exclusive = grant(&leader, "catalog/exclusive").await.unwrap();
        let late = grant(&leader, "catalog/shared/3").await.unwrap();

        // This state is stale, but it lacks only higher tokens.
        let stale = deposed.inspect_after("catalog/exclusive", early).await;
        assert_eq!(stale.unwrap().grant, None);
        let (slots, other_side, without_token) = tokio::join!(
            deposed.list_after("catalog/shared/", exclusive),
            deposed.inspect_after("catalog/exclusive", late),
            deposed.inspect("catalog/exclusive"),
        );
        slots.expect_err("the exclusive holder misses a worker");
        other_side.expect_err("a worker misses the exclusive holder");
        without_token.expect_err("a read without a token is stale");

        drop(isolated);
        script.wait_until_caught_up().await;
        let slots = deposed.list_after("catalog/shared/", exclusive).await;
        assert_eq!(slots.unwrap().grants.len(), 3);
    });
}

/// The token has been issued here, but that does not show that the caller holds anything.
#[test]
fn a_read_after_an_ended_grant_needs_a_majority() {
    check(patient, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let node = script.node(leader);
        let ended = node.try_grant("job", 600_000).await.unwrap();
        let live = node.try_grant("job", 600_000).await.unwrap();
        let _isolated = script.isolate(leader, followers);
        node.inspect_after("any", live).await.unwrap();
        node.inspect_after("any", ended).await.unwrap_err();
    });
}
