//! Blank nodes form a cluster only when an operator asks, and at most one.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::{
    check, members::renumber_node_3, ms, operator::assert_refused, quiet, with_blank_node,
};
use crate::{
    control::Condition::{Blocked, Held, Killed},
    log,
    members::{form_cluster, request_forming},
    script::{Script, expect},
};

const ALL: [u8; 3] = [1, 2, 3];

impl Script {
    async fn assert_stay_blank(&self) {
        sleep(Duration::from_secs(5)).await;
        for machine in self.control.machines().values() {
            assert_eq!(machine.disk.identity().unwrap().binding(), None);
        }
    }
}

#[test]
fn a_request_that_has_failed_leaves_no_permission_behind() {
    check(quiet, |mut script| async move {
        script.start().await;
        script.nemesis.exchange_disks(&ALL, Vec::new()).await;
        let held = script.control.impose([Held(3, 1)]);
        script.assert_stay_blank().await;
        assert_refused(request_forming(1).await, "waits for node 3");
        drop(held);
        script.assert_stay_blank().await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn requests_to_all_nodes_form_one_cluster_although_the_founder_crashes() {
    check(quiet, |mut script| async move {
        script.start().await;
        for delay in (0..60).step_by(4) {
            script.nemesis.exchange_disks(&ALL, Vec::new()).await;
            expect("all nodes run", script.wait_for(&ALL, |_| true)).await;
            let crash = async {
                sleep(ms(delay)).await;
                script.restart(1).await;
            };
            let (results, ()) = tokio::join!(join_all(ALL.map(request_forming)), crash);
            assert!(results[1..].iter().all(Result::is_err));
            expect("the cluster forms", form_cluster()).await;
            let cluster = script.wait_for_cluster().await.cluster_id;
            for host in ALL {
                assert_eq!(
                    script.status(host).await.header.unwrap().cluster_id,
                    cluster
                );
            }
        }
    });
}

#[test]
fn a_node_that_only_gets_calls_of_its_cluster_prevents_another_one() {
    check(quiet, |mut script| async move {
        script.start().await;
        log::expect_error("the data directory is empty");
        let firewall = script.control.impose([Blocked(3, 1), Blocked(3, 2)]);
        script.nemesis.exchange_disks(&[3], Vec::new()).await;
        sleep(Duration::from_secs(5)).await;
        let killed = script.control.impose([Killed(1), Killed(2)]);
        script.nemesis.exchange_disks(&[1, 2], Vec::new()).await;
        drop((killed, firewall));
        script.assert_stay_blank().await;
        assert_refused(request_forming(1).await, "has seen a cluster");
    });
}

#[test]
fn calls_of_a_leader_that_is_not_in_peers_prevent_another_cluster() {
    check(with_blank_node, |mut script| async move {
        script.start().await;
        expect("node 4 replaces node 1", script.nemesis.add_and_remove(1)).await;
        let operator = &script.nemesis.operator;
        while script.control.leader() != Some(4) {
            let _ = operator.transfer_leader(Some(4)).await;
            sleep(ms(500)).await;
        }
        log::expect_error("the data directory is empty");
        let firewall = script
            .control
            .impose([Blocked(3, 2), Blocked(3, 4), Blocked(2, 3)]);
        script.nemesis.exchange_disks(&[3], Vec::new()).await;
        sleep(Duration::from_secs(5)).await;
        assert_refused(request_forming(3).await, "has seen a cluster");
        drop(firewall);
    });
}

#[test]
fn a_node_that_has_taken_a_new_id_prevents_another_cluster() {
    check(quiet, |mut script| async move {
        renumber_node_3(&mut script).await;
        log::expect_error("the data directory is empty");
        script.nemesis.exchange_disks(&[1, 2], Vec::new()).await;
        script.assert_stay_blank().await;
        assert_refused(request_forming(1).await, "has seen a cluster");
    });
}
