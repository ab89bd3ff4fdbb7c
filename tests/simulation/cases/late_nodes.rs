//! Nodes that are late, as under a CPU limit, take less work at a time and still complete all of it.

use fencepost_proto::v1::AcquireRequest;
use futures_util::future::{join, join_all};
use tokio::time::sleep;
use tonic::Code;

use super::{check, ms, patient, quiet};
use crate::{
    faults::{QUOTA_PERIOD, throttle},
    scenario::Scenario,
    script::Script,
};

fn request(wait_ms: u64) -> AcquireRequest {
    AcquireRequest {
        resource: "a".into(),
        holder: "a".into(),
        ttl_ms: 1_000,
        wait_ms,
        ..AcquireRequest::default()
    }
}

/// Runs `work` while each of these nodes runs for 25 ms of every 100.
async fn while_late<T>(script: &Script, hosts: &[u8], work: impl Future<Output = T>) -> T {
    let late = hosts
        .iter()
        .map(|host| throttle(&script.control, *host, ms(75), QUOTA_PERIOD));
    tokio::select! {
        _ = join_all(late) => unreachable!("it never ends"),
        result = work => result,
    }
}

/// Runs `work` while this node stops for 55 ms twice a second, as beside a noisy neighbour.
async fn while_stalling<T>(script: &Script, host: u8, work: impl Future<Output = T>) -> T {
    tokio::select! {
        never = throttle(&script.control, host, ms(55), ms(500)) => never,
        result = work => result,
    }
}

#[test]
fn late_nodes_keep_their_leader_and_answer_a_burst() {
    check(quiet, |mut script| async move {
        let hosts @ [leader, ..] = script.start().await;
        let term = script.status(leader).await.term;
        // More than a node reads without turns.
        while_late(&script, &hosts, script.fill_log(leader, 600)).await;
        assert_eq!(script.status(leader).await.term, term);
        script.verify().await;
    });
}

#[test]
fn a_follower_forwards_few_calls_at_a_time_only_to_a_late_leader() {
    check(patient, |mut script| async move {
        let [leader, follower, other] = script.start().await;
        // Returns how many of 100 calls reach the log before the first is committed.
        let forwarded_at_once = async || {
            // The leader needs several late ticks, and the follower a reply after them.
            sleep(ms(1_200)).await;
            script.fill_log(follower, 1).await;
            let before = script.status(leader).await.last_log_index;
            let slow = script.slow_down(&[follower, other], ms(800));
            let count = async {
                sleep(ms(500)).await;
                let after = script.status(leader).await.last_log_index;
                drop(slow);
                after - before
            };
            join(count, script.fill_log(follower, 100)).await.0
        };
        assert_eq!(forwarded_at_once().await, 100);
        for host in [leader, follower] {
            let count = while_stalling(&script, host, forwarded_at_once()).await;
            assert_eq!(count, 100, "with stalls of node {host}");
        }
        let count = while_late(&script, &[leader], forwarded_at_once()).await;
        assert!((1..=32).contains(&count), "{count}");
    });
}

#[test]
fn only_a_late_node_reports_congestion_and_not_one_with_slow_disks() {
    check(patient, |mut script| async move {
        let hosts @ [leader, ..] = script.start().await;
        let is_congested = async |host| {
            sleep(ms(1_200)).await;
            let response = script.node(host).acquire(request(0)).await.unwrap();
            response.header.unwrap().congested
        };
        let slow = script.slow_down(&hosts, ms(600));
        assert!(!is_congested(leader).await);
        drop(slow);
        for host in hosts {
            assert!(while_late(&script, &[leader], is_congested(host)).await);
        }
    });
}

#[test]
fn the_status_counts_the_waiters_of_its_connection_that_have_no_turn_yet() {
    let few_proposals = |seed| Scenario {
        flags: vec![("max-in-flight", "16")],
        ..quiet(seed)
    };
    check(few_proposals, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let node = script.node(leader);
        let backlog = async || {
            sleep(ms(100)).await;
            let status = node.status().await.unwrap();
            (status.backlog, status.header.unwrap().congested)
        };
        assert_eq!(backlog().await, (0, false));
        let slow = script.slow_down(&followers, ms(300));
        let waiters = join_all((0..20).map(|_| node.acquire(request(1_000))));
        // One caller gets half of the proposals.
        assert_eq!(join(waiters, backlog()).await.1, (12, true));
        drop(slow);
        assert_eq!(backlog().await, (0, false));
    });
}

/// Clients stay at a leader that reports overload.
#[test]
fn a_full_leader_that_is_cut_off_reports_no_overload() {
    let few_proposals = |seed| Scenario {
        flags: vec![("max-in-flight", "16")],
        ..quiet(seed)
    };
    check(few_proposals, |mut script| async move {
        let [leader, one, other] = script.start().await;
        let _isolated = script.isolate(leader, [one, other]);
        let node = script.node(leader).with_deadline(ms(100));
        let acquire = async |_| node.acquire(request(0)).await.unwrap_err().code();
        let codes = join_all((0..40).map(&acquire)).await;
        assert!(codes.contains(&Code::ResourceExhausted), "{codes:?}");
        sleep(ms(1_000)).await;
        let codes = join_all((0..40).map(&acquire)).await;
        assert!(codes.contains(&Code::Unavailable), "{codes:?}");
        assert!(!codes.contains(&Code::ResourceExhausted), "{codes:?}");
    });
}
