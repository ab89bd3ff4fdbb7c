//! Scripted cases, mostly on three nodes with the default settings. Simulated time makes them quick, and their bounds exact.

mod early_grants;
mod elections;
mod floors;
mod forming;
mod frozen_waiters;
mod invalid_calls;
mod late_nodes;
mod leases;
mod levels;
mod members;
mod moves;
mod one_network;
mod operator;
mod outcomes;
mod pauses;
mod readiness;
mod reads;
mod refused_changes;
mod restarts;
mod revocations;
mod round_trips;
mod slow_disks;
mod snapshots;
mod successors;
mod tickets;
mod traffic;
mod transfers;
mod waiters;

use std::{thread, time::Duration};

use fencepost_proto::v1::StatusResponse;
use fencepost_testing::{
    history::Outcome,
    nodes::client::NodeClient,
    size::short_or_full,
    test_client::{LockRequest, TestClient},
};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::{
    clients::node_clients,
    control::{
        Condition::{Held, Killed, SlowDisk},
        Host, Imposed,
    },
    judge,
    members::MemberChange,
    scenario::Scenario,
    script::{Script, expect},
    search::Test,
};

/// Longer than any case.
pub(crate) const LONG: Duration = Duration::from_secs(600);

/// The seeds decide the order of events.
fn check<F: Future<Output = ()> + Send + 'static>(
    scenario: fn(u64) -> Scenario,
    script: fn(Script) -> F,
) {
    let thread = thread::current();
    let name = thread.name().expect("it has the name of the test");
    Test { name, scenario }.check(0..short_or_full(1, 2), script);
}

pub(crate) fn quiet(seed: u64) -> Scenario {
    Scenario {
        nodes: 3,
        flags: Vec::new(),
        replace_after: None,
        step: Duration::from_millis(4),
        latency: Duration::from_millis(2),
        sync_time: Duration::from_millis(2),
        member_change: None,
        avoids_leading: Vec::new(),
        old_nodes: Vec::new(),
        ..Scenario::new(seed)
    }
}

/// With the timeouts that the guide gives for round trips of 300 ms. Few heartbeats and steps keep long cases quick.
fn patient(seed: u64) -> Scenario {
    Scenario {
        flags: vec![
            ("heartbeat", "200ms"),
            ("election-min", "3s"),
            ("election-max", "6s"),
        ],
        step: ms(8),
        ..quiet(seed)
    }
}

/// Node 4 runs, and waits to be added.
fn with_blank_node(seed: u64) -> Scenario {
    Scenario {
        member_change: Some(MemberChange::AddAndRemove),
        ..quiet(seed)
    }
}

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

impl Script {
    /// Returns the leader and its followers.
    async fn start(&mut self) -> [Host; 3] {
        self.wait_for_cluster().await;
        self.grant().await;
        let mut hosts = [1, 2, 3];
        hosts.sort_by_key(|host| Some(*host) != self.control.leader());
        hosts
    }

    /// Waits for a new grant, from any node.
    pub(crate) async fn grant(&mut self) {
        let mut client = self.clients.test_client(0);
        let mut request = client.request("any", "anyone", LONG);
        acquire(&mut client, &mut request).await;
    }

    fn node(&self, host: Host) -> NodeClient {
        let nodes = node_clients(&self.control);
        nodes[usize::from(host) - 1].with_deadline(Duration::from_secs(20))
    }

    pub(crate) async fn status(&self, host: Host) -> StatusResponse {
        self.node(host).status().await.unwrap()
    }

    fn slow_down(&self, hosts: &[Host], sync: Duration) -> Imposed {
        self.control
            .impose(hosts.iter().map(|host| SlowDisk(*host, sync)))
    }

    fn isolate(&self, host: Host, others: [Host; 2]) -> Imposed {
        let links = others.map(|other| [Held(host, other), Held(other, host)]);
        self.control.impose(links.concat())
    }

    async fn until(&self, what: &str, is_done: impl Fn() -> bool) {
        expect(what, async {
            while !is_done() {
                sleep(ms(1)).await;
            }
        })
        .await;
    }

    /// Kills the node, and returns when it has started again.
    async fn restart(&self, host: Host) {
        let killed = self.control.impose([Killed(host)]);
        sleep(ms(20)).await;
        drop(killed);
        expect("the node starts", self.wait_for(&[host], |_| true)).await;
    }

    /// Commits this many entries at once.
    async fn fill_log(&self, leader: Host, entries: usize) {
        let node = self.node(leader);
        let grants = join_all((0..entries).map(|_| node.try_grant("filler", 600_000))).await;
        assert!(grants.iter().all(Option::is_some));
    }

    /// Commits entries until a node that is absent now needs a snapshot.
    async fn purge_log(&self, leader: Host) {
        let last = self.status(leader).await.last_log_index;
        expect("the log is purged", async {
            while self.status(leader).await.purged_index <= last {
                self.fill_log(leader, 8).await;
            }
        })
        .await;
    }

    /// Applies all checks. No fault may be left.
    pub(crate) async fn verify(&mut self) {
        let info = self.probe().await;
        self.wait_until_caught_up().await;
        judge::apply_all_checks(&self.history(info));
        self.check_members().await;
    }
}

/// Returns the token.
async fn acquire(client: &mut TestClient, request: &mut LockRequest) -> u64 {
    client.attempt_timeout = Some(Duration::from_secs(4));
    match expect("a grant", client.acquire(request, LONG)).await {
        Outcome::Granted(granted) => granted.token,
        other => panic!("client {} was not granted: {other:?}", client.id),
    }
}
