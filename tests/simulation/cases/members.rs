//! Changes of the members.

use std::time::{Duration, Instant};

use fencepost_proto::v1::StatusResponse;
use fencepost_server::simulation::SimulatedDisk;
use fencepost_testing::library_locks::hold_lock;
use tokio::time::{sleep, timeout};

use super::{check, ms, quiet, with_blank_node};
use crate::{
    control::{
        Condition::{Killed, SlowDisk},
        PEER_PORT, address,
    },
    log,
    scenario::Scenario,
    script::{Script, expect},
};

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_blank_node_replaces_its_member_after_30_seconds() {
    let scenario = |seed| Scenario {
        flags: vec![("auto-replace", "true")],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, lost, _] = script.start().await;
        let (client, recorder) = (script.clients.library(), &script.clients.recorder);
        let held = hold_lock(&client, recorder, 1, Duration::from_secs(5)).await;
        log::forbid("DNS may be out of date");
        let lost_at = Instant::now();
        script.nemesis.exchange_disks(&[lost], Vec::new()).await;
        let votes =
            |all: &[StatusResponse]| all[0].members.iter().any(|it| it.node_id == 4 && it.voter);
        expect("the new node votes", script.wait_for(&[leader], votes)).await;
        let took = lost_at.elapsed();
        assert!((30..35).contains(&took.as_secs()), "{took:?}");
        held.check().unwrap();
        script.verify().await;
    });
}

#[test]
fn a_replacement_waits_for_the_silence_of_the_member_and_then_completes_by_itself() {
    let scenario = |seed| Scenario {
        replace_after: Some(ms(3_000)),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, lost, _] = script.start().await;
        let refusal = script
            .nemesis
            .operator
            .replace_node(lost.into())
            .await
            .unwrap_err();
        assert!(
            refusal.to_string().contains("needs no replacement"),
            "{refusal}"
        );
        let lost_at = Instant::now();
        script.nemesis.exchange_disks(&[lost], Vec::new()).await;
        expect("the replacement starts", async {
            while script
                .status(leader)
                .await
                .members
                .iter()
                .all(|it| it.node_id != 4)
            {
                sleep(ms(200)).await;
                script
                    .nemesis
                    .operator
                    .replace_node(lost.into())
                    .await
                    .unwrap();
            }
        })
        .await;
        assert!(lost_at.elapsed() >= ms(3_000), "{:?}", lost_at.elapsed());
        script.verify().await;
        let members = script.status(leader).await.members;
        assert!(
            members.len() == 3 && members[2].node_id == 4 && members[2].voter,
            "{members:?}"
        );
    });
}

#[test]
fn a_removed_leader_stops() {
    check(quiet, |mut script| async move {
        let [leader, ..] = script.start().await;
        script.control.leaving.set(leader).unwrap();
        script.operator_at(leader).remove(leader).await.unwrap();
        sleep(ms(2_000)).await;
        assert!(
            script.control.conditions().contains(&Killed(leader)),
            "it still runs"
        );
        script.verify().await;
    });
}

#[test]
fn two_changes_at_once_are_both_made() {
    check(with_blank_node, |mut script| async move {
        let [leader, removed, _] = script.start().await;
        let operator = script.operator_at(leader);
        operator.add(4, 4).await.unwrap();
        script.wait_until_caught_up().await;
        script.control.leaving.set(removed).unwrap();
        tokio::try_join!(operator.promote(4), operator.remove(removed)).unwrap();
        let members = script.status(leader).await.members;
        assert!(
            members.len() == 3 && members.iter().all(|it| it.voter),
            "{members:?}"
        );
        script.verify().await;
    });
}

/// The leader does not call a learner before the commit. If it tries again at once, the run fails with BUSY.
#[test]
fn a_leader_is_idle_while_a_new_learner_is_not_committed() {
    check(with_blank_node, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let slow = script
            .control
            .impose([one, other].map(|host| SlowDisk(host, Duration::from_secs(3))));
        let (operator, learner) = (&script.nemesis.operator, address(4, PEER_PORT).to_string());
        let added = timeout(Duration::from_secs(1), operator.add_node(4, &learner)).await;
        assert!(added.is_err(), "{added:?}");
        sleep(Duration::from_millis(200)).await;
        let status = script.status(leader).await;
        assert!(
            status.members.len() == 4 && status.committed_index < status.last_log_index,
            "{status:?}"
        );
        // A transfer first tests the links between the members.
        let _ = timeout(Duration::from_secs(1), operator.transfer_leader(None)).await;
        let learner = script.control.machines()[&4].disk.identity().unwrap();
        assert_eq!(learner.binding(), None);
        drop(slow);
        script.verify().await;
    });
}

/// Returns the disk that it had.
pub(super) async fn renumber_node_3(script: &mut Script) -> Vec<SimulatedDisk> {
    script.start().await;
    let disks = script.nemesis.exchange_disks(&[3], Vec::new()).await;
    let has_new_id = |all: &[StatusResponse]| all[0].header.as_ref().unwrap().node_id == 4;
    expect(
        "the blank node takes a new id",
        script.wait_for(&[3], has_new_id),
    )
    .await;
    disks
}

/// The second blank node finds only the first one, which already has a new id. An error in the log fails the run.
#[test]
fn a_blank_node_does_not_blame_the_settings_for_the_new_id_of_another_one() {
    check(quiet, |mut script| async move {
        let mut disks = renumber_node_3(&mut script).await;
        let killed = script.control.impose([Killed(2)]);
        disks.extend(script.nemesis.exchange_disks(&[1], Vec::new()).await);
        sleep(Duration::from_secs(2)).await;
        drop(killed);
        script.nemesis.exchange_disks(&[3, 1], disks).await;
        script.verify().await;
    });
}
