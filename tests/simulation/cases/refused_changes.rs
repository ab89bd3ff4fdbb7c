//! The leader refuses changes of the members that could cost the quorum, or give one id to two nodes.

use tokio::{join, time::sleep};

use super::{LONG, check, ms, operator::assert_refused, quiet, with_blank_node};
use crate::{control::Condition::Killed, scenario::Scenario, script::expect};

#[test]
fn a_change_needs_a_live_quorum_of_the_new_voters_and_of_the_old_ones() {
    check(quiet, |mut script| async move {
        let [leader, dead, other] = script.start().await;
        let operator = script.operator_at(leader);
        // Each node has answered until a moment before the request.
        let _dead = script.control.impose([Killed(dead)]);
        assert_refused(operator.remove(other).await, "lose its quorum");
        operator.remove(dead).await.unwrap();
        let _other = script.control.impose([Killed(other)]);
        assert_refused(operator.remove(other).await, "lose its quorum");
    });
}

#[test]
fn a_voter_whose_disk_is_stuck_does_not_count_for_a_change() {
    check(quiet, |mut script| async move {
        let [leader, stuck, other] = script.start().await;
        let _stuck = script.slow_down(&[stuck], LONG);
        script.fill_log(leader, 1).await;
        sleep(ms(3_200)).await;
        assert_refused(
            script.operator_at(leader).remove(other).await,
            "lose its quorum",
        );
    });
}

#[test]
fn removed_ids_stay_used_and_the_last_voter_stays() {
    check(quiet, |mut script| async move {
        let [leader, first, second] = script.start().await;
        let operator = script.operator_at(leader);
        let _dead = script.control.impose([Killed(first)]);
        script.control.leaving.set(second).unwrap();
        for id in [first, second] {
            operator.remove(id).await.unwrap();
            assert_refused(operator.add(id, id).await, "never reused");
            operator.remove(id).await.unwrap();
        }
        assert_refused(operator.remove(9).await, "no node 9");
        assert_refused(operator.promote(first).await, "no node");
        assert_refused(operator.remove(leader).await, "the last voter");
    });
}

#[test]
fn only_a_blank_node_that_waits_for_this_cluster_is_added_and_only_once() {
    const FOUNDERS: &str = "4=10.0.0.4:7200,5=10.0.0.4:7205,6=10.0.0.4:7206";
    check(with_blank_node, |mut script| async move {
        let [leader, ..] = script.start().await;
        let operator = script.operator_at(leader);
        assert_refused(operator.add(5, 4).await, "has the id 4, not 5");
        let founding = |peers| vec![("join", "false"), ("peers", peers)];
        for (flags, cause) in [
            (vec![("issuer", "other")], "serves the issuer `other`"),
            (founding(FOUNDERS), "would form a new cluster"),
        ] {
            *script.control.new_node_flags.lock().unwrap() = flags;
            script.restart(4).await;
            assert_refused(operator.add(4, 4).await, cause);
        }
        *script.control.new_node_flags.lock().unwrap() = founding("4=10.0.0.4:7200");
        script.restart(4).await;
        let formed = script.wait_for(&[4], |all| all[0].applied_index > 0);
        expect("node 4 forms a cluster", formed).await;
        assert_refused(operator.add(4, 4).await, "belongs to cluster");

        script.control.new_node_flags.lock().unwrap().clear();
        script.nemesis.exchange_disks(&[4], Vec::new()).await;
        let (first, second) = join!(operator.add(4, 4), operator.add(4, 4));
        assert!(first.is_ok() || second.is_ok(), "{first:?}");
        assert_refused(first.and(second), "a member already");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn only_a_live_node_that_has_caught_up_gets_a_vote_or_the_leadership() {
    let scenario = |seed| Scenario {
        snapshot_entries: 50_000,
        ..with_blank_node(seed)
    };
    check(scenario, |mut script| async move {
        let [leader, follower, _] = script.start().await;
        let (operator, node) = (script.operator_at(leader), script.node(leader));
        operator.add(4, 4).await.unwrap();
        script.wait_until_caught_up().await;
        assert_refused(node.transfer_leader(4).await, "is a learner");
        let assert_both_refused = async |cause| {
            let results = join!(operator.promote(4), node.transfer_leader(follower.into()));
            assert_refused(results.0, cause);
            assert_refused(results.1, cause);
        };

        let dead = script.control.impose([4, follower].map(Killed));
        assert_both_refused("does not answer").await;
        drop(dead);
        script.wait_until_caught_up().await;

        let _hanging = script.slow_down(&[4, follower], LONG);
        for _ in 0..11 {
            script.fill_log(leader, 92).await;
        }
        assert_both_refused("lacks").await;
    });
}

#[test]
fn a_member_moves_only_with_its_data_directory() {
    check(with_blank_node, |mut script| async move {
        let [leader, member, other] = script.start().await;
        let operator = script.operator_at(leader);
        assert_refused(operator.update(member, 4).await, "still answers");
        let _stopped = script.control.impose([Killed(member)]);
        assert_refused(
            operator.update(member, other).await,
            "is the address of node",
        );
        assert_refused(operator.update(member, 4).await, "its own data directory");
    });
}
