//! The level rises only if all members can apply its commands, and no older node joins afterwards.

use fencepost_issuer::Level;
use fencepost_proto::v1::StatusResponse;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{check, ms, operator::assert_refused, quiet, tickets::SLOW_SYNC, with_blank_node};
use crate::{
    control::{
        Condition::{Held, Killed},
        Host,
    },
    log,
    scenario::Scenario,
    script::{POLL_INTERVAL, Script, expect},
    upgrades::Version::{self, New, Old},
};

const MEMBERS: [Host; 3] = [1, 2, 3];

const TOO_OLD: &str = "is too old";

fn old_cluster(seed: u64) -> Scenario {
    Scenario {
        old_nodes: MEMBERS.into(),
        ..quiet(seed)
    }
}

fn old_cluster_with_old_blank_node(seed: u64) -> Scenario {
    Scenario {
        old_nodes: vec![1, 2, 3, 4],
        ..with_blank_node(seed)
    }
}

impl Script {
    /// Starts a cluster of old nodes, and upgrades its members. Returns the leader and its followers.
    async fn start_upgraded(&mut self) -> [Host; 3] {
        self.start().await;
        self.nemesis.install(&MEMBERS, New).await;
        self.start().await
    }

    /// Returns when the node runs with this version.
    async fn change_version(&self, host: Host, version: Version) {
        self.nemesis.install(&[host], version).await;
        expect("the node starts", self.wait_for(&[host], |_| true)).await;
    }

    async fn assert_level(&self, host: Host, level: Level) {
        assert_eq!(self.status(host).await.level, level.get());
    }
}

#[test]
fn a_new_cluster_has_the_newest_level_at_its_first_grant() {
    check(quiet, |mut script| async move {
        let [leader, ..] = script.start().await;
        script.assert_level(leader, Level::NEWEST).await;
        assert!(script.node(leader).finalize().await.unwrap().already);
    });
}

#[test]
fn a_new_cluster_with_an_old_member_stays_at_level_0() {
    let scenario = |seed| Scenario {
        old_nodes: vec![3],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, ..] = script.start().await;
        script.assert_level(leader, Level::INITIAL).await;
        assert!(log::contains("needs `fencepost cluster finalize` later"));
    });
}

/// Until its first commit, such a leader has applied nothing, so its cluster looks new.
#[test]
fn a_restarted_leader_without_a_snapshot_does_not_raise_the_level() {
    let scenario = |seed| Scenario {
        snapshot_entries: 50_000,
        ..old_cluster(seed)
    };
    check(scenario, |mut script| async move {
        script.start().await;
        let slow = script.slow_down(&MEMBERS, ms(50));
        script.nemesis.install(&MEMBERS, New).await;
        let [leader, ..] = script.start().await;
        drop(slow);
        script.assert_level(leader, Level::INITIAL).await;
        script.verify().await;
    });
}

#[test]
fn finalizing_needs_each_voter_and_learner_to_answer_with_the_newest_level() {
    check(old_cluster_with_old_blank_node, |mut script| async move {
        let [leader, follower, _] = script.start_upgraded().await;
        script.operator_at(leader).add(4, 4).await.unwrap();
        let node = script.node(leader);
        let token = node.try_grant("revoked", 600_000).await.unwrap();
        for host in [4, follower] {
            script.change_version(host, Old).await;
            script.wait_until_caught_up().await;
            let cause = format!("node {host} runs an older version");
            assert_refused(node.finalize().await.map(drop), &cause);
            let killed = script.control.impose([Killed(host)]);
            script.nemesis.install(&[host], New).await;
            let cause = format!("node {host} does not answer");
            assert_refused(node.finalize().await.map(drop), &cause);
            drop(killed);
            script.wait_until_caught_up().await;
        }
        let revoke = async || node.begin_revocation("revoked", token).await.map(drop);
        assert_refused(revoke().await, "not finalized");
        script.assert_level(leader, Level::INITIAL).await;

        assert!(!node.finalize().await.unwrap().already);
        script.assert_level(leader, Level::NEWEST).await;
        revoke().await.unwrap();
        script.verify().await;
    });
}

#[test]
fn an_old_node_is_added_to_a_finalized_cluster_only_after_its_upgrade() {
    check(old_cluster_with_old_blank_node, |mut script| async move {
        let [leader, ..] = script.start_upgraded().await;
        script.node(leader).finalize().await.unwrap();
        let operator = script.operator_at(leader);
        assert_refused(operator.add(4, 4).await, TOO_OLD);
        script.change_version(4, New).await;
        operator.add(4, 4).await.unwrap();
        script.verify().await;
    });
}

/// Both followers have the entry, and neither knows that it is committed. A call waits at each for the election.
#[test]
fn a_new_leader_refuses_an_old_node_before_it_has_applied_the_level() {
    check(old_cluster_with_old_blank_node, |mut script| async move {
        let [old, followers @ ..] = script.start_upgraded().await;
        let (node, before) = (script.node(old), script.status(old).await.last_log_index);
        let _slow = script.slow_down(&followers, SLOW_SYNC);
        let unanswered = timeout(SLOW_SYNC, node.finalize()).await;
        assert!(unanswered.is_err(), "{unanswered:?}");
        let held = script.control.impose(followers.map(|host| Held(host, old)));
        let has_entry = |all: &[StatusResponse]| all.iter().all(|it| it.last_log_index > before);
        expect(
            "the entry is replicated",
            script.wait_for(&followers, has_entry),
        )
        .await;
        sleep(SLOW_SYNC).await;
        let _killed = script.control.impose([Killed(old)]);
        drop(held);
        script.assert_level(followers[0], Level::INITIAL).await;
        let add = async |host| {
            let operator = script.operator_at(host);
            loop {
                let refusal = operator.add(4, 4).await.expect_err("an old node was added");
                if refusal.message().contains(TOO_OLD) {
                    return;
                }
                sleep(ms(10)).await;
            }
        };
        expect("the new leader refuses", join_all(followers.map(add))).await;
    });
}

/// Returns the host of the old node, which has an empty disk.
async fn lose_disk_and_downgrade(script: &mut Script) -> Host {
    let [_, lost, _] = script.start().await;
    script.control.old_nodes().insert(lost);
    script.nemesis.exchange_disks(&[lost], Vec::new()).await;
    lost
}

async fn replace_after_upgrade(mut script: Script, lost: Host) {
    let status = script.status(script.control.leader().unwrap()).await;
    assert!(
        status.members.iter().all(|it| it.node_id <= 3),
        "{:?}",
        status.members
    );
    script.nemesis.install(&[lost], New).await;
    expect("the member is replaced", script.nemesis.replace(&[lost])).await;
    script.verify().await;
}

#[test]
fn an_operator_cannot_replace_a_member_with_an_old_node() {
    let scenario = |seed| Scenario {
        replace_after: Some(ms(500)),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let lost = lose_disk_and_downgrade(&mut script).await;
        let operator = &script.nemesis.operator;
        let is_refused = async || {
            let result = operator.replace_node(lost.into()).await;
            result.is_err_and(|error| error.to_string().contains(TOO_OLD))
        };
        expect("the leader refuses", async {
            while !is_refused().await {
                sleep(POLL_INTERVAL).await;
            }
        })
        .await;
        replace_after_upgrade(script, lost).await;
    });
}

#[test]
fn an_old_node_does_not_replace_its_member_automatically() {
    let scenario = |seed| Scenario {
        flags: vec![("auto-replace", "true")],
        replace_after: Some(ms(500)),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let lost = lose_disk_and_downgrade(&mut script).await;
        script
            .until("the leader logs its refusal", || log::contains(TOO_OLD))
            .await;
        replace_after_upgrade(script, lost).await;
    });
}
