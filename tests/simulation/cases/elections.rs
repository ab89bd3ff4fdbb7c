//! A healthy leader stays, one that cannot serve is replaced, and every voter can lead again.

use tokio::{
    join,
    time::{sleep, timeout},
};

use super::{LONG, check, ms, quiet};
use crate::{
    control::{
        Condition::{self, Filtered, Held, Killed, Paused, PoweredOff, SlowDisk, Stopped},
        Host, Imposed,
    },
    filters::Filter,
    log,
    scenario::Scenario,
    script::Script,
};

/// Ends the leadership under load, in one election. Later, only the old leader has the log to win, and only its timer makes
/// it campaign.
async fn lose_and_regain_the_leadership(mut script: Script, fault: fn(Host) -> Condition) {
    let [old, ..] = script.start().await;
    let term = script.last_term().unwrap();
    let fault = script.control.impose([fault(old)]);
    let successor = timeout(ms(6_000), script.successor_of(old));
    let successor = join!(successor, script.burst()).0.unwrap();
    assert_eq!(script.last_term(), Some(term + 1));
    drop(fault);
    script.wait_until_caught_up().await;

    let behind = script.control.impose([Killed(6 - old - successor)]);
    script.fill_log(successor, 1).await;
    let _frozen = script.control.impose([Paused(successor)]);
    drop(behind);
    let next = timeout(ms(5_000), script.successor_of(successor)).await;
    assert_eq!(next, Ok(old));
    script.fill_log(old, 1).await;
}

#[test]
fn a_leader_that_gave_way_because_of_a_firewall_can_lead_again() {
    check(quiet, |script| {
        lose_and_regain_the_leadership(script, |host| Filtered(host, Filter::FIREWALL))
    });
}

#[test]
fn a_leader_that_gave_way_because_of_lost_entries_can_lead_again() {
    check(quiet, |script| {
        lose_and_regain_the_leadership(script, |host| Filtered(host, Filter::LargeOut))
    });
}

#[test]
fn a_leader_that_gave_way_because_of_its_disk_can_lead_again() {
    check(quiet, |script| {
        lose_and_regain_the_leadership(script, |host| SlowDisk(host, LONG))
    });
}

#[test]
fn a_leader_that_was_stopped_can_lead_again() {
    check(quiet, |script| {
        lose_and_regain_the_leadership(script, Stopped)
    });
}

/// Loses the last entries of the leader. Returns the leader and the node that it has just asked to take over.
async fn stall_until_hand_over(script: &mut Script) -> (Host, Host, Imposed) {
    let [leader, followers @ ..] = script.start().await;
    let fault = script.control.impose([Filtered(leader, Filter::LargeOut)]);
    script.burst().await;
    let is_chosen = |host: &Host| log::contains(&format!("take over to={host}"));
    script
        .until("a hand-over", || followers.iter().any(is_chosen))
        .await;
    (
        leader,
        followers.into_iter().find(is_chosen).unwrap(),
        fault,
    )
}

#[test]
fn a_successor_does_not_wait_for_entries_that_cannot_arrive() {
    check(quiet, |mut script| async move {
        let (leader, chosen, _fault) = stall_until_hand_over(&mut script).await;
        assert_eq!(
            timeout(ms(200), script.successor_of(leader)).await,
            Ok(chosen)
        );
    });
}

/// It has the longest log, and would win before the others had their chance.
#[test]
fn a_leader_that_gives_way_campaigns_only_after_a_pause() {
    check(quiet, |mut script| async move {
        let (_, chosen, fault) = stall_until_hand_over(&mut script).await;
        let (term, _dead) = (script.last_term(), script.control.impose([Killed(chosen)]));
        sleep(ms(1_800)).await;
        assert_eq!(script.last_term(), term);
        drop(fault);
        script.grant().await;
    });
}

#[test]
fn neither_a_returning_follower_nor_broken_connections_depose_the_leader() {
    check(quiet, |mut script| async move {
        let [leader, follower, other] = script.start().await;
        let term = script.last_term();
        log::forbid("process has exited");
        let isolated = script.isolate(follower, [leader, other]);
        sleep(ms(1_200)).await;
        drop(isolated);
        script.wait_until_caught_up().await;
        // All its connections break, and new ones work.
        let broken = script
            .control
            .impose([Paused(follower), PoweredOff(follower)]);
        sleep(ms(20)).await;
        drop(broken);
        sleep(ms(300)).await;
        script.verify().await;
        assert_eq!(script.last_term(), term);
    });
}

/// Its heartbeats would keep the followers from campaigning. Their timeouts can end just after its first silence does.
#[test]
fn a_leader_that_hears_no_follower_lets_them_elect() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let _deaf = script
            .control
            .impose(followers.map(|host| Held(host, leader)));
        timeout(ms(10_000), script.successor_of(leader))
            .await
            .unwrap();
    });
}

/// Each fault is too short to close the connections, which would also silence the leader. About every second one is long
/// enough for a follower's timeout. Reads keep arriving, and must cause no heartbeats either.
#[test]
fn a_leader_that_hears_no_follower_falls_silent() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        for _ in 0..20 {
            let faults = followers.map(|host| Held(host, leader));
            let deaf = script.control.impose(faults);
            let node = script.node(leader);
            let reads = tokio::spawn(async move {
                loop {
                    drop(timeout(ms(200), node.inspect("any")).await);
                    sleep(ms(20)).await;
                }
            });
            let successor = timeout(ms(1_500), script.successor_of(leader)).await;
            reads.abort();
            if successor.is_ok() {
                return;
            }
            drop(deaf);
            sleep(ms(1_000)).await;
        }
        panic!("the followers never elected another leader");
    });
}

#[test]
fn after_the_exit_of_the_leader_only_one_follower_campaigns() {
    let scenario = |seed| Scenario {
        nodes: 5,
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let (leader, term) = (script.settle().await, script.last_term().unwrap());
        let _killed = script.control.impose([Killed(leader)]);
        timeout(ms(150), script.successor_of(leader)).await.unwrap();
        assert_eq!(script.last_term(), Some(term + 1));
    });
}

#[test]
fn a_follower_that_alone_sees_the_exit_of_the_leader_starts_no_term() {
    check(quiet, |mut script| async move {
        let [leader, follower, other] = script.start().await;
        let term = script.status(follower).await.term;
        let _faults = script.control.impose([Killed(leader), Paused(other)]);
        sleep(ms(500)).await;
        assert!(log::contains("process has exited"));
        assert_eq!(script.status(follower).await.term, term);
    });
}
