//! Nodes and clusters that run in this process.

use std::{
    collections::BTreeMap,
    future::Future,
    net::{Ipv4Addr, SocketAddr},
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicI64, AtomicU16, AtomicU64, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use fencepost_core::{
    grant::{ClusterId, Ttl},
    id::ClusterKey,
    resource::{Holder, IssuerName, ResourceName},
    token::Token,
};
use fencepost_issuer::{Acquire, AcquireOutcome, Command, Outcome, RequestKey};
use fencepost_server::{
    raft::{
        AppliedCommand, AppliedSink, Bootstrap, ChangeError, FatalError, Forming, ForwardHandler,
        ForwardResult, ForwardedCall, Handlers, InitialMembers, LeaderHint, OpenCall,
        OpenCallsHandler, ProposeError, REBUILD_BY_HAND, RaftConfig, RaftNode, Role,
        SnapshotPolicy, Status, Timing,
    },
    store::{InstanceId, MemoryDisk, MemoryStore},
};
use fencepost_testing::{
    ports,
    process::raise_open_files_limit,
    waiting::{TIMEOUT, eventually, wait_until},
};
use tokio::{net::TcpListener, runtime::Runtime};

/// With this timing, a delay of two seconds causes no election.
pub(crate) const STEADY: Timing = Timing {
    heartbeat: Duration::from_millis(50),
    election_min: Duration::from_secs(1),
    election_max: Duration::from_millis(1_500),
};

static NEXT: AtomicU64 = AtomicU64::new(1);

/// Returns a number that is unique in this process.
fn next_number() -> u64 {
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// Returns 128 bits that are unique in this process.
pub(crate) fn unique_bits() -> u128 {
    u128::from(next_number()) << 64 | u128::from(std::process::id())
}

/// The correct time in microseconds since 1970.
pub(crate) fn wall_clock_us() -> u64 {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    u64::try_from(now.unwrap().as_micros()).unwrap()
}

/// Checks that a condition holds for some time.
pub(crate) async fn holds_for(what: &str, time: Duration, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        assert!(holds(), "it no longer holds: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Answers a forwarded call with the node id and what it received, and stores the open calls that are reported
/// to it.
pub(crate) struct EchoHandler {
    id: u64,
    /// The open calls in the last report.
    pub(crate) open_calls: Mutex<Vec<OpenCall>>,
    /// Whether it accepts reports.
    pub(crate) is_recording: AtomicBool,
}

impl EchoHandler {
    fn new(id: u64) -> Arc<Self> {
        Arc::new(Self {
            id,
            open_calls: Mutex::default(),
            is_recording: AtomicBool::new(true),
        })
    }
}

impl OpenCallsHandler for EchoHandler {
    fn record_open_calls(&self, places: &[OpenCall]) -> bool {
        *self.open_calls.lock().unwrap() = places.to_vec();
        self.is_recording.load(Ordering::Relaxed)
    }
}

impl ForwardHandler for EchoHandler {
    fn handle<'a>(
        &'a self,
        call: ForwardedCall,
        _: Duration,
    ) -> Pin<Box<dyn Future<Output = ForwardResult> + Send + 'a>> {
        let ForwardedCall { method, body, .. } = call;
        let answer = format!("node {} did {method} with {} bytes", self.id, body.len());
        Box::pin(async move { ForwardResult::Response(Bytes::from(answer)) })
    }
}

/// Returns an address that belongs to one node, even while that node does not run. A port chosen by the system
/// could be taken by another test in the meantime, and then nodes of two clusters would meet. All of 127.0.0.0/8 is
/// loopback, so this process uses its own IP address there, with ports that the system does not hand out.
pub(crate) fn free_address() -> String {
    static PORTS: AtomicU16 = AtomicU16::new(10_000);
    let own = (std::process::id() % 32_768) << 7;
    let ip = Ipv4Addr::from_bits(Ipv4Addr::new(127, 64, 0, 0).to_bits() + own);
    format!("{ip}:{}", PORTS.fetch_add(1, Ordering::Relaxed))
}

/// What a node keeps while it does not run: its disk and its configuration.
#[derive(Clone)]
pub(crate) struct NodeSetup {
    pub(crate) id: u64,
    pub(crate) disk: MemoryDisk,
    /// The address at which others reach it.
    pub(crate) address: String,
    /// The address at which it listens, if there is a proxy before it.
    pub(crate) listen: Option<String>,
    pub(crate) bootstrap: Bootstrap,
    pub(crate) issuer: String,
    pub(crate) timing: Timing,
    pub(crate) snapshots: SnapshotPolicy,
    pub(crate) in_flight_max: usize,
    pub(crate) sinks: Vec<Arc<dyn AppliedSink>>,
    /// How far the node's wall clock is ahead, in seconds.
    pub(crate) clock_ahead_s: Arc<AtomicI64>,
}

impl NodeSetup {
    /// A new node that forms a cluster with the others of `list`.
    pub(crate) fn founding(id: u64, list: &BTreeMap<u64, String>) -> Self {
        let bootstrap = Bootstrap::Form(InitialMembers::new(list.clone()).unwrap());
        Self::new(id, list[&id].clone(), bootstrap)
    }

    /// A new node that waits to be added by one of these members.
    pub(crate) fn joining(id: u64, members: &BTreeMap<u64, Node>) -> Self {
        let members = members.values().map(|node| &node.setup);
        let members = members.map(|member| (member.id, member.address.clone()));
        Self::new(id, free_address(), Bootstrap::Join(members.collect()))
    }

    fn new(id: u64, address: String, bootstrap: Bootstrap) -> Self {
        Self {
            id,
            disk: blank_disk(id),
            address,
            listen: None,
            bootstrap,
            issuer: "test".into(),
            timing: Timing::default(),
            snapshots: SnapshotPolicy::default(),
            in_flight_max: 4_096,
            sinks: Vec::new(),
            clock_ahead_s: Arc::default(),
        }
    }

    fn config(&self) -> RaftConfig {
        let ahead_s = Arc::clone(&self.clock_ahead_s);
        RaftConfig {
            issuer: IssuerName::new(self.issuer.as_str()).unwrap(),
            peer_address: self.address.clone(),
            client_address: format!("client-of-{}", self.id),
            new_cluster_id: ClusterId::new(unique_bits()),
            new_cluster_key: ClusterKey::new(unique_bits()),
            secret: unique_bits().to_be_bytes(),
            bootstrap: self.bootstrap.clone(),
            forming: Forming::Immediate,
            lacks_issuer: false,
            replace: None,
            data_dir: None,
            rebuild_step: REBUILD_BY_HAND,
            avoids_leading: false,
            level_max: fencepost_issuer::Level::NEWEST,
            timing: self.timing,
            snapshots: self.snapshots,
            in_flight_max: self.in_flight_max,
            clock: Arc::new(Instant::now),
            tls: None,
            wall_clock: Arc::new(move || {
                wall_clock_us().saturating_add_signed(ahead_s.load(Ordering::Relaxed) * 1_000_000)
            }),
        }
    }

    /// Starts the node. It forms, joins or rejoins its cluster in the background.
    pub(crate) async fn start(&self) -> Node {
        self.try_start().await.expect("the node starts")
    }

    pub(crate) async fn try_start(&self) -> Result<Node, FatalError> {
        raise_open_files_limit();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        let listen = self.listen.as_ref().unwrap_or(&self.address);
        let address: SocketAddr = listen.parse().unwrap();
        let (store, _) = MemoryStore::open(&self.disk);
        let (config, echo) = (self.config(), EchoHandler::new(self.id));
        let (secret, sinks) = (config.secret, self.sinks.clone());
        let handlers = Handlers {
            forward: Arc::clone(&echo) as Arc<dyn ForwardHandler>,
            open_calls: Arc::clone(&echo) as Arc<dyn OpenCallsHandler>,
        };
        let starting = runtime.spawn(async move {
            ports::wait_until_free(address).await;
            let listener = TcpListener::bind(address).await.unwrap();
            let node = RaftNode::start(config, Arc::new(store), sinks, handlers).await?;
            let serving = node.clone();
            tokio::spawn(async move { serving.serve_peers(listener.into()).await });
            Ok(node)
        });
        match starting.await.unwrap() {
            Ok(raft) => Ok(Node {
                raft,
                echo,
                setup: self.clone(),
                secret,
                runtime: Some(runtime),
            }),
            Err(error) => {
                runtime.shutdown_background();
                Err(error)
            }
        }
    }
}

pub(crate) fn blank_disk(id: u64) -> MemoryDisk {
    MemoryDisk::new(id, InstanceId::new(unique_bits()))
}

/// A running node.
pub(crate) struct Node {
    pub(crate) raft: RaftNode,
    pub(crate) echo: Arc<EchoHandler>,
    pub(crate) setup: NodeSetup,
    /// The secret that this process sends to the other members.
    pub(crate) secret: [u8; 16],
    runtime: Option<Runtime>,
}

impl Node {
    /// Kills the node without a shutdown, like kill -9.
    pub(crate) fn kill(mut self) -> NodeSetup {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
        self.setup.clone()
    }

    /// Pauses the node like a stopped process: its connections stay open.
    pub(crate) fn pause(&self, time: Duration) {
        let runtime = self.runtime.as_ref().expect("the node runs");
        // This blocks the runtime's only worker thread.
        runtime.spawn(async move { std::thread::sleep(time) });
    }

    pub(crate) fn status(&self) -> Status {
        self.raft.status()
    }

    pub(crate) fn is_leader(&self) -> bool {
        self.status().leadership.role == Role::Leader
    }

    pub(crate) fn applied(&self) -> u64 {
        self.status().applied.map_or(0, |at| at.index)
    }

    pub(crate) async fn propose(&self, command: &Command) -> Result<AppliedCommand, ProposeError> {
        self.raft.propose(command, Instant::now() + TIMEOUT).await
    }

    /// The index of the last applied entry, and the chained hash of the state.
    pub(crate) fn hash(&self) -> Option<(u64, [u8; 32])> {
        self.raft.state().read(|replica| {
            let machine = replica.machine();
            (machine.applied().index, machine.chain())
        })
    }

    /// Waits until the node must shut down, and returns the reason.
    pub(crate) async fn fatal(&self) -> FatalError {
        let fatal = tokio::time::timeout(TIMEOUT, self.raft.fatal()).await;
        fatal.expect("the node shuts down")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

/// An acquire with a new request id.
pub(crate) fn acquire(resource: &str, holder: &str) -> Command {
    Command::Acquire(Acquire {
        resource: ResourceName::new(resource).unwrap(),
        holder: Holder::new(holder).unwrap(),
        ttl: Ttl::from_ms(60_000).unwrap(),
        request: RequestKey::from_bytes(unique_bits().to_be_bytes()),
        attempt: 1,
        asked_at: None,
        wait_ms: 0,
        stamped_at_ms: 0,
    })
}

pub(crate) fn deadline_in_10s() -> Instant {
    Instant::now() + Duration::from_secs(10)
}

/// The token that an acquire was granted.
pub(crate) fn token(committed: &AppliedCommand) -> Token {
    match &committed.outcome {
        Outcome::Acquire(AcquireOutcome::Granted { token, .. }) => *token,
        other => panic!("not a grant: {other:?}"),
    }
}

/// The running nodes of a cluster, by id.
pub(crate) struct Cluster {
    pub(crate) nodes: BTreeMap<u64, Node>,
}

impl Cluster {
    /// Forms a cluster of `count` nodes, and waits until it has a leader.
    pub(crate) async fn of(count: u64) -> Self {
        Self::with(count, |_| {}).await
    }

    /// Like [`Self::of`], for a test that relies on the leader staying the same.
    pub(crate) async fn steady(count: u64) -> Self {
        Self::with(count, |setup| setup.timing = STEADY).await
    }

    pub(crate) async fn with(count: u64, adjust: impl Fn(&mut NodeSetup)) -> Self {
        let mut nodes = BTreeMap::new();
        for mut setup in setups(count) {
            adjust(&mut setup);
            nodes.insert(setup.id, setup.start().await);
        }
        let cluster = Self { nodes };
        cluster.leader().await;
        cluster
    }

    /// Waits until one node leads, and all other running nodes know it.
    pub(crate) async fn leader(&self) -> &Node {
        let agreed = async || self.agreed_leader();
        let id = eventually("one node leads and all know it", TIMEOUT, agreed).await;
        &self.nodes[&id]
    }

    fn agreed_leader(&self) -> Option<u64> {
        let mut all = self.nodes.values().map(|node| node.status().leadership);
        let first = all.next()?;
        let leader = first.leader?.node_id;
        // A node may know the leader's id before it knows the members and their addresses.
        let same = all.all(|other| {
            let known =
                |other: LeaderHint| other.node_id == leader && !other.peer_address.is_empty();
            other.term == first.term && other.leader.is_some_and(known)
        });
        // Calls use the published leadership and members, which follow the status a moment later.
        let is_published = self.nodes.values().all(|node| {
            let status = node.status();
            !status.members.is_empty() && *node.raft.leadership().borrow() == status.leadership
        });
        (same && is_published && self.nodes.get(&leader)?.is_leader()).then_some(leader)
    }

    pub(crate) fn followers(&self, leader: u64) -> Vec<u64> {
        self.nodes
            .keys()
            .copied()
            .filter(|id| *id != leader)
            .collect()
    }

    /// Proposes through the leader and retries when leadership changes.
    pub(crate) async fn propose(&self, command: &Command) -> AppliedCommand {
        let end = Instant::now() + TIMEOUT;
        loop {
            let leader = self.nodes.values().find(|node| node.is_leader());
            if let Some(leader) = leader
                && let Ok(committed) = leader.propose(command).await
            {
                return committed;
            }
            assert!(Instant::now() < end, "no leader took the proposal");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Changes the members through the leader, and retries when leadership changes.
    pub(crate) async fn change_members<T>(
        &self,
        request: impl AsyncFn(&RaftNode) -> Result<T, ChangeError>,
    ) -> Result<T, ChangeError> {
        let end = Instant::now() + TIMEOUT;
        loop {
            if let Some(leader) = self.nodes.values().find(|node| node.is_leader()) {
                match request(&leader.raft).await {
                    Err(ChangeError::NotLeader { .. }) => {}
                    answer => return answer,
                }
            }
            assert!(Instant::now() < end, "no leader changed the members");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until all nodes have applied the same entries and have the same state.
    pub(crate) async fn converge(&self) {
        wait_until("all nodes have applied the same", || {
            let mut hashes = self.nodes.values().map(Node::hash);
            let first = hashes.next().flatten();
            first.is_some() && hashes.all(|hash| hash == first)
        })
        .await;
    }

    pub(crate) fn kill(&mut self, id: u64) -> NodeSetup {
        self.nodes.remove(&id).expect("the node runs").kill()
    }

    pub(crate) async fn restart(&mut self, setup: &NodeSetup) {
        self.nodes.insert(setup.id, setup.start().await);
    }
}

/// New nodes that form a cluster with each other.
pub(crate) fn setups(count: u64) -> Vec<NodeSetup> {
    let list = addresses(count);
    (1..=count)
        .map(|id| NodeSetup::founding(id, &list))
        .collect()
}

pub(crate) fn addresses(count: u64) -> BTreeMap<u64, String> {
    (1..=count).map(|id| (id, free_address())).collect()
}
