//! `/readyz` fails after seconds in which calls could not succeed, and not because of an election or a slow disk.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{check, ms, patient, quiet};
use crate::{
    control::{
        Condition::{Blocked, Delayed, Killed, Paused, SlowDisk},
        Host, PEER_PORT, address,
    },
    network::connections,
    scenario::Scenario,
    script::{Script, check_ready},
};

pub(super) async fn assert_ready_for(time: Duration, hosts: &[Host]) {
    let end = Instant::now() + time;
    let checks = hosts.iter().map(async |host| {
        while Instant::now() < end {
            assert_eq!(check_ready(*host).await, Ok(()), "node {host}");
            sleep(time / 80).await;
        }
    });
    join_all(checks).await;
}

/// Both the health check and a call must name the cause.
async fn assert_unready(script: &Script, host: Host, cause: &str) {
    let page = check_ready(host).await.unwrap_err();
    assert!(page.contains(cause), "{page}");
    let failure = script.node(host).inspect("any").await.unwrap_err();
    assert!(failure.message().contains(cause), "{failure}");
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn an_idle_follower_that_cannot_call_the_leader_is_not_ready() {
    check(quiet, |mut script| async move {
        let [leader, follower, other] = script.start().await;
        script.wait_until_caught_up().await;
        let blocked = script.control.impose([Blocked(follower, leader)]);
        assert_ready_for(ms(3_500), &[follower]).await;
        assert_ready_for(ms(1_600), &[leader, other]).await;
        assert_unready(&script, follower, "cannot reach the leader").await;
        drop(blocked);
        sleep(ms(2_500)).await;
        assert_eq!(check_ready(follower).await, Ok(()));
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_follower_whose_leader_has_no_majority_is_not_ready() {
    let five_nodes = |seed| Scenario {
        nodes: 5,
        ..quiet(seed)
    };
    check(five_nodes, |mut script| async move {
        script.wait_until_caught_up().await;
        let leader = script.control.leader().unwrap();
        let [follower, others @ ..] = [0, 1, 2, 3].map(|n| (leader + n) % 5 + 1);
        let killed = script.control.impose(others.map(Killed));
        sleep(ms(6_000)).await;
        for _ in 0..30 {
            let page = check_ready(follower).await.unwrap_err();
            assert!(page.contains("no contact with a majority"), "{page}");
            sleep(ms(100)).await;
        }
        drop(killed);
        script.verify().await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn nodes_stay_ready_through_transfers_with_slow_disks() {
    check(quiet, |mut script| async move {
        let hosts @ [leader, one, other] = script.start().await;
        script.wait_until_caught_up().await;
        let _slow = script
            .control
            .impose(hosts.map(|host| SlowDisk(host, ms(100))));
        for (from, to) in [(leader, one), (one, other)] {
            let node = script.node(from);
            let (transferred, ()) = tokio::join!(
                node.transfer_leader(to.into()),
                assert_ready_for(ms(4_000), &hosts)
            );
            transferred.unwrap();
        }
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn nodes_with_syncs_of_a_second_stay_ready_even_if_the_leader_dies() {
    check(quiet, |mut script| async move {
        let hosts @ [leader, followers @ ..] = script.start().await;
        script.wait_until_caught_up().await;
        let _slow = script
            .control
            .impose(hosts.map(|host| SlowDisk(host, ms(1_000))));
        let grants = async {
            for _ in 0..5 {
                script.grant().await;
            }
        };
        tokio::join!(grants, assert_ready_for(ms(7_000), &hosts));
        let _killed = script.control.impose([Killed(leader)]);
        assert_ready_for(ms(12_000), &followers).await;
        assert_ne!(script.control.leader(), Some(leader));
    });
}

#[test]
fn distant_followers_stay_ready_while_they_replace_a_frozen_leader() {
    check(patient, |mut script| async move {
        let hosts @ [leader, one, other] = script.start().await;
        script.wait_until_caught_up().await;
        let _far = script
            .control
            .impose(hosts.map(|host| Delayed(host, ms(150))));
        let _paused = script.control.impose([Paused(leader)]);
        assert_ready_for(ms(22_000), &[one, other]).await;
        assert_ne!(script.control.leader(), Some(leader));
    });
}

/// Otherwise a firewall that refuses only new connections would fail the calls of a ready node.
#[test]
fn the_first_forwarded_call_needs_no_new_connection() {
    check(patient, |mut script| async move {
        let [old, leader, follower] = script.start().await;
        script
            .node(old)
            .transfer_leader(leader.into())
            .await
            .unwrap();
        sleep(ms(1_500)).await;
        let before = connections(follower);
        script.node(follower).inspect("any").await.unwrap();
        let mut opened = connections(follower);
        opened.retain(|ends| ends.1 == address(leader, PEER_PORT) && !before.contains(ends));
        assert_eq!(opened, []);
    });
}
