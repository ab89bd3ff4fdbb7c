//! A cluster elects a leader and keeps it although its syncs are slow.

use std::time::Instant;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{check, ms, quiet};
use crate::control::Condition::{Held, Killed, SlowDisk};

#[test]
fn a_leader_is_elected_with_syncs_of_500_ms() {
    check(quiet, |mut script| async move {
        let hosts @ [leader, ..] = script.start().await;
        let slow = script
            .control
            .impose(hosts.map(|host| SlowDisk(host, ms(500))));
        script.grant().await;
        let (killed, killed_at) = (script.control.impose([Killed(leader)]), Instant::now());
        sleep(ms(20)).await;
        drop(killed);
        script.grant().await;
        assert!(
            killed_at.elapsed() < ms(20_000),
            "{:?}",
            killed_at.elapsed()
        );
        drop(slow);
        script.verify().await;
    });
}

#[test]
fn a_fast_and_a_slow_node_elect_a_leader() {
    check(quiet, |mut script| async move {
        let [leader, _, slow] = script.start().await;
        let slow = script.control.impose([SlowDisk(slow, ms(300))]);
        script.grant().await;
        let (killed, killed_at) = (script.control.impose([Killed(leader)]), Instant::now());
        sleep(ms(20)).await;
        script.grant().await;
        assert!(
            killed_at.elapsed() < ms(10_000),
            "{:?}",
            killed_at.elapsed()
        );
        drop((slow, killed));
        script.verify().await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn slow_followers_cause_no_election_and_can_take_over() {
    check(quiet, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let _slow = script
            .control
            .impose([one, other].map(|host| SlowDisk(host, ms(250))));
        let (node, term) = (script.node(leader), script.status(leader).await.term);
        // Entries arrive while a sync runs, so that they wait for two or more.
        let grants = (0..40).map(async |n| {
            sleep(ms(100) * n).await;
            node.try_grant("a", 600_000).await
        });
        let granted = join_all(grants).await.into_iter().flatten().count();
        assert_eq!((script.status(leader).await.term, granted), (term, 40));
        let operator = &script.nemesis.operator;
        operator.transfer_leader(Some(other.into())).await.unwrap();
    });
}

#[test]
fn fast_nodes_wait_for_a_slow_one_that_is_to_take_over() {
    check(quiet, |mut script| async move {
        let [leader, slow, _] = script.start().await;
        let _slow = script.control.impose([SlowDisk(slow, ms(400))]);
        // A node measures its disk only while it syncs.
        for _ in 0..4 {
            script.grant().await;
            sleep(ms(500)).await;
        }
        script
            .node(leader)
            .transfer_leader(slow.into())
            .await
            .unwrap();
        script.grant().await;
        assert_eq!(script.control.leader(), Some(slow));
    });
}

#[test]
fn a_leader_is_elected_soon_after_the_disks_recover_from_a_failed_election() {
    check(quiet, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let mut voters = [one, other];
        let term = script.status(leader).await.term;
        let slow = script.slow_down(&voters, ms(2_700));
        let killed = script.control.impose([Killed(leader)]);
        let has_voted = |host| {
            let vote = script.control.machines()[&host].disk.vote();
            vote.is_some_and(|vote| vote.term > term)
        };
        script
            .until("a candidate saves its vote", || {
                voters.into_iter().any(has_voted)
            })
            .await;
        // The other node gets the request, but its reply is lost.
        voters.sort_by_key(|host| !has_voted(*host));
        let [candidate, voter] = voters;
        sleep(ms(100)).await;
        let cut = script.control.impose([Held(voter, candidate)]);
        script
            .until("the voter saves its vote", || has_voted(voter))
            .await;
        drop(slow);
        script.restart(candidate).await;
        drop(cut);
        let recovered_at = Instant::now();
        script.grant().await;
        let took = recovered_at.elapsed();
        assert!(took < ms(6_000), "{took:?}");
        drop(killed);
        script.verify().await;
    });
}
