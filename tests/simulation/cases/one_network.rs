//! The network of one machine fails. If another majority could serve, grants resume within ten seconds.

use std::time::{Duration, Instant};

use fencepost::{Client, resource::ResourceName};
use fencepost_proto::v1::AcquireRequest;
use fencepost_testing::{library_locks::hold_lock, size::short_or_full};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::{check, ms, quiet, readiness::assert_ready_for};
use crate::{
    control::{
        Condition::{Filtered, Held, Killed, SlowDisk},
        Host, Imposed, PEER_PORT,
    },
    filters::Filter,
    log,
    scenario::Scenario,
    script::{POLL_INTERVAL, Script, check_ready, expect},
    search::Test,
};

const RECOVERY_BOUND: Duration = Duration::from_secs(10);
const BURST_TIME: Duration = ms(500);
const TTL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Leader,
    Follower,
    /// A follower that is to take over.
    Successor,
}

/// Each filter in each role, with three and with five nodes. Later seeds repeat them with other timings, and every
/// second time in a quiet cluster, where no commit stalls.
const CASES: u64 = Filter::ALL.len() as u64 * 3 * 2;

fn case(seed: u64) -> (Filter, Role, u8) {
    let number = usize::try_from(seed % CASES).unwrap();
    let (round, filter) = (number / Filter::ALL.len(), number % Filter::ALL.len());
    let role = [Role::Leader, Role::Successor, Role::Follower][round % 3];
    (Filter::ALL[filter], role, [3, 5][round / 3])
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn no_filter_at_any_one_node_stops_the_grants() {
    let name = "cases::one_network::no_filter_at_any_one_node_stops_the_grants";
    let scenario = |seed| Scenario {
        nodes: case(seed).2,
        ..quiet(seed)
    };
    Test { name, scenario }.check(0..short_or_full(3, 2 * CASES), run);
}

async fn run(mut script: Script) {
    let case @ (filter, role, nodes) = case(script.control.scenario.seed);
    let leader = script.settle().await;
    let victim = match role {
        Role::Leader => leader,
        _ => (leader + script.rng.byte() % (nodes - 1)) % nodes + 1,
    };
    let (old_client, new_client) = (script.clients.library(), script.clients.library());
    let held = hold_lock(&old_client, &script.clients.recorder, 1, TTL).await;
    sleep(script.rng.millis(0, 10_000)).await;

    let (began, first_term) = (Instant::now(), script.last_term());
    let fault = script.control.impose([Filtered(victim, filter)]);
    let second_fault = match role {
        Role::Successor => script.need_successor(victim, filter).await,
        _ => None,
    };
    let is_quiet = script.control.scenario.seed / CASES % 2 == 1;
    let grants = async {
        if !is_quiet {
            script.burst().await;
        }
        tokio::join!(grant(&old_client, "old"), grant(&new_client, "new"));
    };
    // A client doubles its timeout at each silent node, so a second one can delay it beyond the cluster's recovery.
    let client_bound = RECOVERY_BOUND * (1 + u32::from(second_fault.is_some()));
    let mut grants = Box::pin(timeout(client_bound, grants));
    let granted = match timeout(RECOVERY_BOUND - BURST_TIME, &mut grants).await {
        Ok(granted) => granted,
        Err(_) => {
            let (serves, granted) = tokio::join!(script.burst(), grants);
            assert!(serves, "{case:?}: no node grants");
            granted
        }
    };
    assert!(granted.is_ok(), "{case:?}: a client has no grant");
    log::note("both clients were granted");

    sleep(RECOVERY_BOUND / 2).await;
    let term = script.last_term();
    assert!(
        role != Role::Follower || term == first_term,
        "{case:?}: an election"
    );
    while began.elapsed() < TTL {
        script.burst().await;
        sleep(RECOVERY_BOUND / 2).await;
    }
    assert!(script.burst().await, "{case:?}: no node grants under load");
    assert_eq!(
        script.last_term(),
        term,
        "{case:?}: the leadership moves on"
    );
    assert!(held.check().is_ok(), "{case:?}: the lease was lost");
    drop((fault, second_fault, held));
    script.wait_until_caught_up().await;
}

async fn grant(client: &Client, prefix: &str) {
    for number in 0.. {
        let resource = ResourceName::new(format!("{prefix}/{number}")).unwrap();
        if client.hold(&resource).await.is_ok() {
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Script {
    /// Returns the leader, when the nodes have opened their connections.
    pub(super) async fn settle(&mut self) -> Host {
        self.wait_for_cluster().await;
        self.wait_until_caught_up().await;
        sleep(ms(2_500)).await;
        self.control.leader().unwrap()
    }

    /// The last term that had a leader.
    pub(super) fn last_term(&self) -> Option<u64> {
        let machines = self.control.machines();
        let votes = machines.values().filter_map(|it| it.disk.vote());
        votes
            .filter(|vote| vote.committed)
            .map(|vote| vote.term)
            .max()
    }

    /// Calls each node so often that packets are full. Returns whether any node has answered all its calls.
    pub(super) async fn burst(&self) -> bool {
        let nodes = self.control.node_hosts().into_iter().map(async |host| {
            let node = self.node(host).with_deadline(BURST_TIME);
            let calls = (0..12).map(|number| {
                node.acquire(AcquireRequest {
                    resource: format!("burst/{host}/{number:0150}"),
                    holder: "burst".into(),
                    ttl_ms: 1_000,
                    ..Default::default()
                })
            });
            join_all(calls).await.iter().all(Result::is_ok)
        });
        join_all(nodes).await.contains(&true)
    }

    /// Makes the leader hand over: on request, and with five nodes also because of its own network.
    async fn need_successor(&self, victim: Host, filter: Filter) -> Option<Imposed> {
        let leader = || self.control.leader().unwrap();
        let result = self.node(leader()).transfer_leader(victim.into()).await;
        if !filter.prevents_leading() {
            return None;
        }
        result.unwrap_err();
        self.node(leader()).transfer_leader(0).await.unwrap();
        assert_ne!(leader(), victim);
        let second = Filtered(leader(), Filter::FIREWALL);
        (self.control.scenario.nodes == 5).then(|| self.control.impose([second]))
    }

    async fn assert_no_node_serves(&self, hosts: &[Host], cause: &str) {
        let term = self.last_term();
        self.burst().await;
        sleep(RECOVERY_BOUND).await;
        log::forbid("no node can serve");
        for _ in 0..20 {
            for host in hosts {
                let page = check_ready(*host).await.unwrap_err();
                assert!(page.contains(cause), "node {host}: {page}");
            }
            sleep(ms(400)).await;
        }
        assert_eq!(self.last_term(), term);
    }
}

#[test]
fn a_node_that_accepts_no_new_connections_does_not_take_over() {
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        let (victim, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let _fault = script
            .control
            .impose([Filtered(victim, Filter::NewCallsIn(&[PEER_PORT]))]);
        let refusal = script
            .node(leader)
            .transfer_leader(victim.into())
            .await
            .unwrap_err();
        assert!(refusal.message().contains("firewalls"), "{refusal}");
        for (from, to) in [(leader, other), (other, leader)] {
            script.node(from).transfer_leader(0).await.unwrap();
            assert_eq!(script.control.leader(), Some(to));
        }
    });
}

/// A follower needs to send only small packets.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn the_only_node_whose_large_packets_arrive_takes_over() {
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        let (broken, healthy) = ([leader, leader % 3 + 1], (leader + 1) % 3 + 1);
        let _faults = script
            .control
            .impose(broken.map(|host| Filtered(host, Filter::LargeOut)));
        script.burst().await;
        sleep(ms(6_000)).await;
        assert!(script.burst().await);
        assert_ready_for(ms(6_000), &[healthy]).await;
        assert_eq!(script.control.leader(), Some(healthy));
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn with_a_wrong_mtu_everywhere_all_nodes_name_the_cause_once_nothing_commits() {
    check(quiet, |mut script| async move {
        let (leader, hosts) = (script.settle().await, [1, 2, 3]);
        let faults = script
            .control
            .impose(hosts.map(|host| Filtered(host, Filter::LargeOut)));
        assert_ready_for(ms(7_000), &hosts).await;
        script.assert_no_node_serves(&hosts, "check the MTU").await;
        let status = script.status(leader).await;
        assert!(!status.in_touch && status.header.unwrap().why_no_part.contains("MTU"));
        drop(faults);
        script.wait_until_caught_up().await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_leader_without_a_successor_is_ready_as_long_as_clients_can_call_it() {
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        let peer_port = Filtered(leader, Filter::CallsIn(&[PEER_PORT]));
        let _faults = script.control.impose([Killed(leader % 3 + 1), peer_port]);
        assert_ready_for(ms(8_000), &[leader]).await;
        let _firewall = script.control.impose([Filtered(leader, Filter::FIREWALL)]);
        script
            .assert_no_node_serves(&[leader], "cannot be called")
            .await;
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_leader_with_clients_stays_ready_if_its_only_follower_cannot_call_it() {
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        let firewall = Filtered((leader + 1) % 3 + 1, Filter::CallsOut);
        let _faults = script.control.impose([Killed(leader % 3 + 1), firewall]);
        for _ in 0..5 {
            assert!(script.burst().await);
            assert_ready_for(ms(1_000), &[leader]).await;
        }
    });
}

async fn wait_for_log(text: &str) {
    let is_logged = async {
        while !log::contains(text) {
            sleep(ms(2)).await;
        }
    };
    expect(text, is_logged).await;
}

/// The followers lose each other during the transfer, so the leader wins again.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn the_pause_after_a_failed_transfer_begins_at_its_end() {
    const ATTEMPT: &str = "handing the leadership over";
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
        let firewall = Filtered(leader, Filter::CallsIn(&[PEER_PORT]));
        let _firewall = script.control.impose([firewall]);
        wait_for_log(ATTEMPT).await;
        let split = script.control.impose([Held(one, other), Held(other, one)]);
        wait_for_log("could not transfer leadership").await;
        log::forbid(ATTEMPT);
        drop(split);
        sleep(ms(9_900)).await;
        assert_eq!(script.control.leader(), Some(leader));
    });
}

/// Behind a load balancer, a leader that turns unready gets no call that could show that it works.
#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn a_call_before_the_fault_keeps_a_leader_ready_until_the_next_renewal() {
    check(quiet, |mut script| async move {
        let leader = script.settle().await;
        assert!(script.burst().await);
        let firewall = Filtered((leader + 1) % 3 + 1, Filter::CallsOut);
        let _faults = script.control.impose([Killed(leader % 3 + 1), firewall]);
        assert_ready_for(TTL / 2, &[leader]).await;
        sleep(TTL).await;
        let page = check_ready(leader).await.unwrap_err();
        assert!(page.contains("cannot be called"), "{page}");
    });
}

#[test]
#[ignore = "slow without optimization; `.ci/run simulation` runs it"]
fn slow_disks_everywhere_and_one_firewall_do_not_move_the_leadership() {
    check(quiet, |mut script| async move {
        let (leader, term) = (script.settle().await, script.last_term());
        let _slow = script
            .control
            .impose([1, 2, 3].map(|host| SlowDisk(host, ms(2_500))));
        let _fault = script
            .control
            .impose([Filtered(leader % 3 + 1, Filter::CallsOut)]);
        for _ in 0..4 {
            script.burst().await;
            assert_ready_for(ms(3_000), &[leader]).await;
        }
        assert_eq!(script.last_term(), term);
    });
}
