//! Starts and stops a complete node: store, Raft, services and ports.
//!
//! [`run`] runs a node as a process. [`Node`] is for tests and for programs that embed one or more
//! nodes. A graceful stop transfers leadership, completes running calls and releases the data
//! directory.

mod conditions;
mod descriptors;
mod disk_warnings;
mod error;
mod forming;
mod health_monitor;
mod listeners;
mod lock_ages;
mod observer;
mod process;
#[cfg(feature = "simulation")]
mod simulated;

use std::{
    sync::{Arc, atomic::AtomicBool},
    time::{Duration, Instant},
};

use disk_warnings::DiskWarnings;
use fencepost_core::{limits::WAITERS_PER_RESOURCE_MAX, slew::SlewDetector};
use fencepost_tls::{NodeTls, Port, TlsFiles};
use futures_util::future::BoxFuture;
use health_monitor::HealthMonitor;
use lock_ages::LockAges;
use observer::MetricsObserver;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic_health::server::{HealthReporter, HealthService};

use super::{
    access::AccessControl,
    api::{self, Api, ApiDependencies, ForwardedCalls, JsonPolicy, PipelineLimits},
    audit::AuditLog,
    clock,
    config::{ClusterSetup, Config},
    history::{self, History},
    leader_tasks,
    port::ConnectionLimit,
    raft::{
        AppliedSink, Bootstrap, FatalError, FatalKind, Forming, ForwardHandler, Handlers,
        InitialMembers, OpenCallsHandler, RaftConfig, RaftNode, ReplaceSettings, STUCK_AFTER,
        SnapshotPolicy, Timing,
    },
    store::{
        self, ClusterId, ClusterKey, DiskStore, IdSource, Identity, InstanceId, OpenError, Options,
        RecoveredState, SharedStore,
    },
    telemetry::{self, Metrics},
    waits::{self, Waits},
};

pub use error::{NodeError, NodeErrorKind};
pub use listeners::{Addresses, Listeners};
pub use process::run;

/// How long a stopping leader tries to transfer leadership. It adds time for disk syncs and network round trips.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// How many consecutive disk syncs a transfer may need until the next leader is known.
const TRANSFER_SYNCS: u32 = 10;

/// How many network round trips a transfer may need, including the test of the successor's connections.
const TRANSFER_ROUND_TRIPS: u32 = 24;

/// The longest supported round-trip time between nodes. It limits the time for a transfer, because the whole shutdown must
/// take less than the 30 s that systemd and Kubernetes allow.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(300);

/// How long running calls may take to complete when a node stops.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a stopping node waits until its tasks release the store.
const STORE_RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of connections to the HTTP port. Only monitoring uses it.
const HTTP_CONNECTIONS_MAX: usize = 64;

/// What runs a node.
#[derive(Clone, Debug)]
pub enum Hosting {
    /// A test or a program such as `fencepost dev`. The node forms its cluster immediately, and keeps its id.
    Embedded,
    /// [`run`]. The volume of a process may be missing, so the node first looks for signs of an existing cluster.
    Process {
        /// Set if the node may replace the member at its address. [`run`] then starts it again under a new id.
        replace: Option<ReplaceSettings>,
    },
}

impl Hosting {
    fn id_source(&self) -> IdSource {
        match self {
            Hosting::Process { replace: Some(_) } => IdSource::Derived,
            Hosting::Process { replace: None } | Hosting::Embedded => IdSource::Fixed,
        }
    }
}

/// A running node. To the other nodes, dropping it without [`Node::stop`] looks like a crash.
pub struct Node {
    addresses: Addresses,
    raft: RaftNode,
    store: SharedStore,
    health_monitor: Arc<HealthMonitor>,
    history: Arc<History>,
    forwarded_calls: Arc<ForwardedCalls>,
    waits: Arc<Waits>,
    health: HealthReporter,
    /// Starts the graceful shutdown of the client port.
    drain: CancellationToken,
    /// Task of the client port.
    clients: JoinSet<()>,
    tasks: JoinSet<()>,
}

/// These methods return boxed futures, so that this crate compiles them. Each crate that awaits an `async fn` compiles
/// it again, here with all of Raft.
impl Node {
    /// Starts a node. It forms, joins or rejoins its cluster in the background. Until a leader is known, calls fail with
    /// `NO_LEADER`.
    ///
    /// # Errors
    ///
    /// Why the node did not start.
    pub fn start(
        config: &Config,
        listeners: Listeners,
        hosting: Hosting,
    ) -> BoxFuture<'_, Result<Self, NodeError>> {
        Box::pin(async move {
            let config = &settle_node_id(config, &hosting).await?;
            let started_at = clock::now();
            let open_tls = |files: &TlsFiles| NodeTls::open(files.clone(), &config.tls_peer_name);
            let tls = config.tls.as_ref().map(open_tls).transpose()?;
            let addresses = listeners.addresses().map_err(NodeError::no_address)?;
            let metrics = Arc::new(Metrics::new(config.issuer.as_str(), config.node_id));
            let store = open_store(config, &metrics, hosting.id_source()).await?;
            let waits = Arc::new(Waits::new(&metrics));
            let history_bytes = usize::try_from(config.history_bytes).unwrap_or(usize::MAX);
            let history = Arc::new(History::new(history_bytes, config.watchers_max));
            let audit = open_audit_log(config, &store, &metrics)?;
            let open_access = |path| AccessControl::open(path, &metrics, audit.as_ref());
            let access = config.access_file.as_deref().map(open_access).transpose()?;
            let sinks = applied_sinks(&history, audit, &waits);
            let forwarded_calls = Arc::new(ForwardedCalls::default());
            let handlers = peer_handlers(&forwarded_calls, &waits);
            let raft = raft_config(config, hosting, &addresses, tls.clone())?;
            let raft = RaftNode::start(raft, store.clone(), sinks, handlers).await?;
            let drain = CancellationToken::new();
            let connections_max = descriptors::connections_max(config);
            let client_connections = ConnectionLimit::new("client", connections_max);
            let api = Api::new(ApiDependencies {
                issuer: config.issuer.clone(),
                access: access.clone(),
                raft: raft.clone(),
                store: Arc::clone(&store),
                history: Arc::clone(&history),
                waits: Arc::clone(&waits),
                metrics: Arc::clone(&metrics),
                calls_max: config.calls_max,
                connection_limit: client_connections.clone(),
                pipeline_limits: pipeline_limits(config),
                draining: drain.clone(),
                started: started_at,
            });
            api.report_tls(tls.as_ref());
            forwarded_calls.open(api.clone());
            let health_monitor = Arc::new(HealthMonitor {
                raft: raft.clone(),
                store: Arc::clone(&store),
                metrics: Arc::clone(&metrics),
                api: api.clone(),
                lock_ages: LockAges::new(config.age_prefixes.clone()),
                client_connections,
                http_connections: ConnectionLimit::new("http", HTTP_CONNECTIONS_MAX),
                tls,
                access,
                slow_disk_warnings: telemetry::Counter::default(),
                started: started_at,
                stopping: AtomicBool::new(false),
            });
            let mut node = Node {
                addresses,
                raft,
                store,
                health_monitor,
                history,
                forwarded_calls,
                waits,
                health: HealthReporter::new(),
                drain,
                clients: JoinSet::new(),
                tasks: JoinSet::new(),
            };
            node.serve(listeners, api, JsonPolicy::new(config), metrics);
            node.spawn_file_tasks(config);
            Ok(node)
        })
    }

    /// Waits until the node fails, and returns the reason.
    pub fn wait_for_error(&mut self) -> BoxFuture<'_, NodeError> {
        Box::pin(self.next_error())
    }

    /// Stops gracefully: transfers leadership, accepts no more calls, completes running ones and
    /// releases the data directory.
    pub fn stop(self) -> BoxFuture<'static, ()> {
        Box::pin(self.drain_and_close())
    }

    /// Stops all tasks immediately and releases the data directory.
    pub fn close(self) -> BoxFuture<'static, ()> {
        Box::pin(self.close_all())
    }
}

impl Node {
    /// Starts the tasks that watch the disk and reload the access file.
    fn spawn_file_tasks(&mut self, config: &Config) {
        let slow = self.health_monitor.slow_disk_warnings.clone();
        let warnings = DiskWarnings::new(config, self.raft.clone(), Arc::clone(&self.store), slow);
        self.tasks.spawn(async move { warnings.run().await });
        if let Some(access) = self.health_monitor.access.clone() {
            let reload = async move { match access.reload().await {} };
            self.tasks.spawn(reload);
        }
    }

    fn serve(&mut self, listeners: Listeners, api: Api, json: JsonPolicy, metrics: Arc<Metrics>) {
        let reporter = self.health.clone();
        let health = HealthService::from_health_reporter(reporter.clone());
        let drain = self.drain.clone();
        let tls = self.health_monitor.tls.clone();
        let tls = move |port| Some(tls.as_ref()?.port(port));
        let client_tls = tls(Port::Client);
        let serving = api::serve(client_tls, listeners.client, api, json, health, drain);
        self.clients.spawn(serving);
        let raft = self.raft.clone();
        self.tasks
            .spawn(async move { raft.serve_peers(listeners.peer).await });
        let probe = Arc::clone(&self.health_monitor);
        let connection_limit = probe.http_connections.clone();
        let http_tls = tls(Port::Http);
        self.tasks.spawn(async move {
            match telemetry::serve(http_tls, listeners.http, connection_limit, probe).await {}
        });
        let pauses = metrics.pauses.clone();
        let overload = self.raft.overload().clone().measure(pauses);
        self.tasks.spawn(async move { match overload.await {} });
        self.spawn_lease_tasks(&metrics);
        let (history, raft) = (Arc::clone(&self.history), self.raft.clone());
        self.tasks.spawn(history::run(history, raft));
        let health_monitor = Arc::clone(&self.health_monitor);
        self.tasks
            .spawn(conditions::report(Arc::clone(&health_monitor)));
        self.tasks
            .spawn(async move { health_monitor.run(reporter).await });
    }

    /// Starts the tasks that expire leases, check their clock and manage waiting calls.
    fn spawn_lease_tasks(&mut self, metrics: &Arc<Metrics>) {
        let slews = SlewDetector::default().run(|slew| tracing::warn!("{slew}"));
        self.tasks.spawn(async move { match slews.await {} });
        let (raft, waits) = (self.raft.clone(), Arc::clone(&self.waits));
        self.tasks.spawn(waits::report_open_calls(raft, waits));
        let raft = self.raft.clone();
        self.tasks.spawn(async move { raft.probe_leader().await });
        let (raft, waits) = (self.raft.clone(), Arc::clone(&self.waits));
        let counts = Arc::clone(metrics);
        self.tasks.spawn(leader_tasks::run(raft, waits, counts));
        let (raft, waits) = (self.raft.clone(), Arc::clone(&self.waits));
        self.tasks
            .spawn(async move { waits.announce_remote_grants(&raft).await });
    }

    /// Returns the bound addresses.
    #[must_use]
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// Returns the Raft node, for its status and that of the cluster.
    #[must_use]
    pub fn raft(&self) -> &RaftNode {
        &self.raft
    }

    /// Checks whether the node can serve calls.
    ///
    /// # Errors
    ///
    /// Why it cannot, as reported by `/readyz`.
    pub fn check_ready(&self) -> Result<(), String> {
        telemetry::ProbeHandler::check_ready(&*self.health_monitor)
    }

    async fn next_error(&mut self) -> NodeError {
        loop {
            let done = tokio::select! {
                fatal = self.raft.fatal() => return self.root_cause(fatal),
                Some(done) = self.clients.join_next() => done,
                Some(done) = self.tasks.join_next() => done,
            };
            if let Err(error) = done {
                return NodeError::Panic(error);
            }
        }
    }

    /// Returns the store's error if there is one, because it is more precise.
    fn root_cause(&self, fatal: FatalError) -> NodeError {
        match self.store.failure().borrow().clone() {
            Some(failure) => NodeError::Storage(failure),
            None => fatal.into(),
        }
    }

    async fn drain_and_close(mut self) {
        tracing::info!("stopping");
        self.health_monitor.stop();
        self.transfer_leadership().await;
        health_monitor::end_health_watches(&self.health).await;
        // Watches would otherwise stay open until the node stops.
        self.history.stop();
        // The other nodes now know the new leader, so waiting clients can reconnect there in time.
        self.waits.calls().stop();
        let closing = self.health_monitor.client_connections.drain();
        self.drain.cancel();
        let closing = async {
            closing.await;
            std::future::pending::<()>().await;
        };
        let clients = &mut self.clients;
        let drained = async {
            tokio::select! {
                () = async { while clients.join_next().await.is_some() {} } => {}
                () = closing => {}
            }
        };
        if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
            tracing::warn!("stopped before all running calls had completed");
        }
        self.close().await;
        tracing::info!("stopped");
    }

    /// Transfers leadership if this node is the leader and another voter exists.
    async fn transfer_leadership(&self) {
        let leads = self.raft.leadership().borrow().role == super::raft::Role::Leader;
        let status = self.raft.status();
        let voters = status
            .members
            .iter()
            .filter(|member| member.is_voter)
            .count();
        if !leads || voters < 2 {
            return;
        }
        let sync = self.store.sync_times().usual.min(Duration::from_secs(1));
        let network = self.raft.round_trip().min(ROUND_TRIP_MAX) * TRANSFER_ROUND_TRIPS;
        let deadline = clock::now() + TRANSFER_TIMEOUT + sync * TRANSFER_SYNCS + network;
        match self.raft.transfer_leader(None, deadline).await {
            Ok(leader) => tracing::info!(leader = leader.node_id, "transferred leadership"),
            Err(error) => tracing::warn!(%error, "could not transfer leadership"),
        }
    }

    async fn close_all(mut self) {
        self.waits.calls().stop();
        self.history.stop();
        self.drain.cancel();
        self.clients.shutdown().await;
        self.forwarded_calls.close();
        self.raft.shutdown().await;
        self.tasks.shutdown().await;
        // Connection tasks outlive their server and hold references to the store. The responses to
        // the calls ended above have been sent by now.
        self.health_monitor.client_connections.close_all();
        self.health_monitor.http_connections.close_all();
        let Node {
            store,
            raft,
            health_monitor,
            forwarded_calls,
            waits,
            ..
        } = self;
        drop((raft, health_monitor, forwarded_calls, waits));
        let deadline = clock::now() + STORE_RELEASE_TIMEOUT;
        while Arc::strong_count(&store) > 1 && clock::now() < deadline {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let is_stuck = store.sync_times().current >= STUCK_AFTER;
        // Dropping the store waits for the storage thread, so do it off the async threads.
        let closed = crate::blocking::spawn(move || drop(store));
        if !is_stuck && closed.await.is_err() {
            tracing::error!("the store panicked while it was closed");
        }
    }
}

/// Limits for one Pipeline stream. It may have as many waiting operations as one queue can hold.
fn pipeline_limits(config: &Config) -> PipelineLimits {
    PipelineLimits {
        operations: config.pipelined_max,
        waits: usize::try_from(WAITERS_PER_RESOURCE_MAX).unwrap_or(usize::MAX),
    }
}

/// Returns `config` with the id of the data directory, unless the node's id is fixed.
async fn settle_node_id(config: &Config, hosting: &Hosting) -> Result<Config, NodeError> {
    let mut settled = config.clone();
    if hosting.id_source() == IdSource::Derived {
        settled.node_id = renumber(config).await?;
    }
    Ok(settled)
}

/// Gives a blank directory the id in `config`. Returns the id of the directory, because any other keeps its own.
async fn renumber(config: &Config) -> Result<u64, NodeError> {
    #[cfg(feature = "simulation")]
    if let Some(machine) = crate::simulation::Machine::current() {
        return Ok(machine.disk.renumber(config.node_id));
    }
    let (dir, node_id) = (config.data_dir.clone(), config.node_id);
    match crate::blocking::spawn(move || store::renumber(&dir, node_id)).await {
        Ok(settled) => settled.map_err(|error| error.with_id_source(IdSource::Derived).into()),
        Err(panic) => std::panic::resume_unwind(panic.into_panic()),
    }
}

/// Opens the data directory on a blocking thread, because this reads and checks all data.
async fn open_directory(
    config: &Config,
    options: Options,
) -> Result<(SharedStore, RecoveredState), OpenError> {
    #[cfg(feature = "simulation")]
    if let Some(machine) = crate::simulation::Machine::current() {
        let (store, recovered) = machine.disk.open(options.node_id, options.new_instance);
        return Ok((Arc::new(store), recovered));
    }
    let dir = config.data_dir.clone();
    match crate::blocking::spawn(move || DiskStore::open(&dir, &options)).await {
        Ok(opened) => {
            let (store, recovered) = opened?;
            Ok((Arc::new(store), recovered))
        }
        Err(panic) => std::panic::resume_unwind(panic.into_panic()),
    }
}

async fn open_store(
    config: &Config,
    metrics: &Arc<Metrics>,
    id_source: IdSource,
) -> Result<SharedStore, NodeError> {
    let mut options = Options::new(config.node_id, InstanceId::from_bytes(random_id()));
    options.cache_bytes = config.cache_bytes;
    options.space_floor_bytes = config.free_bytes_min;
    options.observer = Arc::new(MetricsObserver(Arc::clone(metrics)));
    let opened = open_directory(config, options).await;
    let (store, recovered) = opened.map_err(|error| error.with_id_source(id_source))?;
    check_issuer(config, &recovered.identity)?;
    for repair in &recovered.repairs {
        tracing::warn!(%repair, "repaired the data directory");
    }
    tracing::info!(
        path = %config.data_dir.display(),
        node_id = recovered.identity.node_id,
        instance = %recovered.identity.instance,
        boots = recovered.boots,
        last_log_index = recovered.log.last.map(|id| id.index),
        "opened the data directory"
    );
    Ok(store)
}

/// Checks the issuer name. It is part of every token's scope: with another name, guards would
/// reject all tokens or compare unrelated ones.
fn check_issuer(config: &Config, identity: &Identity) -> Result<(), NodeError> {
    match identity.binding() {
        Some(binding) if binding.issuer != config.issuer => Err(FatalError {
            kind: FatalKind::Identity,
            message: format!(
                "this data directory belongs to issuer {:?}, but --issuer is {:?}. The issuer of \
                 a cluster never changes: start the node with --issuer {:?}, or form another \
                 cluster with empty data directories",
                binding.issuer.as_str(),
                config.issuer.as_str(),
                binding.issuer.as_str()
            ),
        }
        .into()),
        Some(_) | None => Ok(()),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "random ids for directories, clusters and processes; no decision depends on them"
)]
fn random_id() -> [u8; 16] {
    rand::random()
}

/// What sees each applied entry, in this order. The audit log records an entry before the waiting calls get their
/// answers.
fn applied_sinks(
    history: &Arc<History>,
    audit: Option<Arc<AuditLog>>,
    waits: &Arc<Waits>,
) -> Vec<Arc<dyn AppliedSink>> {
    let history = Arc::clone(history) as Arc<dyn AppliedSink>;
    let audit = audit.map(|audit| audit as Arc<dyn AppliedSink>);
    let waits = Arc::clone(waits) as Arc<dyn AppliedSink>;
    [Some(history), audit, Some(waits)]
        .into_iter()
        .flatten()
        .collect()
}

/// What handles the calls of other nodes that are not part of Raft.
fn peer_handlers(forwarded_calls: &Arc<ForwardedCalls>, waits: &Arc<Waits>) -> Handlers {
    Handlers {
        forward: Arc::clone(forwarded_calls) as Arc<dyn ForwardHandler>,
        open_calls: Arc::clone(waits) as Arc<dyn OpenCallsHandler>,
    }
}

fn open_audit_log(
    config: &Config,
    store: &SharedStore,
    metrics: &Arc<Metrics>,
) -> Result<Option<Arc<AuditLog>>, NodeError> {
    let Some(path) = &config.audit_log else {
        return Ok(None);
    };
    if let Some(warning) = config.audit_log_warning() {
        tracing::warn!("{warning}");
    }
    let (store, metrics) = (Arc::clone(store), Arc::clone(metrics));
    let log = AuditLog::open(path, config.issuer.clone(), store, metrics);
    let log = log.map_err(|source| NodeError::Audit {
        path: path.clone(),
        source,
    })?;
    Ok(Some(Arc::new(log)))
}

fn raft_config(
    config: &Config,
    hosting: Hosting,
    addresses: &Addresses,
    tls: Option<NodeTls>,
) -> Result<RaftConfig, NodeError> {
    let bootstrap = match &config.cluster_setup {
        ClusterSetup::Join(members) => Bootstrap::Join(members.clone()),
        ClusterSetup::Form(peers) => {
            let list = InitialMembers::new(peers.clone()).map_err(|error| FatalError {
                kind: FatalKind::Identity,
                message: error.to_string(),
            })?;
            Bootstrap::Form(list)
        }
    };
    let (forming, replace) = match hosting {
        Hosting::Embedded => (Forming::Immediate, None),
        Hosting::Process { replace } => (forming::mode(config), replace),
    };
    let listed_address = config.cluster_setup.peers().get(&config.node_id).cloned();
    let peer_address = config.peer_advertise.clone().or(listed_address);
    let client_address = config.advertise.clone();
    let client_address = client_address.unwrap_or_else(|| addresses.client.to_string());
    if let Some(tls) = &tls {
        tls.expect_clients_at(&client_address);
    }
    Ok(RaftConfig {
        issuer: config.issuer.clone(),
        peer_address: peer_address.unwrap_or_else(|| addresses.peer.to_string()),
        client_address,
        new_cluster_id: ClusterId::from_bytes(random_id()),
        new_cluster_key: ClusterKey::from_bytes(random_id()),
        secret: random_id(),
        bootstrap,
        forming,
        lacks_issuer: config.lacks_issuer(),
        replace,
        data_dir: forming::real_data_dir(config),
        rebuild_step: forming::rebuild_step(config),
        avoids_leading: config.avoids_leading,
        level_max: config.level_max,
        timing: Timing {
            heartbeat: config.heartbeat,
            election_min: config.election_min,
            election_max: config.election_max,
        },
        snapshots: SnapshotPolicy {
            entries: config.snapshot_entries,
            bytes: config.snapshot_bytes,
        },
        in_flight_max: config.in_flight_max,
        clock: Arc::new(clock::now as fn() -> Instant),
        tls,
        wall_clock: Arc::new(clock::wall_us as fn() -> u64),
    })
}
