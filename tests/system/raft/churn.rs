//! Kills, restarts, adds and removes members in random order. A live majority of the members must always have a
//! leader, and no member may shut down by itself.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use fencepost_testing::{
    rng::Rng,
    size::{env_number, seed},
    waiting::wait_until,
};

use crate::{
    harness::{Cluster, NodeSetup, acquire, deadline_in_10s, token},
    membership::add_and_promote,
};

/// The steps of one run, and the number of runs. `FENCEPOST_CHURN_RUNS` overrides the latter.
const STEPS: u32 = 12;
const RUNS: u64 = 2;

/// More voters would only slow the test down.
const VOTERS_MAX: usize = 5;

#[tokio::test]
async fn a_live_majority_has_a_leader_after_any_membership_changes() {
    let first = seed("FENCEPOST_CHURN_SEED");
    for seed in first..first + env_number("FENCEPOST_CHURN_RUNS").unwrap_or(RUNS) {
        println!("FENCEPOST_CHURN_SEED={seed} repeats this run");
        let mut churn = Churn {
            cluster: Cluster::of(3).await,
            down: BTreeMap::new(),
            next_id: 4,
            rng: Rng::new(seed),
        };
        for _ in 0..STEPS {
            churn.step().await;
        }
    }
}

struct Churn {
    cluster: Cluster,
    /// Members that are not running.
    down: BTreeMap<u64, NodeSetup>,
    next_id: u64,
    rng: Rng,
}

impl Churn {
    fn voters(&self) -> usize {
        self.cluster.nodes.len() + self.down.len()
    }

    fn has_majority(&self) -> bool {
        self.cluster.nodes.len() > self.voters() / 2
    }

    async fn step(&mut self) {
        match self.rng.below(4) {
            0 => self.restart_one().await,
            1 if self.has_majority() && self.voters() < VOTERS_MAX => {
                println!("add {}", self.next_id);
                add_and_promote(&mut self.cluster, self.next_id).await;
                self.next_id += 1;
            }
            2 if self.has_majority() => self.remove_one().await,
            _ => self.kill_one().await,
        }
        while !self.has_majority() {
            self.restart_one().await;
        }
        // The grant needs a leader.
        token(&self.cluster.propose(&acquire("r", "h")).await);
        for (id, node) in &self.cluster.nodes {
            let ended = tokio::time::timeout(Duration::ZERO, node.raft.fatal()).await;
            assert!(ended.is_err(), "node {id} shut down by itself: {ended:?}");
        }
    }

    async fn kill_one(&mut self) {
        let ids: Vec<u64> = self.cluster.nodes.keys().copied().collect();
        let id = *self.rng.pick(&ids);
        println!("kill {id}");
        self.down.insert(id, self.cluster.kill(id));
    }

    async fn restart_one(&mut self) {
        let ids: Vec<u64> = self.down.keys().copied().collect();
        if ids.is_empty() {
            return;
        }
        let id = *self.rng.pick(&ids);
        println!("restart {id}");
        let setup = self.down.remove(&id).unwrap();
        self.cluster.restart(&setup).await;
    }

    /// Removes a member, alive or dead, if the cluster allows it.
    async fn remove_one(&mut self) {
        let running = self.cluster.nodes.keys();
        let ids: Vec<u64> = running.chain(self.down.keys()).copied().collect();
        let id = *self.rng.pick(&ids);
        println!("remove {id}");
        let end = Instant::now() + Duration::from_secs(20);
        loop {
            let leader = self.cluster.leader().await;
            match leader.raft.remove_node(id, deadline_in_10s()).await {
                Ok(()) => break,
                Err(fencepost_server::raft::ChangeError::Refused(why)) => {
                    println!("refused: {why}");
                    return;
                }
                // The leader removed itself, or was replaced: retry on the next one.
                Err(error) => assert!(Instant::now() < end, "{error}"),
            }
        }
        self.down.remove(&id);
        if self.cluster.nodes.contains_key(&id) {
            self.cluster.kill(id);
        }
        wait_until("another one leads", || {
            self.cluster.nodes.values().any(|node| node.is_leader())
        })
        .await;
    }
}
