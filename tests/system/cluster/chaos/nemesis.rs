//! The nemesis: it injects the faults of a schedule, heals them, and waits until the cluster has recovered.

use std::{
    sync::atomic::Ordering,
    time::{Duration, Instant},
};

use fencepost_testing::{
    disk::Loss,
    history::{Invocation, Timestamp, recorder::Recorder},
    nodes::Cluster,
    rng::Rng,
    waiting::{TIMEOUT, eventually},
    workload::client::RunState,
};

use super::{
    RECOVERY_BOUND,
    schedule::{Fault, FaultKind},
};
use crate::{
    hostile::{self, Target},
    partitions::Partition,
};

const FLAPS: u32 = 6;
/// The bandwidth of a slow link: a tenth of what a busy leader needs.
const SLOW_KBIT: u32 = 400;

/// The number of grants between two faults, so that each fault hits a busy cluster.
pub(super) const GRANTS_BETWEEN_FAULTS: u64 = 25;

/// A fault, with the times of its start and its end.
#[derive(Clone, Copy, Debug)]
pub(crate) struct InjectedFault {
    pub(crate) fault: Fault,

    pub(crate) started_at: Timestamp,
    pub(crate) healed_at: Timestamp,
}

pub(crate) struct Nemesis<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) recorder: &'a Recorder,
    pub(crate) state: &'a RunState,
    /// Determines the details of faults: links, delays, and what the disks lose.
    pub(crate) rng: Rng,
}

impl Nemesis<'_> {
    /// Injects and heals one fault. The cluster is healthy before and after it.
    pub(crate) async fn inject(&mut self, fault: Fault) -> InjectedFault {
        let leader = self.cluster.wait_until_ready().await;
        let started_at = self.recorder.now();
        self.start(fault.kind, leader).await;
        self.sustain(fault, leader).await;
        match fault.kind {
            FaultKind::PauseLeader => self.cluster.process(leader).resume(),
            FaultKind::Partition(_)
            | FaultKind::LongIsolation
            | FaultKind::RestartIsolatedLeader
            | FaultKind::Flapping => {
                self.cluster.network().cut_links([]);
            }
            FaultKind::SlowLink => self.cluster.network().remove_limit(leader),
            FaultKind::HostileCallers => {}
            FaultKind::HeldLinks | FaultKind::LateReplies => self.cluster.relays().release_all(),
            FaultKind::Latency => self.cluster.relays().set_delay(Duration::ZERO),
            FaultKind::SlowSyncs | FaultKind::SlowElection | FaultKind::HangingSyncs => {
                self.delay_all_syncs(Duration::ZERO);
            }
            FaultKind::KillLeader
            | FaultKind::KillAll
            | FaultKind::PowerCut
            | FaultKind::KillFollowers
            | FaultKind::OutdateFollower => self.cluster.start_all(),
            FaultKind::LostVolume => {
                self.cluster.start_all();
                self.cluster.wait_until_all_vote().await;
            }
        }
        let healed_at = self.recorder.now();
        self.wait_until_recovered(fault).await;
        self.wait_for_grants(GRANTS_BETWEEN_FAULTS, TIMEOUT).await;
        InjectedFault {
            fault,
            started_at,
            healed_at,
        }
    }

    async fn start(&mut self, kind: FaultKind, leader: u64) {
        let mut followers = self.nodes_except(leader).into_iter();
        match kind {
            FaultKind::KillLeader => self.cluster.kill(leader),
            FaultKind::KillAll => self.cluster.kill_all(),
            FaultKind::PowerCut => {
                let nodes = self.nodes();
                let loss = Loss::Partial(Rng::new(self.rng.next()));
                self.cluster.cut_power(&nodes, &loss);
            }
            FaultKind::PauseLeader => self.cluster.process(leader).pause(),
            FaultKind::KillFollowers => followers.for_each(|node| self.cluster.kill(node)),
            FaultKind::OutdateFollower => {
                let follower = followers.next().expect("a cluster has followers");
                self.outdate_follower(follower, leader).await;
            }
            FaultKind::Partition(partition) => self.partition(partition, leader),
            FaultKind::LongIsolation => self.partition(Partition::LeaderIsolated, leader),
            FaultKind::RestartIsolatedLeader => {
                self.partition(Partition::LeaderIsolated, leader);
                self.cluster.kill(leader);
                self.cluster.start(leader);
            }
            FaultKind::SlowLink => self.cluster.network().limit_bandwidth(leader, SLOW_KBIT),
            FaultKind::Latency => self.cluster.relays().set_delay(self.rng.millis(5, 60)),
            FaultKind::SlowSyncs => self.delay_random_syncs(),
            FaultKind::SlowElection => {
                let delay = self.rng.millis(60, 100);
                self.delay_all_syncs(delay);
                self.cluster.kill(leader);
                self.cluster.start(leader);
            }
            FaultKind::HangingSyncs => self.cluster.hang_syncs(leader),
            FaultKind::LostVolume => {
                let nodes = self.nodes();
                self.cluster.lose_volume(*self.rng.pick(&nodes));
            }
            // These faults happen in `sustain`.
            FaultKind::Flapping
            | FaultKind::HeldLinks
            | FaultKind::LateReplies
            | FaultKind::HostileCallers => {}
        }
    }

    /// Keeps a fault for its scheduled duration and, if the schedule says so, until other nodes grant.
    async fn sustain(&mut self, fault: Fault, leader: u64) {
        match fault.kind {
            FaultKind::Flapping => {
                for _ in 0..FLAPS {
                    self.partition(Partition::LeaderIsolated, leader);
                    tokio::time::sleep(fault.duration / FLAPS / 2).await;
                    self.cluster.network().cut_links([]);
                    tokio::time::sleep(fault.duration / FLAPS / 2).await;
                }
            }
            FaultKind::HostileCallers => {
                let layout = &self.cluster.layout;
                let (client, peer) = (layout.client_address(leader), layout.peer_address(leader));
                let other = self.cluster.initial_members().find(|node| *node != leader);
                let _callers = hostile::start(Target {
                    client,
                    follower: layout.client_address(other.expect("more than one node")),
                    peer,
                    http: layout.http_address(leader),
                });
                tokio::time::sleep(fault.duration).await;
            }
            FaultKind::HeldLinks => self.hold_random_links(fault.duration).await,
            FaultKind::LateReplies => self.deliver_late_replies(leader, fault.duration).await,
            _ => tokio::time::sleep(fault.duration).await,
        }
        let others_can_grant = matches!(
            fault.kind,
            FaultKind::KillLeader
                | FaultKind::PauseLeader
                | FaultKind::Partition(_)
                | FaultKind::RestartIsolatedLeader
                | FaultKind::SlowElection
                | FaultKind::HangingSyncs
        );
        if others_can_grant && fault.until_grants {
            self.wait_for_grants(1, RECOVERY_BOUND).await;
        }
    }

    pub(super) fn nodes(&self) -> Vec<u64> {
        self.cluster.initial_members().collect()
    }

    pub(super) fn nodes_except(&self, excluded: u64) -> Vec<u64> {
        let nodes = self.cluster.initial_members();
        nodes.filter(|node| *node != excluded).collect()
    }

    fn partition(&self, partition: Partition, leader: u64) {
        let size = self.cluster.initial_members().count() as u64;
        self.cluster
            .network()
            .cut_links(partition.cut_links(leader, size));
    }

    /// Waits until the cluster has recovered by itself. No node may exit.
    async fn wait_until_recovered(&mut self, fault: Fault) {
        let what = format!("all nodes follow one leader after {fault}");
        eventually(&what, RECOVERY_BOUND, async || {
            let exited = self.cluster.take_exited();
            assert_eq!(exited, None, "a node exited after {fault}");
            self.cluster.agreed_leader().await
        })
        .await;
        self.wait_for_grants(1, RECOVERY_BOUND).await;
    }

    /// Kills a follower and waits until the leader has purged entries that the follower needs.
    pub(super) async fn outdate_follower(&mut self, follower: u64, leader: u64) {
        self.cluster.kill(follower);
        // The follower's log is at most as long as the leader's.
        let follower_index = eventually("the leader reports its status", TIMEOUT, async || {
            Some(self.cluster.status(leader).await?.last_log_index)
        })
        .await;
        eventually(
            "the leader purges entries that the follower needs",
            2 * TIMEOUT,
            async || {
                let status = self.cluster.status(leader).await?;
                (status.purged_index > follower_index).then_some(())
            },
        )
        .await;
    }

    pub(super) async fn wait_for_grants(&self, more: u64, within: Duration) {
        let target = self.state.grants.load(Ordering::Relaxed) + more;
        eventually("the cluster grants", within, async || {
            (self.state.grants.load(Ordering::Relaxed) >= target).then_some(())
        })
        .await;
    }

    /// Returns the operations per second without faults. Reads do not count.
    pub(crate) async fn measure_throughput(&self, duration: Duration) -> u64 {
        let (before, started_at) = (self.recorder.operation_count(), Instant::now());
        tokio::time::sleep(duration).await;
        let recent = self.recorder.history().into_iter().skip(before);
        let operations = recent
            .filter(|op| op.invocation != Invocation::Inspect)
            .count() as u64;
        operations * 1_000
            / u64::try_from(started_at.elapsed().as_millis())
                .unwrap()
                .max(1)
    }
}
