//! A cluster on simulated disks, and the grants that it must not lose.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_testing::{
    disk::Loss,
    history::{Outcome, recorder::Recorder},
    nodes::Cluster,
    rng::Rng,
    size::{env_number, seed},
    test_client::TestClient,
    waiting::{TIMEOUT, eventually},
    workload::client::{self, RunState},
};
use tokio::task::JoinHandle;

use crate::fixture::test_client;

/// A TTL that does not end during a test.
const HOUR: Duration = Duration::from_secs(3_600);

/// A cluster on simulated disks, with all grants that it acknowledged.
pub(crate) struct DurabilityTest {
    pub(crate) cluster: Cluster,
    pub(crate) recorder: Recorder,
    pub(crate) holder: TestClient,
    pub(crate) grants: Vec<(String, u64)>,
    pub(crate) rng: Rng,
}

/// The random numbers of a run. Prints the seed.
pub(crate) fn seeded_rng() -> Rng {
    Rng::new(seed("FENCEPOST_POWER_SEED"))
}

/// The number of power cuts in a test.
pub(crate) fn cut_count(default: u64) -> u64 {
    env_number("FENCEPOST_POWER_CUTS").unwrap_or(default)
}

impl DurabilityTest {
    /// Three nodes that are not running yet.
    pub(crate) async fn new(rng: Rng) -> Self {
        let mut cluster = Cluster::new(3).await;
        // A low limit, so that the nodes often take snapshots and purge the log.
        cluster.set_flag("snapshot-entries", "100");
        cluster.attach_disks();
        let recorder = Recorder::new();
        let holder = test_client(&cluster, &recorder, 1, Duration::from_millis(500));
        Self {
            cluster,
            recorder,
            holder,
            grants: Vec::new(),
            rng,
        }
    }

    /// Three nodes that are ready.
    pub(crate) async fn start(rng: Rng) -> Self {
        let mut test = Self::new(rng).await;
        test.restart_and_check().await;
        test
    }

    /// Acquires another resource, which must never be lost.
    pub(crate) async fn grant(&mut self) {
        let resource = format!("kept-{}", self.grants.len());
        let mut request = self.holder.request(&resource, "holder", HOUR);
        match self.holder.acquire(&mut request, TIMEOUT).await {
            Outcome::Granted(granted) => self.grants.push((resource, granted.token)),
            other => panic!("{resource} was not granted: {other:?}"),
        }
    }

    /// Starts all stopped nodes and waits until the cluster has recovered by itself. Then verifies that no grant
    /// is missing, and that the cluster can grant.
    pub(crate) async fn restart_and_check(&mut self) {
        self.cluster.start_all();
        let cluster = &mut self.cluster;
        eventually("all nodes have recovered", 2 * TIMEOUT, async || {
            if let Some((node, code)) = cluster.take_exited() {
                panic!("node {node} exited with code {code}");
            }
            cluster.agreed_leader().await
        })
        .await;
        self.grant().await;
        let missing = self.missing_grants().await;
        assert!(
            missing.is_empty(),
            "acknowledged grants are missing: {missing:?}"
        );
    }

    /// Returns the grants that the cluster no longer has.
    pub(crate) async fn missing_grants(&mut self) -> Vec<(String, u64)> {
        let mut missing = Vec::new();
        for (resource, token) in &self.grants {
            let holder = &mut self.holder;
            let token_now = eventually(
                "the cluster returns the current grant",
                TIMEOUT,
                async || match holder.inspect(resource).await {
                    Outcome::Inspected(token_now) => Some(token_now),
                    _ => None,
                },
            )
            .await;
            if token_now != Some(*token) {
                missing.push((resource.clone(), *token));
            }
        }
        missing
    }

    /// Returns the leader and the two other nodes, these in random order.
    pub(crate) async fn roles(&mut self) -> (u64, u64, u64) {
        let leader = self.cluster.wait_until_ready().await;
        let mut others: Vec<u64> = self
            .cluster
            .initial_members()
            .filter(|node| *node != leader)
            .collect();
        self.rng.shuffle(&mut others);
        (leader, others[0], others[1])
    }

    /// Waits until a flush of this node hangs, and then for a random time. Returns false if the cluster has a
    /// leader and no flush hangs.
    pub(crate) async fn wait_for_hang(&mut self, node: u64) -> bool {
        let cluster = &self.cluster;
        let is_hanging = eventually(
            "a flush hangs or the cluster is ready",
            TIMEOUT,
            async || {
                if cluster.disk(node).is_hanging() {
                    return Some(true);
                }
                cluster.agreed_leader().await.map(|_| false)
            },
        )
        .await;
        // Other nodes can still hear from this one while its flush hangs.
        tokio::time::sleep(self.rng.millis(0, 700)).await;
        is_hanging
    }

    /// Makes a leader without followers append an entry.
    pub(crate) async fn append_without_quorum(&mut self, leader: u64) {
        let (cluster, holder) = (&self.cluster, &mut self.holder);
        let last_index = async || Some(cluster.status(leader).await?.last_log_index);
        let before = eventually("the leader responds", TIMEOUT, last_index).await;
        let node = cluster
            .client(leader)
            .with_deadline(Duration::from_millis(500));
        let mut request = holder.request("not-committed", "nobody", HOUR);
        let pending = holder.spawn_send(&mut request, node);
        eventually("the leader appends an entry", TIMEOUT, async || {
            last_index().await.filter(|last_index| *last_index > before)
        })
        .await;
        pending.abort();
    }

    /// Cuts the power of this node or, in a third of the cases, of all nodes.
    pub(crate) fn cut_power(&mut self, node: u64) {
        let all: Vec<u64> = self.cluster.initial_members().collect();
        let nodes = if self.rng.one_in(3) { all } else { vec![node] };
        let loss = match self.rng.one_in(3) {
            true => Loss::Unflushed,
            false => Loss::Partial(self.rng.fork(0)),
        };
        self.cluster.cut_power(&nodes, &loss);
    }

    /// Starts clients that acquire, wait and renew until [`BackgroundLoad::stop`].
    pub(crate) fn start_load(&mut self) -> BackgroundLoad {
        let state = RunState::default();
        let mut start_client = |number: u32| {
            let nodes = self.holder.nodes.clone();
            let rng = Rng::new(self.rng.next());
            let client = TestClient::new(number, nodes, self.recorder.clone(), rng);
            tokio::spawn(client::run(client, state.clone()))
        };
        let clients = (2..6).map(&mut start_client).collect();
        BackgroundLoad { state, clients }
    }
}

pub(crate) struct BackgroundLoad {
    state: RunState,
    clients: Vec<JoinHandle<()>>,
}

impl BackgroundLoad {
    pub(crate) async fn stop(self) {
        self.state.stop.store(true, Ordering::Relaxed);
        for client in self.clients {
            client.await.expect("a client panicked");
        }
    }
}
