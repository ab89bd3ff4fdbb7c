//! Who leads next, if one node is far away, should not lead, or loses large packets.

use std::time::{Duration, Instant};

use fencepost_testing::size::short_or_full;
use tokio::time::sleep;

use super::{LONG, check, ms, patient, quiet};
use crate::{
    control::{
        Condition::{self, Delayed, Filtered, Killed, Paused, SlowDisk, Stopped},
        Host, PEER_PORT,
    },
    filters::Filter,
    log,
    scenario::Scenario,
    script::{Script, check_ready, expect},
    search::Test,
};

/// Nodes have measured a new round trip after this time.
const MEASURED: Duration = Duration::from_secs(5);

const LOSSES: [fn(Host) -> Condition; 5] = [
    Killed,
    Stopped,
    Paused,
    |host| SlowDisk(host, LONG),
    |host| Filtered(host, Filter::FIREWALL),
];

fn with_node_1_avoiding(seed: u64) -> Scenario {
    Scenario {
        avoids_leading: vec![1],
        ..quiet(seed)
    }
}

impl Script {
    /// Returns the first leader other than `old`.
    pub(super) async fn successor_of(&self, old: Host) -> Host {
        // During an election, the disk of an earlier leader may have the only won term.
        let term = self.last_term();
        let elected = async {
            loop {
                match self.control.leader() {
                    Some(leader) if leader != old && self.last_term() >= term => return leader,
                    _ => sleep(ms(10)).await,
                }
            }
        };
        expect("another node leads", elected).await
    }

    /// Ends the leadership in each way, and requires that `unwanted` never takes over.
    async fn assert_never_follows(&mut self, unwanted: Host) {
        for loss in LOSSES {
            self.grant().await;
            let leader = self.control.leader().unwrap();
            let fault = self.control.impose([loss(leader)]);
            // A stuck disk shows only in a write.
            let (successor, _) = tokio::join!(self.successor_of(leader), self.burst());
            assert_ne!(successor, unwanted, "after {:?}", loss(leader));
            drop(fault);
            self.wait_until_caught_up().await;
            sleep(MEASURED).await;
        }
        let leader = self.control.leader().unwrap();
        self.control.leaving.set(leader).unwrap();
        let removal = self.nemesis.operator.remove_node(leader.into());
        removal.await.unwrap();
        assert_ne!(self.successor_of(leader).await, unwanted, "after a removal");
    }

    pub(super) async fn assert_stays_leader(&self, leader: Host, time: Duration) {
        let term = self.status(leader).await.term;
        sleep(time).await;
        assert_eq!(self.control.leader(), Some(leader));
        assert_eq!(self.status(leader).await.term, term);
    }

    async fn why_no_part(&self, host: Host) -> String {
        self.status(host).await.header.unwrap().why_no_part
    }
}

/// The seed decides which follower is far, and how far.
async fn lose_leaders_beside_a_far_node(mut script: Script) {
    let [_, followers @ ..] = script.start().await;
    let seed = script.control.scenario.seed;
    let far = followers[usize::from(seed % 2 == 1)];
    let delay = if seed % 4 < 2 { 40 } else { 70 };
    let _distance = script.control.impose([Delayed(far, ms(delay))]);
    sleep(MEASURED).await;
    script.assert_never_follows(far).await;
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_far_node_never_takes_over() {
    let name = "cases::successors::a_far_node_never_takes_over";
    let seeds = 0..short_or_full(1, 8);
    // The steps make each round trip longer, and the near nodes must differ from the far one.
    let scenario = |seed| Scenario {
        step: ms(2),
        latency: ms(1),
        ..quiet(seed)
    };
    Test { name, scenario }.check(seeds, lose_leaders_beside_a_far_node);
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_node_that_avoids_leading_never_takes_over_without_need() {
    check(with_node_1_avoiding, |mut script| async move {
        script.start().await;
        script.successor_of(1).await;
        sleep(ms(1_000)).await;
        script.assert_never_follows(1).await;
    });
}

/// The far node learns of the exit later, and refuses the first pre-vote.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn the_near_node_follows_a_killed_leader_before_any_timeout() {
    check(quiet, |mut script| async move {
        let [leader, near, far] = script.start().await;
        let _distance = script.control.impose([Delayed(far, ms(50))]);
        sleep(2 * MEASURED).await;
        let (began, _killed) = (Instant::now(), script.control.impose([Killed(leader)]));
        assert_eq!(script.successor_of(leader).await, near);
        assert!(began.elapsed() < ms(400), "{:?}", began.elapsed());
    });
}

#[test]
fn a_node_that_avoids_leading_leads_if_it_must_and_then_hands_over() {
    check(with_node_1_avoiding, |mut script| async move {
        script.start().await;
        let leader = script.successor_of(1).await;
        let other = 5 - leader;
        sleep(ms(500)).await;
        let refusal = script.node(leader).transfer_leader(1).await.unwrap_err();
        assert!(refusal.message().contains("avoid_leading"), "{refusal}");

        // Only node 1 has the last entries then.
        let down = script.control.impose([Killed(other)]);
        assert!(script.burst().await);
        let killed = script.control.impose([Killed(leader)]);
        drop(down);
        assert_eq!(script.successor_of(leader).await, 1);
        let began = Instant::now();
        assert_eq!(script.successor_of(1).await, other);
        assert!(began.elapsed() < ms(3_000), "{:?}", began.elapsed());
        drop(killed);
        script.verify().await;
    });
}

/// The other node forgets at each restart that it gave way.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_node_that_avoids_leading_pauses_longer_after_each_hand_over() {
    check(with_node_1_avoiding, |mut script| async move {
        script.start().await;
        let other = script.successor_of(1).await;
        let _down = script.control.impose([Killed(5 - other)]);
        sleep(ms(2_500)).await;
        let mut hand_overs = Vec::new();
        for _ in 0..3 {
            script.grant().await;
            script.node(other).transfer_leader(0).await.unwrap();
            script.restart(other).await;
            script.successor_of(1).await;
            hand_overs.push(Instant::now());
        }
        let pauses = [1, 2].map(|next| hand_overs[next] - hand_overs[next - 1]);
        assert!(pauses[1] > pauses[0] * 3 / 2, "{pauses:?}");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_node_that_gave_way_gets_the_leadership_back_only_after_a_restart() {
    check(with_node_1_avoiding, |mut script| async move {
        script.start().await;
        let leader = script.successor_of(1).await;
        let _down = script.control.impose([Killed(5 - leader)]);
        sleep(ms(2_500)).await;
        script.node(leader).transfer_leader(0).await.unwrap();
        script.assert_stays_leader(1, ms(6_000)).await;

        let restart = script.control.impose([Killed(leader)]);
        sleep(ms(100)).await;
        drop(restart);
        assert_eq!(script.successor_of(1).await, leader);
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_node_that_gave_way_because_of_its_disk_does_not_get_the_leadership_back() {
    let scenario = |seed| Scenario {
        avoids_leading: vec![2, 3],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        script.start().await;
        script
            .until("node 1 leads", || script.control.leader() == Some(1))
            .await;
        let stuck = script.slow_down(&[1], LONG);
        let (successor, _) = tokio::join!(script.successor_of(1), script.burst());
        drop(stuck);
        // Quick syncs show that the disk works again.
        for _ in 0..20 {
            script.fill_log(successor, 1).await;
        }
        script.assert_stays_leader(successor, ms(2_000)).await;
    });
}

/// No commit stalls, because there are no calls.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_quiet_leader_that_loses_its_large_packets_hands_over() {
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        let (began, fault) = (Instant::now(), Filtered(leader, Filter::LargeOut));
        let _fault = script.control.impose([fault]);
        let successor = script.successor_of(leader).await;
        assert!(began.elapsed() < ms(6_000), "{:?}", began.elapsed());
        sleep(ms(100)).await;
        assert_eq!(script.why_no_part(successor).await, "");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_follower_that_loses_large_packets_says_so_and_campaigns_last() {
    check(quiet, |mut script| async move {
        let [leader, broken, healthy] = script.start().await;
        let fault = script.control.impose([Filtered(broken, Filter::LargeOut)]);
        script.assert_stays_leader(leader, ms(8_000)).await;
        assert!(script.why_no_part(broken).await.contains("check the MTU"));
        assert_eq!(script.why_no_part(healthy).await, "");
        check_ready(broken).await.unwrap();

        // Under load, it would otherwise have the longer log.
        script.grant().await;
        let killed = script.control.impose([Killed(leader)]);
        assert_eq!(script.successor_of(leader).await, healthy);
        drop((fault, killed));
        script.verify().await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_follower_that_is_too_far_for_the_timeouts_names_the_settings() {
    let scenario = |seed| Scenario {
        flags: vec![("heartbeat", "30ms"), ("election-min", "90ms")],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let [_, near, far] = script.start().await;
        let _distance = script.control.impose([Delayed(far, ms(170))]);
        sleep(2 * MEASURED).await;
        assert!(script.why_no_part(far).await.contains("--election-min"));
        assert_eq!(script.why_no_part(near).await, "");

        // The cause must not give way to its effect, that the leader has no quorum.
        let _down = script.control.impose([Killed(near)]);
        // Later, the two remaining nodes may elect a leader by chance.
        let has_noticed = || log::contains("has no contact with a majority");
        script.until("the far node notices", has_noticed).await;
        assert!(script.why_no_part(far).await.contains("--election-min"));
    });
}

/// Only a test of the links finds this fault, and a stop has little time for one.
#[test]
fn with_long_timeouts_a_stopping_leader_still_tests_its_successor() {
    check(patient, |mut script| async move {
        let [leader, broken, healthy] = script.start().await;
        // Without the fault, the nearer node would follow.
        let _distance = script.control.impose([Delayed(healthy, ms(100))]);
        sleep(2 * MEASURED).await;
        let firewall = Filtered(broken, Filter::NewCallsIn(&[PEER_PORT]));
        let _faults = script.control.impose([firewall, Stopped(leader)]);
        assert_eq!(script.successor_of(leader).await, healthy);
    });
}

/// Two transfers to different nodes would split the vote.
#[test]
fn a_removed_leader_hands_over_in_one_election_also_with_slow_disks() {
    let scenario = |seed| Scenario {
        sync_time: ms(100),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let leader = script.settle().await;
        let term = script.last_term().unwrap();
        script.control.leaving.set(leader).unwrap();
        let removal = script.nemesis.operator.remove_node(leader.into());
        removal.await.unwrap();
        script.successor_of(leader).await;
        assert_eq!(script.last_term(), Some(term + 1));
    });
}

/// All survivors wait for a better node, which never campaigns.
#[test]
fn after_the_loss_of_the_preferred_site_the_others_do_not_split_the_vote() {
    let scenario = |seed| Scenario {
        nodes: 5,
        avoids_leading: vec![3, 4, 5],
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let leader = script.settle().await;
        let term = script.last_term().unwrap();
        let _site = script.control.impose([Paused(1), Paused(2)]);
        script.successor_of(leader).await;
        assert_eq!(script.last_term(), Some(term + 1));
    });
}
