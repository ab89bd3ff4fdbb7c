//! Changes of the members and of their disks, which an operator carries through while the other faults go on.

use std::{mem, time::Duration};

use fencepost_proto::v1::{FormClusterRequest, Member, Role, membership_client::MembershipClient};
use fencepost_server::simulation::SimulatedDisk;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use tonic::Status;

use crate::{
    clients::{channel, node_clients},
    control::{CLIENT_PORT, Condition, Host, PEER_PORT, address},
    faults::Nemesis,
    log,
};

const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The command skips nodes that do not answer.
const CONFIRMATION_TIME: Duration = Duration::from_secs(3);

/// A run has at most one, so that a majority always keeps its data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    /// A node on a new machine joins, and an old one leaves.
    AddAndRemove,
    /// A minority returns with empty disks, and is replaced.
    LostDisks,
    /// A majority starts with empty disks, and later with its own ones again. Nothing may be replaced meanwhile.
    UnmountedDisks,
    /// A node continues on a new machine, with its disk.
    Move,
}

impl MemberChange {
    pub(crate) const ALL: [Self; 4] = [
        Self::AddAndRemove,
        Self::LostDisks,
        Self::UnmountedDisks,
        Self::Move,
    ];
}

/// Asks the node on `host` once to form the cluster.
pub(crate) async fn request_forming(host: Host) -> Result<(), Status> {
    let mut client = MembershipClient::new(channel(host, CLIENT_PORT, Duration::from_secs(10)));
    client.form_cluster(FormClusterRequest {}).await.map(drop)
}

/// Repeats the operator's step until the founder has created the cluster, also if its response is lost.
pub(crate) async fn form_cluster() {
    while let Err(status) = request_forming(1).await {
        if status.message().contains("node 1 belongs to cluster") {
            return;
        }
        sleep(RETRY_INTERVAL).await;
    }
}

impl Nemesis {
    pub(crate) async fn change_members(mut self, change: MemberChange) {
        let minority = usize::from(self.control.scenario.nodes / 2);
        let mut hosts: Vec<Host> = (1..=self.control.scenario.nodes).collect();
        self.rng.shuffle(&mut hosts);
        log::note(format_args!("begins: {change:?}"));
        match change {
            MemberChange::AddAndRemove => self.add_and_remove(hosts[0]).await,
            MemberChange::Move => {
                self.restart_on_new_machine(hosts[0]).await;
                let old_process_gone = self.rng.percent(30);
                self.update_node(hosts[0], old_process_gone).await;
            }
            MemberChange::LostDisks => {
                let count = if self.rng.percent(70) { 1 } else { minority };
                self.replace(&hosts[..count]).await;
            }
            MemberChange::UnmountedDisks => {
                let count = if self.rng.percent(50) {
                    hosts.len() - 1
                } else {
                    minority + 1
                };
                // After a power failure, the nodes with their data may be the last ones to start.
                let mut late = hosts[count..].to_vec();
                late.retain(|_| self.rng.percent(70));
                let _late = self.control.impose(late.into_iter().map(Condition::Killed));
                let own_disks = self.exchange_disks(&hosts[..count], Vec::new()).await;
                sleep(self.rng.millis(500, 4_000)).await;
                self.exchange_disks(&hosts[..count], own_disks).await;
            }
        }
        log::note(format_args!("ends: {change:?}"));
        log::count(&format!("members: {change:?}"), 1);
    }

    /// Restarts the nodes with these disks, or with empty ones. Returns the disks that they had.
    pub(crate) async fn exchange_disks(
        &mut self,
        hosts: &[Host],
        disks: Vec<SimulatedDisk>,
    ) -> Vec<SimulatedDisk> {
        let _killed = self
            .control
            .impose(hosts.iter().copied().map(Condition::Killed));
        sleep(self.rng.millis(20, 500)).await;
        let (mut machines, mut disks) = (self.control.machines(), disks.into_iter());
        let exchange = |host| {
            let machine = machines.get_mut(host).unwrap();
            mem::replace(&mut machine.disk, disks.next().unwrap_or_default())
        };
        hosts.iter().map(exchange).collect()
    }

    pub(crate) async fn restart_on_new_machine(&mut self, old: Host) {
        let new = self.control.scenario.machines();
        log::expect_error("the members look for node");
        log::expect_error("lost the quorum");
        self.control.leaving.set(old).unwrap();
        self.control.conditions().push(Condition::Killed(old));
        sleep(self.rng.millis(20, 500)).await;
        let mut machines = self.control.machines();
        let disk = mem::take(&mut machines.get_mut(&old).unwrap().disk);
        machines.get_mut(&new).unwrap().disk = disk;
        self.control.end(Condition::Killed(new));
    }

    /// Repeats `fencepost cluster update-node` until it succeeds.
    pub(crate) async fn update_node(&self, id: Host, old_process_gone: bool) {
        let to = address(self.control.scenario.machines(), PEER_PORT).to_string();
        let (operator, id) = (&self.operator, id.into());
        loop {
            sleep(RETRY_INTERVAL).await;
            if old_process_gone {
                let nodes = operator.endpoints();
                let calls = nodes.iter().map(|at| operator.confirm_move(at, id, &to));
                let results = timeout(CONFIRMATION_TIME, join_all(calls)).await;
                log::note(format_args!("the operator's confirmations: {results:?}"));
            }
            let result = operator.update_node(id, &to).await;
            log::note(format_args!("the operator's call: {result:?}"));
            if result.is_ok() {
                return;
            }
        }
    }

    pub(crate) async fn add_and_remove(&mut self, old: Host) {
        let new = self.control.scenario.machines();
        self.control.leaving.set(old).unwrap();
        let (id, peer_address) = (u64::from(new), address(new, PEER_PORT).to_string());
        loop {
            let members = self.members().await;
            let result = match members.iter().find(|member| member.node_id == id) {
                None => self.operator.add_node(id, &peer_address).await.map(drop),
                Some(member) if !member.voter => self.operator.promote(id).await,
                Some(_) if has_member(&members, old) => self.operator.remove_node(old.into()).await,
                Some(_) => break,
            };
            log::note(format_args!("the operator's call: {result:?}"));
        }
        // A removed node that still runs must not disturb the others.
        sleep(self.rng.millis(0, 1_500)).await;
        self.control.conditions().push(Condition::Killed(old));
    }

    pub(crate) async fn replace(&mut self, hosts: &[Host]) {
        self.exchange_disks(hosts, Vec::new()).await;
        let scenario = &self.control.scenario;
        let is_automatic = scenario
            .flags
            .iter()
            .any(|(name, _)| *name == "auto-replace");
        loop {
            let members = self.members().await;
            let voters = members.iter().filter(|member| member.voter).count();
            match hosts.iter().find(|host| has_member(&members, **host)) {
                None if voters == usize::from(scenario.nodes) => return,
                Some(old) if !is_automatic => {
                    let result = self.operator.replace_node((*old).into()).await;
                    log::note(format_args!("the operator's call: {result:?}"));
                }
                _ => {}
            }
        }
    }

    /// Waits a moment, and then for a leader that has committed its whole membership.
    async fn members(&self) -> Vec<Member> {
        let nodes = node_clients(&self.control);
        loop {
            sleep(RETRY_INTERVAL).await;
            let Some(leader) = self.control.leader() else {
                continue;
            };
            let node = &nodes[usize::from(leader) - 1];
            let Ok(status) = node.status().await else {
                continue;
            };
            sleep(self.control.scenario.call_time()).await;
            let is_committed = node.status().await.is_ok_and(|later| {
                later.term == status.term && later.committed_index >= status.last_log_index
            });
            if status.role() == Role::Leader && is_committed {
                return status.members;
            }
        }
    }
}

fn has_member(members: &[Member], first_id: Host) -> bool {
    members
        .iter()
        .any(|member| member.node_id == u64::from(first_id))
}
