//! Changes of the members.

use std::time::{Duration, Instant};

use fencepost_proto::v1::StatusResponse;
use fencepost_server::simulation::SimulatedDisk;
use fencepost_testing::library_locks::hold_lock;
use tokio::time::{sleep, timeout};

use super::{check, quiet};
use crate::{
    control::{
        Condition::{Held, Killed, SlowDisk},
        PEER_PORT, address,
    },
    log,
    members::MemberChange,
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

/// The leader does not call a learner before the commit. If it tries again at once, the run fails with BUSY.
#[test]
fn a_leader_is_idle_while_a_new_learner_is_not_committed() {
    let scenario = |seed| Scenario {
        member_change: Some(MemberChange::AddAndRemove),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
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
async fn renumber_node_3(script: &mut Script) -> Vec<SimulatedDisk> {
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

/// Node 3 keeps its new id until it has heard that all others are blank, too.
#[test]
fn no_cluster_forms_while_a_blank_node_has_a_new_id() {
    check(quiet, |mut script| async move {
        renumber_node_3(&mut script).await;
        let held = script.control.impose([Held(2, 3)]);
        script.nemesis.exchange_disks(&[1, 2], Vec::new()).await;
        sleep(Duration::from_secs(3)).await;
        let founder = script.control.machines()[&1].disk.identity().unwrap();
        assert_eq!(founder.binding(), None);
        drop(held);
        script.wait_for_cluster().await;
        assert_eq!(script.status(3).await.header.unwrap().node_id, 3);
    });
}
