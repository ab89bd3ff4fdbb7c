//! Partitions between the nodes. In most of them, clients still reach all nodes.

use std::time::{Duration, Instant};

use fencepost::{Client, Options};
use fencepost_testing::{
    history::recorder::Recorder, library_locks::hold_lock, nodes::Cluster, waiting::eventually,
};
use futures_util::future::join_all;

use crate::{
    chaos::RECOVERY_BOUND,
    fixture::{SAFETY_CHECKS, verify_history},
};

/// The longest time that a call may take after the election: three seconds, doubled for busy machines.
const CALL_MAX: Duration = Duration::from_secs(6);

/// The shape of a partition. At least one node always reaches a majority in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Partition {
    /// The leader has no connection to other nodes.
    LeaderIsolated,
    /// The cluster is split, and the leader is in the smaller part.
    Halves,
    /// Each node is connected only to its two neighbours.
    Ring,
    /// Two groups share one node, which is not the leader.
    Bridge,
    /// The leader reaches only one node, and that node reaches a majority. The leader's heartbeats must not
    /// prevent an election (openraft#2080).
    LeaderBehindBridge,
    /// The leader receives everything, but nothing that it sends arrives.
    LeaderCannotSend,
    /// The leader receives nothing, but everything that it sends arrives.
    LeaderCannotReceive,
    /// All nodes are connected, but clients cannot reach the leader.
    LeaderWithoutClients,
}

impl Partition {
    pub(crate) const ALL: [Self; 8] = [
        Self::LeaderIsolated,
        Self::Halves,
        Self::Ring,
        Self::Bridge,
        Self::LeaderBehindBridge,
        Self::LeaderCannotSend,
        Self::LeaderCannotReceive,
        Self::LeaderWithoutClients,
    ];

    /// The links to cut in a cluster of nodes 1 to `size`, as pairs of sender and receiver. 0 means the clients.
    pub(crate) fn cut_links(self, leader: u64, size: u64) -> Vec<(u64, u64)> {
        if self == Self::LeaderWithoutClients {
            return vec![(0, leader), (leader, 0)];
        }
        let node = |offset: u64| (leader - 1 + offset) % size + 1;
        let pairs = (0..size).flat_map(|from| (0..size).map(move |to| (from, to)));
        pairs
            .filter(|(from, to)| from != to && !self.is_connected(*from, *to, size))
            .map(|(from, to)| (node(from), node(to)))
            .collect()
    }

    /// Returns whether the link works. Nodes are numbered from the leader, which is 0.
    fn is_connected(self, from: u64, to: u64, size: u64) -> bool {
        let (low, high) = (from.min(to), from.max(to));
        let half = size / 2;
        match self {
            Self::LeaderIsolated => low > 0,
            Self::Halves => (from < half) == (to < half),
            Self::Ring => high - low == 1 || high - low == size - 1,
            Self::Bridge => low == 1 || high == 1 || (from <= half) == (to <= half),
            Self::LeaderBehindBridge => high == 1 || low > 0 && high < size - 1,
            Self::LeaderCannotSend => from != 0,
            Self::LeaderCannotReceive => to != 0,
            Self::LeaderWithoutClients => true,
        }
    }
}

/// Applies all partitions to one cluster. Clients that know all nodes must be granted within ten seconds, and
/// quickly from then on, whichever node they call first (etcd#8308). The cluster must then recover by itself.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connected_majority_continues_in_every_partition() {
    let mut cluster = Cluster::with_network(5).await;
    cluster.start_and_wait().await;
    let recorder = Recorder::new();
    let endpoints = cluster.endpoints();
    let connect = |_| Client::connect(endpoints.split(','), Options::default()).unwrap();
    // More clients than nodes. They start at different nodes, some of them at an isolated one.
    let clients: Vec<Client> = (0..10).map(connect).collect();
    let mut number = 0;
    for partition in Partition::ALL {
        let leader = cluster.wait_until_ready().await;
        cluster.network().cut_links(partition.cut_links(leader, 5));
        let cut = Instant::now();
        number += 1;
        let first = hold_lock(&clients[0], &recorder, number, CALL_MAX);
        let first = tokio::time::timeout(RECOVERY_BOUND, first).await;
        drop(first.unwrap_or_else(|_| {
            panic!("{partition:?}: nothing granted within {RECOVERY_BOUND:?}")
        }));
        let elected = cut.elapsed();

        let calls = clients.iter().map(|client| {
            number += 1;
            time_to_grant(client, &recorder, number)
        });
        let calls: Vec<_> = calls.collect();
        let longest = join_all(calls).await.into_iter().max();
        let longest = longest.expect("there are clients");
        cluster.network().cut_links([]);
        let healed = Instant::now();
        let what = format!("{partition:?}: the cluster recovers");
        eventually(&what, RECOVERY_BOUND, async || {
            cluster.agreed_leader().await
        })
        .await;
        println!(
            "{partition:?}: first grant after {elected:?}, then within {longest:?}; recovered after {:?}",
            healed.elapsed()
        );
        assert!(longest < CALL_MAX, "{partition:?}: a call took {longest:?}");
        assert_eq!(cluster.take_exited(), None, "{partition:?}: a node exited");
    }
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

/// The leader's heartbeats arrive in both cases. The simulation tries more kinds of filters, with exact bounds.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_behind_a_firewall_or_a_wrong_mtu_gives_way() {
    let mut cluster = Cluster::with_network(3).await;
    cluster.start_all();
    let recorder = Recorder::new();
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    for (number, is_firewall) in [(1, true), (2, false)] {
        cluster.wait_until_caught_up().await;
        let leader = cluster.wait_until_ready().await;
        let (address, follower) = (cluster.layout.peer_address(leader), leader % 3 + 1);
        let (ip, port) = (address.ip(), address.port());
        cluster.network().drop_packets(Some(&match is_firewall {
            true => format!("ip daddr {ip} tcp dport {port}"),
            false => format!("ip daddr {ip} meta length gt 1450"),
        }));
        eventually("another node leads", 2 * RECOVERY_BOUND, async || {
            let known = cluster.status(follower).await?.header?.leader?;
            (known.node_id != leader).then_some(())
        })
        .await;
        drop(hold_lock(&client, &recorder, number, CALL_MAX).await);
        cluster.network().drop_packets(None);
    }
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

async fn time_to_grant(client: &Client, recorder: &Recorder, number: u32) -> Duration {
    let start = Instant::now();
    drop(hold_lock(client, recorder, number, CALL_MAX).await);
    start.elapsed()
}

#[test]
fn every_partition_leaves_one_node_connected_to_a_majority() {
    for (size, partition) in [3, 5]
        .into_iter()
        .flat_map(|size| Partition::ALL.map(|one| (size, one)))
    {
        let cut = partition.cut_links(2, size);
        let reaches = |one, other| !cut.contains(&(one, other)) && !cut.contains(&(other, one));
        let connected = |one| (1..=size).filter(|other| reaches(one, *other)).count() as u64;
        assert!(
            (1..=size).any(|one| connected(one) > size / 2),
            "{partition:?} of {size}"
        );
        let is_unbroken = partition == Partition::Ring && size == 3;
        assert_eq!(cut.is_empty(), is_unbroken, "{partition:?} of {size}");
    }
}
