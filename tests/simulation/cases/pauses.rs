//! Raft's timers skip the time in which their node is paused. Leases, reads and readiness do not.

use std::time::{Duration, Instant};

use fencepost_proto::v1::{WatchRequest, watch_request::What};
use futures_util::future::{join, join_all};
use tokio::time::{sleep, timeout};

use super::{LONG, check, ms, quiet};
use crate::{
    control::{Condition::Paused, Host, Imposed},
    faults::{QUOTA_PERIOD, throttle},
    log,
    scenario::Scenario,
    script::{Script, check_ready},
};

impl Script {
    fn pause(&self, hosts: &[Host]) -> Imposed {
        self.control.impose(hosts.iter().copied().map(Paused))
    }

    /// Calls each of these nodes during the end of the pause. Returns the time from its end until all have granted a lock.
    async fn time_to_grant(&self, paused: Imposed, hosts: &[Host]) -> Duration {
        let grants = join_all(hosts.iter().map(|host| self.fill_log(*host, 1)));
        let resume = async {
            sleep(ms(50)).await;
            drop(paused);
            Instant::now()
        };
        join(grants, resume).await.1.elapsed()
    }
}

#[test]
fn after_a_pause_of_all_nodes_the_leader_continues_at_once() {
    check(quiet, |mut script| async move {
        let hosts = script.start().await;
        let term = script.last_term();
        log::forbid("lost the quorum");
        log::forbid("does not answer the leader");
        // The first calls open connections.
        script.time_to_grant(script.pause(&[]), &hosts).await;
        let usual = script.time_to_grant(script.pause(&hosts), &hosts).await;
        for pause in [280, 500, 900, 2_200, 5_000] {
            let paused = script.pause(&hosts);
            sleep(ms(pause)).await;
            let time = script.time_to_grant(paused, &hosts).await;
            assert!(
                time <= usual + ms(30),
                "{time:?} after {pause} ms, and usually {usual:?}"
            );
            sleep(ms(300)).await;
        }
        assert_eq!(script.last_term(), term);
        script.verify().await;
    });
}

/// Some nodes stop first, so the pause also outlasts the pings and heartbeats of the others.
#[test]
fn with_long_timeouts_the_nodes_need_not_stop_at_the_same_moment() {
    let scenario = |seed| Scenario {
        flags: vec![
            ("heartbeat", "200ms"),
            ("election-min", "2s"),
            ("election-max", "4s"),
        ],
        step: ms(8),
        ..quiet(seed)
    };
    check(scenario, |mut script| async move {
        let hosts @ [leader, followers @ ..] = script.start().await;
        let term = script.last_term();
        for (first, head_start, pause) in [
            (&followers[..], 300, 4_500),
            (&followers, 1_300, 9_000),
            (&[leader], 1_300, 4_500),
        ] {
            let first = script.pause(first);
            sleep(ms(head_start)).await;
            let paused = script.pause(&hosts);
            drop(first);
            sleep(ms(pause)).await;
            let time = script.time_to_grant(paused, &hosts).await;
            assert!(time <= ms(300), "{time:?} after a pause of {pause} ms");
            sleep(ms(500)).await;
        }
        assert_eq!(script.last_term(), term);
    });
}

#[test]
fn watches_outlast_a_pause_of_all_nodes() {
    check(quiet, |mut script| async move {
        let hosts = script.start().await;
        let everything = WatchRequest {
            what: Some(What::Prefix(String::new())),
            ..WatchRequest::default()
        };
        let watch = async |host| script.node(host).watch(everything.clone()).await.unwrap();
        let watches = join_all(hosts.map(watch)).await;
        let paused = script.pause(&hosts);
        sleep(ms(2_500)).await;
        script.time_to_grant(paused, &hosts).await;
        for mut watch in watches {
            while watch.message().await.unwrap().unwrap().events.is_empty() {}
        }
    });
}

/// A write that was in progress looks as old as the pause.
#[test]
fn a_pause_is_not_taken_for_a_stuck_disk() {
    check(quiet, |mut script| async move {
        let hosts @ [leader, ..] = script.start().await;
        let term = script.last_term();
        log::forbid("the disk is stuck");
        let slow = script.slow_down(&hosts, LONG);
        script.acquire_once(leader, ms(60)).await.unwrap_err();
        let paused = script.pause(&hosts);
        sleep(ms(3_500)).await;
        let end_writes = async {
            sleep(ms(70)).await;
            drop(slow);
        };
        join(script.time_to_grant(paused, &hosts), end_writes).await;
        assert_eq!(script.last_term(), term);
    });
}

#[test]
fn a_lease_runs_on_during_a_pause_of_all_nodes() {
    check(quiet, |mut script| async move {
        let hosts @ [leader, ..] = script.start().await;
        let node = script.node(leader);
        node.try_grant("short", 2_000).await.unwrap();
        node.try_grant("long", 4_000).await.unwrap();
        let paused = script.pause(&hosts);
        sleep(ms(3_000)).await;
        drop(paused);
        sleep(ms(100)).await;
        assert_eq!(node.inspect("short").await.unwrap().grant, None);
        assert!(node.inspect("long").await.unwrap().grant.is_some());
    });
}

/// It would otherwise append these calls to its log, and could not tell their callers whether they have had an effect.
#[test]
fn a_leader_that_was_paused_alone_passes_its_calls_to_its_successor() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        script.fill_log(leader, 1).await;
        let paused = script.pause(&[leader]);
        // Its calls arrive before any message of its successor.
        let late = script.isolate(leader, followers);
        let successor = timeout(ms(1_000), script.successor_of(leader)).await;
        let resume = async {
            sleep(ms(100)).await;
            drop(paused);
            sleep(ms(60)).await;
            drop(late);
        };
        let (granted, ()) = join(script.acquire_once(leader, ms(2_000)), resume).await;
        granted.unwrap();
        assert_eq!(script.control.leader(), Some(successor.unwrap()));
        script.verify().await;
    });
}

/// On Raft's clock, its quorum has answered a moment ago.
#[test]
fn a_leader_that_resumes_alone_is_not_ready_and_confirms_no_read() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        script.wait_until_caught_up().await;
        let paused = script.pause(&[leader]);
        let isolated = script.isolate(leader, followers);
        sleep(ms(2_200)).await;
        drop(paused);
        let read = script.node(leader).with_deadline(ms(150));
        let readiness = async {
            sleep(ms(50)).await;
            check_ready(leader).await
        };
        let (read, readiness) = join(read.inspect("any"), readiness).await;
        read.unwrap_err();
        assert!(readiness.unwrap_err().contains("no quorum has answered"));
        drop(isolated);
        script.verify().await;
    });
}

#[test]
fn followers_under_a_cpu_limit_replace_a_frozen_leader_in_the_usual_time() {
    check(quiet, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let limits = followers.map(|host| throttle(&script.control, host, ms(75), QUOTA_PERIOD));
        let failover = async {
            sleep(ms(500)).await;
            let _frozen = script.pause(&[leader]);
            // The lease and the longest election timeout, and then up to three periods for the votes.
            timeout(ms(700) + 3 * QUOTA_PERIOD, script.successor_of(leader)).await
        };
        tokio::select! {
            _ = join_all(limits) => unreachable!("the limits last"),
            successor = failover => assert!(successor.is_ok(), "no successor in time"),
        }
    });
}
