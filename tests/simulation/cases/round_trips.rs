//! Hand-overs and first calls take no more round trips than they need.

use std::time::Duration;

use fencepost::{Client, Options, grant::Ttl};
use fencepost_proto::v1::RenewItem;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::{LONG, check, ms, quiet};
use crate::{
    control::Condition::{Delayed, Killed, PoweredOff},
    scenario::Scenario,
};

/// The delay of the replies of the followers. Each differs from it by up to a half.
const ROUND_TRIP: Duration = ms(40);

fn instant(seed: u64) -> Scenario {
    Scenario {
        step: ms(1),
        latency: ms(0),
        sync_time: ms(0),
        ..quiet(seed)
    }
}

/// Returns the mean time of a hand-over among three holders of a lock, in commits. A release shows what a commit takes.
async fn hand_over(client: &Client, lock: u32, ttl: Ttl) -> f64 {
    const TURNS: u32 = 6;
    // The locks must not run in step, or their claims would share a batch.
    sleep(ROUND_TRIP * lock / 8).await;
    let resource = format!("hot/{lock}").parse().unwrap();
    let holder = async |_| {
        let mut turns = Vec::new();
        for _ in 0..TURNS {
            let held = client.hold(&resource).ttl(ttl).wait(LONG).await.unwrap();
            let start = Instant::now();
            held.release().await.unwrap();
            turns.push((start, start.elapsed()));
        }
        turns
    };
    let mut turns = join_all((0..3).map(holder)).await.concat();
    turns.sort();
    let (last_start, _) = turns.pop().unwrap();
    let releases = turns.iter().map(|(_, release)| *release).sum();
    (last_start - turns[0].0).div_duration_f64(releases)
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn eight_hot_locks_pass_on_in_one_commit_even_with_a_claim() {
    check(instant, |mut script| async move {
        let [_, followers @ ..] = script.start().await;
        let client = script.clients.library();
        let delays = followers.map(|host| Delayed(host, ROUND_TRIP));
        let _far = script.control.impose(delays);
        // The leader makes early grants once it has measured the distance.
        sleep(ms(2_500)).await;
        for ttl_ms in [2_000, 2_001, 30_000] {
            let ttl = Ttl::from_ms(ttl_ms).unwrap();
            for took in join_all((0..8).map(|lock| hand_over(&client, lock, ttl))).await {
                assert!((took - 1.0).abs() < 0.2, "{ttl}: {took}");
            }
        }
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_free_shared_lock_takes_one_commit_on_either_side() {
    check(instant, |mut script| async move {
        let [_, followers @ ..] = script.start().await;
        let (client, name) = (script.clients.library(), "catalog".parse().unwrap());
        client.inspect(&name).await.unwrap();
        let delays = followers.map(|host| Delayed(host, ROUND_TRIP));
        let _far = script.control.impose(delays);
        // A release shows what a commit takes.
        let [mut holds, mut releases] = [Duration::ZERO; 2];
        for _ in 0..10 {
            let start = Instant::now();
            let shared = client.hold_shared(&name).await.unwrap();
            let shared_at = Instant::now();
            shared.release().await.unwrap();
            let free_at = Instant::now();
            let exclusive = client.hold_exclusive(&name).await.unwrap();
            let exclusive_at = Instant::now();
            exclusive.release().await.unwrap();
            holds += (shared_at - start) + (exclusive_at - free_at);
            releases += (free_at - shared_at) + exclusive_at.elapsed();
        }
        let commits = holds.div_duration_f64(releases);
        assert!(commits < 1.3, "{commits}");
    });
}

#[test]
fn ordinary_renewals_still_wait_for_the_previous_batch() {
    check(instant, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let node = script.node(leader);
        let grant = node.inspect("any").await.unwrap().grant.unwrap();
        let item = RenewItem {
            resource: grant.resource,
            holder: grant.holder,
            token: grant.token.unwrap().value,
            ttl_ms: 0,
            finished: false,
        };
        let delays = followers.map(|host| Delayed(host, ROUND_TRIP));
        let _far = script.control.impose(delays);
        let before = script.status(leader).await.last_log_index;
        let renew = async |number| {
            sleep(ROUND_TRIP * number / 20).await;
            node.renew(item.clone()).await.unwrap();
        };
        join_all((0..8).map(renew)).await;
        assert_eq!(script.status(leader).await.last_log_index, before + 2);
    });
}

#[test]
fn with_a_cluster_id_the_first_call_waits_for_no_node_that_is_off() {
    check(instant, |mut script| async move {
        let [leader, _, off] = script.start().await;
        let id = script.status(leader).await.header.unwrap().cluster_id;
        let _off = script.control.impose([Killed(off), PoweredOff(off)]);
        sleep(ms(500)).await;
        let pinned = Options::default().cluster(id.parse().unwrap());
        for (options, range) in [(pinned, 0..50), (Options::default(), 200..250)] {
            let (client, start) = (script.clients.library_with(options), Instant::now());
            let held = client.hold(&"job".parse().unwrap()).await.unwrap();
            held.release().await.unwrap();
            let took = start.elapsed();
            assert!(range.contains(&took.as_millis()), "{took:?}");
        }
    });
}

/// Packets of one connection keep their order, so in this network more of them also mean longer delays.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_read_waits_for_no_earlier_round_of_heartbeats() {
    check(instant, |mut script| async move {
        let [leader, followers @ ..] = script.start().await;
        let node = script.node(leader);
        let delays = followers.map(|host| Delayed(host, ROUND_TRIP));
        let _far = script.control.impose(delays);
        // The leader measures the new distance.
        sleep(ms(6_000)).await;
        let mean_of_caller = async |number: u32| {
            const READS: u32 = 10;
            let mut took = Duration::ZERO;
            for turn in 0..READS {
                sleep(ROUND_TRIP + ms(u64::from((number * 37 + turn * 53) % 80))).await;
                let start = Instant::now();
                node.inspect("any").await.unwrap();
                took += start.elapsed();
            }
            took / READS
        };
        for callers in [8, 64] {
            let means = join_all((0..callers).map(mean_of_caller)).await;
            let mean = means.iter().sum::<Duration>() / callers;
            let round_trips = mean.div_duration_f64(ROUND_TRIP);
            assert!(round_trips < 1.5, "{callers} callers: {round_trips}");
        }
    });
}
