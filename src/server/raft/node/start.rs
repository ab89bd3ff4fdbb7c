//! Starts a node: openraft, its storage, state machine and network, and the background tasks.

use std::sync::{Arc, Mutex, atomic::AtomicU64};

use tokio::sync::watch::{Sender, channel};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{port::ConnectionLimit, store::SharedStore};

use super::{
    AppliedSink, FatalError, FatalKind, Forming, Handlers, RaftConfig, RaftNode, ReplaceSettings,
    StateMachine, StateMachineParts, bootstrap, confirmed_move,
    contact::LastContact,
    leader_watch,
    log::LogStore,
    member_checks, monitor,
    network::{LocalNode, NetworkFactory, PeerConnections, PeerService, retired_remedy},
    node::Inner,
    proposal_limits::ProposalLimits,
    proposal_queue, reachability,
    read_index::{self, ReadBarrier},
    round_trips, settings,
    shutdown::ShutdownReason,
    state_machine::Raft,
    token_floor_task, transfer,
};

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

impl RaftNode {
    /// Starts a node on an open store. It forms, joins or rejoins its cluster in the background: see
    /// [`RaftNode::ready`]. Its peers must be able to reach it meanwhile: see [`RaftNode::serve_peers`].
    pub async fn start(
        config: RaftConfig,
        store: SharedStore,
        sinks: Vec<Arc<dyn AppliedSink>>,
        handlers: Handlers,
    ) -> Result<Self, FatalError> {
        Self::start_with(config, None, Forming::Immediate, store, sinks, handlers).await
    }

    /// With `replace`, the caller must follow [`RaftNode::restart_needed`].
    pub(crate) async fn start_with(
        config: RaftConfig,
        replace: Option<ReplaceSettings>,
        forming: Forming,
        store: SharedStore,
        sinks: Vec<Arc<dyn AppliedSink>>,
        handlers: Handlers,
    ) -> Result<Self, FatalError> {
        check_not_retired(&store)?;
        let shutdown_reason = ShutdownReason::new();
        let machine = state_machine(&config, &store, sinks.clone(), &shutdown_reason);
        let (view, membership) = (machine.view(), machine.applied_membership());
        let snapshot_due = machine.snapshot_due();
        let local = LocalNode::new(config, replace, forming, Arc::clone(&store), sinks);
        let local = Arc::new(local);
        let connections = Arc::new(PeerConnections::new(&local.config));
        let factory = NetworkFactory {
            local: Arc::clone(&local),
            connections: Arc::clone(&connections),
            shutdown_reason: shutdown_reason.clone(),
            outgoing_snapshots: machine.outgoing_snapshots(),
        };
        let settings = Arc::new(settings::openraft_config(&local.config)?);
        let log = LogStore::on_disk(Arc::clone(&store), Arc::clone(&local.disk));
        let token_floor = log.token_floor();
        let raft = Raft::new(local.node_id, settings, factory.clone(), log, machine).await;
        let raft =
            raft.map_err(|fatal| monitor::shutdown_cause(&fatal, &shutdown_reason, &store))?;

        local.set_metrics(raft.metrics());
        let validator = Arc::new(factory.validator(membership.clone()));
        let (read_barrier, read_requests) = ReadBarrier::new();
        let (proposal_queue, proposals) = proposal_queue::channel();
        let (leadership_tx, leadership) = channel(monitor::leadership(&raft, &local));
        bootstrap::set_initial_status(&local);
        let stop = CancellationToken::new();
        let service = PeerService {
            raft: raft.clone(),
            local: Arc::clone(&local),
            validator,
            handlers,
            shutdown_reason: shutdown_reason.clone(),
            last_contact: LastContact::default(),
            released: Sender::default(),
            stop: stop.clone(),
        };
        let node = Self {
            inner: Arc::new(Inner {
                raft: raft.clone(),
                proposal_limits: ProposalLimits::new(local.config.in_flight_max),
                proposal_queue,
                local,
                store,
                connections,
                view,
                applied_membership: membership,
                shutdown_reason,
                elections: AtomicU64::new(0),
                read_barrier,
                leadership,
                token_floor,
                first_seen: Mutex::default(),
                restart: Sender::default(),
                service,
                peer_connection_limit: ConnectionLimit::new("peer", settings::PEER_CONNECTIONS_MAX),
                tasks: TaskTracker::new(),
                stop,
            }),
        };
        let local = Arc::clone(&node.inner.local);
        node.spawn(read_index::run(raft.clone(), local, read_requests));
        let limits = node.inner.proposal_limits.clone();
        node.spawn(proposal_queue::run(raft.clone(), limits, proposals));
        node.spawn(monitor::watch_leadership(node.clone(), leadership_tx));
        node.spawn(monitor::trigger_snapshots(raft, snapshot_due));
        node.spawn_monitors(factory);
        Ok(node)
    }

    /// Starts the tasks that detect a fatal error, watch the members and the disk, and form or join the cluster.
    fn spawn_monitors(&self, network: NetworkFactory) {
        let inner = &self.inner;
        self.spawn(leader_watch::run(inner.raft.clone(), network.clone()));
        self.spawn(transfer::hand_over_on_disk_faults(self.clone(), network));
        self.spawn(monitor::watch_for_shutdown(
            inner.raft.clone(),
            inner.shutdown_reason.clone(),
            Arc::clone(&inner.store),
            inner.applied_membership.clone(),
        ));
        self.spawn(reachability::run(self.clone()));
        self.spawn(member_checks::run(self.clone()));
        self.spawn(confirmed_move::report_blocked_moves(self.clone()));
        self.spawn(round_trips::run(self.clone()));
        self.spawn(monitor::pause_ticks(self.clone()));
        self.spawn(token_floor_task::run(self.clone()));
        self.spawn(bootstrap::run(self.clone()));
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stop = self.inner.stop.clone();
        self.inner.tasks.spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = task => {}
            }
        });
    }
}

/// Refuses a data directory that lost acknowledged entries.
fn check_not_retired(store: &SharedStore) -> Result<(), FatalError> {
    let identity = store.identity();
    if identity.retired {
        let (id, remedy) = (identity.node_id, retired_remedy(identity.node_id));
        return Err(FatalError {
            kind: FatalKind::Identity,
            message: format!(
                "this data directory lacks entries that node {id} had acknowledged. {remedy}"
            ),
        });
    }
    Ok(())
}
