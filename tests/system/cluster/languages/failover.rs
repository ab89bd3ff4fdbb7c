//! Waiters keep their positions, and holders their locks, when nodes fail.

use std::time::Duration;

use fencepost_testing::{
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};
use tokio::time::sleep;

use super::{
    commands::{LONG, unique},
    fixture::{Fixture, POLL_PAUSE},
    language::Language,
    time_to_stop::{NOTICE, TTL},
    trials::meets_deadline,
};

/// What happens to the node at which the client waits.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    FrozenFollower,
    /// It still answers clients, but reaches no other node.
    IsolatedFollower,
    FrozenLeader,
    KilledLeader,
}

pub(super) async fn failed_nodes(language: Language) {
    use Fault::*;
    let mut cluster = Cluster::new(3).await;
    cluster.attach_relays();
    let mut fixture = Fixture::new(language, &cluster.endpoints(), cluster).await;
    calls_follow_the_leader(&fixture).await;
    for fault in [FrozenFollower, IsolatedFollower, FrozenLeader, KilledLeader] {
        a_waiter_and_a_holder_survive(&mut fixture, fault).await;
    }
    a_grant_of_a_frozen_leader_is_claimed(&mut fixture).await;
    for fault in [FrozenLeader, KilledLeader] {
        a_failover_gives_no_notice(&mut fixture, fault).await;
    }
}

async fn calls_follow_the_leader(
    fixture @ Fixture {
        driver, cluster, ..
    }: &Fixture,
) {
    let forwarded = async |node| fixture.metric(node, "fencepost_forwarded_in_total").await;
    for node in cluster.initial_members() {
        eventually(
            "the client calls the leader directly",
            TIMEOUT,
            async || {
                make_leader(cluster, node).await;
                let (resource, before) = (unique("direct"), forwarded(node).await);
                driver.hold(&resource, LONG).await;
                driver.release_held(&resource).await;
                (forwarded(node).await == before).then_some(())
            },
        )
        .await;
    }
}

pub(super) async fn a_waiter_and_a_holder_survive(fixture: &mut Fixture, fault: Fault) {
    meets_deadline(&format!("{fault:?}"), async || {
        let held = unique("held");
        fixture.driver.hold(&held, Duration::from_secs(9)).await;
        let awaited = fixture.enqueue("awaited").await;
        let node = prepare(fixture, fault).await;
        inject(fixture, fault, node);
        let renewals = fixture.wait_for_grant(&held).await.renewals;
        fixture.wait_for_renewal(&held, renewals).await;
        fixture.driver.release_held(&held).await;
        eventually("the waiter moves or is removed", TIMEOUT, async || {
            let has_moved = node_of_waiter(fixture).await.is_some();
            (has_moved || fixture.inspect(&awaited).await.queue == 0).then_some(())
        })
        .await;
        if fixture.kept_position(&awaited).is_err() {
            // It may still wait at the failed node.
            repair(fixture, fault).await;
        }
        fixture.vacate(&awaited).await;
        fixture.expect_claimed(&awaited).await;
        repair(fixture, fault).await;
        fixture.kept_position(&awaited)
    })
    .await;
}

/// The first renewal must find the next leader within the 2 s of a grant from the queue.
async fn a_grant_of_a_frozen_leader_is_claimed(fixture: &mut Fixture) {
    let fault = Fault::FrozenLeader;
    meets_deadline("a leader frozen after the grant", async || {
        let awaited = fixture.enqueue("granted").await;
        let node = prepare(fixture, fault).await;
        // The response waits in the socket until the leader is frozen.
        fixture.driver.process.pause_and_wait();
        fixture.vacate(&awaited).await;
        fixture.inspect(&awaited).await;
        inject(fixture, fault, node);
        fixture.driver.process.resume();
        fixture.expect_claimed(&awaited).await;
        repair(fixture, fault).await;
        fixture.kept_position(&awaited)
    })
    .await;
}

/// The leader fails at the worst time, just before a renewal.
async fn a_failover_gives_no_notice(fixture: &mut Fixture, fault: Fault) {
    meets_deadline(&format!("no notice at a {fault:?}"), async || {
        let (resource, leader) = (
            unique("unnoticed"),
            fixture.cluster.wait_until_ready().await,
        );
        fixture.driver.hold(&resource, TTL).await;
        fixture.driver.ask_for_notice(&resource, NOTICE).await;
        sleep(TTL * 3 / 10).await;
        inject(fixture, fault, leader);
        // Until shortly after the time of the notice.
        sleep(TTL * 8 / 10 - NOTICE).await;
        let notices = fixture.driver.notices(&resource);
        fixture.driver.release(&resource).await;
        repair(fixture, fault).await;
        match notices {
            0 => Ok(()),
            _ => Err("the failover caused a notice".into()),
        }
    })
    .await;
}

/// Two of five nodes fail. `benches/clients` has a failover with more leases, on optimized nodes.
pub(super) async fn many_leases_on_five_nodes(language: Language) {
    let (count, ttl) = (200, Duration::from_secs(15));
    let mut cluster = Cluster::new(5).await;
    // On a busy machine, bursts of calls and the default timeouts would cause one election after another.
    let burst = 10;
    cluster.set_flag("heartbeat", "200ms");
    cluster.set_flag("election-min", "600ms");
    cluster.set_flag("election-max", "1200ms");
    let mut fixture = Fixture::new(language, &cluster.endpoints(), cluster).await;
    let ids: Vec<_> = (0..count / burst).map(|n| format!("many/{n}/")).collect();
    for id in &ids {
        fixture.driver.hold_many(id, burst, ttl).await;
    }
    let leader = fixture.cluster.wait_until_ready().await;
    inject(&mut fixture, Fault::FrozenFollower, leader % 5 + 1);
    inject(&mut fixture, Fault::KilledLeader, leader);
    // After this time, each lease depends on a renewal by the new leader.
    sleep(ttl).await;
    let driver = &fixture.driver;
    for id in &ids {
        assert_eq!(driver.losses(id), 0, "lost leases");
        assert!(driver.check(id).await, "{id} fails its check");
    }
    let live = fixture
        .metric(fixture.healthy_nodes()[0], "fencepost_live_leases")
        .await;
    assert!(live >= count, "only {live} leases are live");
    let threads = driver.process.status("Threads");
    assert!(threads < count, "{threads} threads for {count} leases");
}

/// Returns the node at which the client waits, after giving it the role for the fault. A client chooses its own node,
/// but its call stays there when the leadership moves.
async fn prepare(fixture: &Fixture, fault: Fault) -> u64 {
    let must_lead = matches!(fault, Fault::FrozenLeader | Fault::KilledLeader);
    eventually("the node of the waiter has its role", TIMEOUT, async || {
        let node = node_of_waiter(fixture).await?;
        if (fixture.cluster.agreed_leader().await? == node) == must_lead {
            return Some(node);
        }
        let leader = if must_lead { node } else { node % 3 + 1 };
        make_leader(&fixture.cluster, leader).await;
        None
    })
    .await
}

async fn node_of_waiter(fixture: &Fixture) -> Option<u64> {
    for node in fixture.healthy_nodes() {
        if fixture.metric(node, "fencepost_waiting_calls").await > 0 {
            return Some(node);
        }
    }
    sleep(POLL_PAUSE).await;
    None
}

pub(super) async fn make_leader(cluster: &Cluster, node: u64) {
    eventually("the leadership moves", TIMEOUT, async || {
        let leader = cluster.agreed_leader().await?;
        if leader != node {
            cluster.client(leader).transfer_leader(node).await.ok()?;
        }
        (leader == node).then_some(())
    })
    .await;
}

pub(super) fn inject(
    Fixture {
        cluster, failed, ..
    }: &mut Fixture,
    fault: Fault,
    node: u64,
) {
    failed.insert(node);
    match fault {
        Fault::FrozenFollower | Fault::FrozenLeader => cluster.process(node).pause_and_wait(),
        Fault::KilledLeader => cluster.kill(node),
        Fault::IsolatedFollower => {
            for other in cluster.initial_members() {
                cluster.relays().hold(node, other);
                cluster.relays().hold(other, node);
            }
        }
    }
}

pub(super) async fn repair(
    Fixture {
        cluster, failed, ..
    }: &mut Fixture,
    fault: Fault,
) {
    while let Some(node) = failed.pop_first() {
        match fault {
            Fault::FrozenFollower | Fault::FrozenLeader => cluster.process(node).resume(),
            Fault::KilledLeader => cluster.start(node),
            Fault::IsolatedFollower => cluster.relays().release_all(),
        }
    }
    cluster.wait_until_ready().await;
    cluster.wait_until_caught_up().await;
}
