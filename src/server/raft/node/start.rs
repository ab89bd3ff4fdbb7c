//! Builds the groups from the bottom up, and starts their tasks.
//!
//! The recorded seeds of `tests/simulation` depend on the order in which the tasks are spawned.

use std::sync::Arc;

use openraft::errors::RaftError;
use tokio::sync::{Notify, watch};

use super::{
    Groups, RaftNode,
    fatal::{check_not_retired, shutdown_cause, watch_for_shutdown},
    status::why_no_part,
};
use crate::{
    clock::running,
    raft::{
        AppliedMembership, AppliedSink, FatalError, Handlers, RaftConfig, StateView,
        adapter::{
            FloorGate, LogStore, Raft, SharedMetrics, StateMachine, StateMachineParts,
            invalid_settings, openraft_config, trigger_snapshots,
        },
        base::{ShutdownReason, Tasks},
        bootstrap::Bootstrapper,
        disk::Disk,
        elections::{Transfers, campaign_when_leader_exits, measure_round_trips},
        identity::Identity,
        liveness::{CurrentLeader, LiveMembers, Liveness, log_contact_changes},
        members::MemberChanges,
        network::{LeaderProbe, Network},
        peer_port::{PeerPort, PeerValidator},
        proposals::{FloorTask, Levels, Proposer, ReadBarrier},
    },
    store::SharedStore,
};

impl RaftNode {
    /// Starts a node on an open store. It forms, joins or rejoins its cluster in the background: see
    /// [`RaftNode::ready`]. Its peers must be able to reach it meanwhile: see [`RaftNode::serve_peers`].
    pub async fn start(
        config: RaftConfig,
        store: SharedStore,
        sinks: Vec<Arc<dyn AppliedSink>>,
        handlers: Handlers,
    ) -> Result<Self, FatalError> {
        check_not_retired(&store, config.id_source())?;
        running::start(config.timing.suspension_counted_max());
        let started = StartedRaft::new(config, store, sinks).await?;
        let groups = started.build_groups(handlers);
        started.spawn_monitors(&groups);
        Ok(Self {
            groups: Arc::new(groups),
        })
    }
}

/// openraft, and the groups that it calls. These must exist before it does.
struct StartedRaft {
    raft: Raft,
    store: SharedStore,
    identity: Identity,
    disk: Arc<Disk>,
    liveness: Arc<Liveness>,
    network: Network,
    view: StateView,
    membership: watch::Receiver<Arc<AppliedMembership>>,
    snapshot_due: Arc<Notify>,
    floor_gate: FloorGate,
    shutdown_reason: ShutdownReason,
}

impl StartedRaft {
    async fn new(
        config: RaftConfig,
        store: SharedStore,
        sinks: Vec<Arc<dyn AppliedSink>>,
    ) -> Result<Self, FatalError> {
        let shutdown_reason = ShutdownReason::new();
        let machine = state_machine(&config, &store, sinks.clone(), &shutdown_reason);
        let (view, membership) = (machine.view(), machine.applied_membership());
        let snapshot_due = machine.snapshot_due();
        let disk = Arc::new(Disk::new(
            Arc::clone(&store),
            sinks,
            Arc::clone(&config.clock),
        ));
        let metrics = SharedMetrics::default();
        let identity = Identity::new(config, &store, &metrics);
        let local = identity.local();
        let liveness = Arc::new(Liveness::new(local.clone(), disk.clone(), metrics.clone()));
        let network = Network::new(
            &identity,
            disk.clone(),
            liveness.clone(),
            shutdown_reason.clone(),
            machine.outgoing_snapshots(),
        );
        let settings = Arc::new(openraft_config(local.config())?);
        let log = LogStore::on_disk(Arc::clone(&store), disk.clone());
        let floor_gate = log.floor_gate();
        let raft = Raft::new(local.node_id(), settings, network.clone(), log, machine).await;
        let raft = raft.map_err(|error| match error {
            RaftError::Fatal(fatal) => shutdown_cause(&fatal, &shutdown_reason, &store),
            RaftError::APIError(error) => invalid_settings(&error),
        })?;
        metrics.connect(raft.metrics());
        Ok(Self {
            raft,
            store,
            identity,
            disk,
            liveness,
            network,
            view,
            membership,
            snapshot_due,
            floor_gate,
            shutdown_reason,
        })
    }

    /// Builds the groups that call openraft, and starts the tasks that serve reads and proposals.
    fn build_groups(&self, handlers: Handlers) -> Groups {
        let (raft, local) = (|| self.raft.clone(), || self.identity.local());
        let (disk, liveness) = (|| self.disk.clone(), || self.liveness.clone());
        let (network, reason) = (|| self.network.clone(), || self.shutdown_reason.clone());
        let (view, membership) = (|| self.view.clone(), || self.membership.clone());
        let (identity, tasks) = (&self.identity, Tasks::default());

        let (leader, publish_leadership) = CurrentLeader::new(raft(), local(), disk(), liveness());
        let live = LiveMembers::new(raft(), local(), liveness(), leader.clone(), reason());
        let live = Arc::new(live);
        let open_calls = Arc::clone(&handlers.open_calls);
        let validator = PeerValidator::new(identity, network(), membership(), reason());
        let stop = tasks.stop_token();
        let port = PeerPort::new(raft(), disk(), liveness(), validator, handlers, stop);
        let port = Arc::new(port);
        let (reads, confirm_reads) =
            ReadBarrier::new(raft(), local(), liveness(), network(), leader.clone());
        let gate = self.floor_gate.clone();
        let (proposer, pass_proposals) =
            Proposer::new(raft(), local(), disk(), leader.clone(), view(), gate);
        let transfers = Transfers::new(raft(), local(), disk(), network(), live.clone(), reason());
        let levels = Levels::new(
            local(),
            live.clone(),
            network(),
            proposer.clone(),
            reads.clone(),
            view(),
        );
        let members = MemberChanges::new(
            raft(),
            identity,
            network(),
            live.clone(),
            levels.clone(),
            view(),
            membership(),
        );
        let bootstrapper = Bootstrapper::new(
            raft(),
            identity,
            network(),
            liveness(),
            port.clone(),
            reason(),
        );

        tasks.spawn(confirm_reads);
        tasks.spawn(pass_proposals);
        tasks.spawn(publish_leadership);
        Groups {
            raft: raft(),
            view: view(),
            floor_gate: self.floor_gate.clone(),
            local: local(),
            participation: identity.participation(),
            disk: disk(),
            liveness: liveness(),
            leader_probe: LeaderProbe::new(network(), leader.clone()),
            leader,
            network: network(),
            port,
            proposer,
            reads,
            live,
            levels,
            transfers,
            members: Arc::new(members),
            bootstrapper: Arc::new(bootstrapper),
            open_calls,
            shutdown_reason: reason(),
            tasks,
        }
    }

    /// Starts the tasks that detect a fatal error, watch the members and the disk, and form or join the cluster.
    fn spawn_monitors(self, groups: &Groups) {
        let (raft, local) = (|| groups.raft.clone(), || groups.local.clone());
        let (disk, liveness) = (|| groups.disk.clone(), || groups.liveness.clone());
        let (network, leader) = (|| groups.network.clone(), || groups.leader.clone());
        let (participation, gate) = (self.identity.participation(), self.floor_gate.clone());
        let is_waiting = move || why_no_part(&participation, &gate).is_some();
        let addresses = self.identity.addresses();
        let floor = FloorTask::new(
            raft(),
            local(),
            groups.live.clone(),
            groups.proposer.clone(),
            groups.levels.clone(),
            self.view,
            self.floor_gate,
        );

        let tasks = &groups.tasks;
        tasks.spawn(trigger_snapshots(raft(), self.snapshot_due));
        tasks.spawn(campaign_when_leader_exits(
            raft(),
            local(),
            network(),
            addresses,
            liveness(),
        ));
        let transfers = || groups.transfers.clone();
        tasks.spawn(transfers().hand_over_on_disk_faults());
        tasks.spawn(transfers().hand_over_on_network_faults());
        tasks.spawn(watch_for_shutdown(
            raft(),
            self.shutdown_reason,
            self.store,
            self.membership,
            groups.local.config().id_source(),
        ));
        tasks.spawn(log_contact_changes(
            local(),
            disk(),
            liveness(),
            leader(),
            is_waiting,
        ));
        tasks.spawn(groups.members.clone().reconcile());
        tasks.spawn(groups.members.clone().report_blocked_moves());
        tasks.spawn(measure_round_trips(raft(), local(), network(), liveness()));
        tasks.spawn(floor.run());
        tasks.spawn(groups.bootstrapper.clone().run());
        tasks.spawn(transfers().rank_followers());
        tasks.spawn(transfers().avoid_leading());
    }
}

fn state_machine(
    config: &RaftConfig,
    store: &SharedStore,
    sinks: Vec<Arc<dyn AppliedSink>>,
    shutdown_reason: &ShutdownReason,
) -> StateMachine {
    let parts = StateMachineParts {
        store: Arc::clone(store),
        issuer: config.issuer.clone(),
        snapshots: config.snapshots,
        clock: Arc::clone(&config.clock),
        sinks,
    };
    StateMachine::with_shutdown_reason(parts, shutdown_reason.clone())
}
