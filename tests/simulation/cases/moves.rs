//! A voter is lost while another one moves.

use std::time::Duration;

use fencepost::ErrorKind;
use fencepost_proto::v1::StatusResponse;
use tokio::time::{sleep, timeout};

use super::{check, operator::assert_refused, quiet};
use crate::{
    control::{
        CLIENT_PORT,
        Condition::{Killed, SlowDisk},
        Host, Imposed, PEER_PORT, address,
    },
    members::MemberChange,
    scenario::Scenario,
    script::{Script, expect},
};

fn with_new_machine(seed: u64) -> Scenario {
    Scenario {
        member_change: Some(MemberChange::Move),
        ..quiet(seed)
    }
}

/// Only the leader stores the new address, and then the third voter is lost. Returns the leader and the moved node.
async fn block_a_move(script: &mut Script) -> (Host, Host, Imposed) {
    let [leader, moved, other] = script.start().await;
    script.nemesis.restart_on_new_machine(moved).await;
    sleep(Duration::from_secs(3)).await;
    let _slow = script
        .control
        .impose([SlowDisk(other, Duration::from_secs(2))]);
    let (operator, to) = (script.clients.library(), address(4, PEER_PORT).to_string());
    let has_entry = |all: &[StatusResponse]| all[0].members.iter().any(|it| it.peer_address == to);
    let hosts = [leader];
    tokio::select! {
        result = operator.update_node(moved.into(), &to) => panic!("{result:?}"),
        _ = expect("the leader has the entry", script.wait_for(&hosts, has_entry)) => {}
    }
    let lost = script.control.impose([Killed(other)]);
    let granted = timeout(Duration::from_secs(5), script.grant()).await;
    assert!(granted.is_err(), "the moved node has counted by itself");
    (leader, moved, lost)
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_confirmation_completes_a_move_without_the_lost_voter() {
    check(with_new_machine, |mut script| async move {
        let (leader, moved, lost) = block_a_move(&mut script).await;
        let why = script.status(leader).await.header.unwrap().why_no_part;
        let command = format!("update-node {moved} 10.0.0.4:7200 --old-process-gone`");
        assert!(why.ends_with(&command), "{why}");
        script.confirm_move_if_blocked(moved).await;
        // The address is recorded, so a restart needs no further confirmation.
        let killed = script.control.impose([leader, 4].map(Killed));
        sleep(Duration::from_millis(100)).await;
        drop(killed);
        script.grant().await;
        drop(lost);
        script.verify().await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_confirmation_needs_the_member_at_its_new_address() {
    check(with_new_machine, |mut script| async move {
        let (leader, moved, lost) = block_a_move(&mut script).await;
        let at = address(leader, CLIENT_PORT).to_string().parse().unwrap();
        for (host, why) in [(moved, "start node"), (leader, "is the address of node")] {
            let to = address(host, PEER_PORT).to_string();
            let confirmed = script.nemesis.operator.confirm_move(&at, moved.into(), &to);
            let error = confirmed.await.unwrap_err();
            assert!(matches!(error.kind(), ErrorKind::Refused), "{error}");
            assert!(error.to_string().contains(why), "{error}");
        }
        // The return of the voter needs no operator.
        drop(lost);
        script.grant().await;
        script.verify().await;
    });
}

/// The other three would be a quorum.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_move_waits_for_all_other_voters_and_updates_both_addresses() {
    let scenario = |seed| Scenario {
        nodes: 5,
        ..with_new_machine(seed)
    };
    check(scenario, |mut script| async move {
        script.start().await;
        let leader = script.control.leader().unwrap();
        let [moved, other] = [0, 1].map(|n| (leader + n) % 5 + 1);
        let down = script.control.impose([Killed(other)]);
        script.nemesis.restart_on_new_machine(moved).await;
        assert_refused(
            script.operator_at(leader).update(moved, 6).await,
            "while all other voters answer",
        );
        drop(down);
        expect("the move", script.nemesis.update_node(moved, false)).await;
        let to = address(6, CLIENT_PORT).to_string();
        let is_recorded =
            |all: &[StatusResponse]| all[0].members.iter().any(|it| it.client_address == to);
        expect(
            "the client address is recorded",
            script.wait_for(&[leader], is_recorded),
        )
        .await;
        script.verify().await;
    });
}
