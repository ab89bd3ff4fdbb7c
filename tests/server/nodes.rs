//! Nodes that run in the test process, each with its own data directory and ports.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    time::{Duration, Instant},
};

use fencepost_issuer::Level;
use fencepost_proto::v1::{self, cluster_client::ClusterClient, issuer_client::IssuerClient};
use fencepost_server::{
    config::{Config, ConfigErrors, Sources},
    node::{Hosting, Listeners, Node, NodeError},
    raft::Role,
};
use fencepost_testing::{ports, process::raise_open_files_limit, scratch, waiting::TIMEOUT};
use tempfile::TempDir;
use tonic::{Code, Status, transport::Channel};

/// How often nodes and clients look for new certificates.
pub(crate) const TLS_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// The settings of a node, and the node while it runs.
pub(crate) struct NodeSlot {
    pub(crate) flags: Vec<(String, String)>,
    /// Lower it to imitate an older node.
    pub(crate) level_max: Level,
    node: Option<Node>,
}

/// The nodes of one cluster, by index from 0. Node ids are one higher.
pub(crate) struct Nodes {
    pub(crate) dir: TempDir,
    pub(crate) slots: Vec<NodeSlot>,
}

impl Nodes {
    /// Starts `count` nodes and waits until all of them agree on a leader.
    pub(crate) async fn start(count: usize) -> Self {
        let mut nodes = Self::prepare(count);
        nodes.run_all().await;
        nodes
    }

    /// Prepares `count` nodes without starting them.
    pub(crate) fn prepare(count: usize) -> Self {
        raise_open_files_limit();
        let dir = scratch::in_memory();
        let peer_ports: Vec<u16> = (0..count).map(|_| ports::free()).collect();
        let peers = peer_ports
            .iter()
            .enumerate()
            .map(|(n, port)| format!("{}=127.0.0.1:{port}", n + 1));
        let peers = peers.collect::<Vec<_>>().join(",");
        let slots = peer_ports.iter().enumerate().map(|(n, port)| {
            let data_dir: PathBuf = dir.path().join(format!("node-{}", n + 1));
            let flags = [
                ("node-id", (n + 1).to_string()),
                ("data-dir", data_dir.display().to_string()),
                ("peers", peers.clone()),
                ("join", "false".to_owned()),
                ("listen", format!("127.0.0.1:{}", ports::free())),
                ("peer-listen", format!("127.0.0.1:{port}")),
                ("http-listen", format!("127.0.0.1:{}", ports::free())),
                // The disk of the test machine may have less free space than a node requires.
                ("free-space-floor", "0".to_owned()),
                // With the defaults, a delay of half a second causes an election, which fails calls and ends watches.
                ("election-min", "1s".to_owned()),
                ("election-max", "1500ms".to_owned()),
            ];
            NodeSlot {
                flags: flags.map(|(name, value)| (name.to_owned(), value)).to_vec(),
                level_max: Level::NEWEST,
                node: None,
            }
        });
        let slots = slots.collect();
        Nodes { dir, slots }
    }

    /// Sets a flag of a node for its next start.
    pub(crate) fn set(&mut self, n: usize, name: &str, value: &str) {
        let flags = &mut self.slots[n].flags;
        flags.retain(|(known, _)| known != name);
        flags.push((name.to_owned(), value.to_owned()));
    }

    pub(crate) fn flag(&self, n: usize, name: &str) -> &str {
        let flags = &self.slots[n].flags;
        &flags.iter().find(|(known, _)| known == name).unwrap().1
    }

    pub(crate) fn config(&self, n: usize) -> Config {
        let mut config = self.try_config(n).unwrap();
        config.level_max = self.slots[n].level_max;
        if let Some(tls) = &mut config.tls {
            tls.check_interval = TLS_CHECK_INTERVAL;
        }
        config
    }

    pub(crate) fn try_config(&self, n: usize) -> Result<Config, ConfigErrors> {
        Config::from_sources(&Sources::from_flags(self.slots[n].flags.clone()))
    }

    /// Starts a node.
    pub(crate) async fn run(&mut self, n: usize) -> Result<(), NodeError> {
        let config = self.config(n);
        let listeners = Listeners::bind(&config).await?;
        self.slots[n].node = Some(Node::start(&config, listeners, Hosting::Embedded).await?);
        Ok(())
    }

    /// Starts all nodes, and returns the leader.
    pub(crate) async fn run_all(&mut self) -> usize {
        for n in 0..self.slots.len() {
            self.run(n).await.unwrap();
        }
        self.leader().await
    }

    /// Returns a running node.
    pub(crate) fn node(&self, n: usize) -> &Node {
        self.slots[n].node.as_ref().unwrap()
    }

    /// Stops a node as SIGTERM would.
    pub(crate) async fn stop(&mut self, n: usize) {
        self.end(n, Node::stop).await;
    }

    /// Stops a node without notice to the others.
    pub(crate) async fn crash(&mut self, n: usize) {
        self.end(n, Node::close).await;
    }

    async fn end<F: Future>(&mut self, n: usize, end: fn(Node) -> F) {
        let node = self.slots[n].node.take().unwrap();
        let addresses = node.addresses();
        end(node).await;
        for address in [addresses.client, addresses.peer, addresses.http] {
            ports::wait_until_free(address).await;
        }
    }

    fn running(&self) -> impl Iterator<Item = (usize, &Node)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(n, slot)| Some((n, slot.node.as_ref()?)))
    }

    /// Waits until all running nodes are ready, and agree on a leader that runs.
    pub(crate) async fn leader(&self) -> usize {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            if let Some(leader) = self.agreed_leader() {
                return leader;
            }
            let states = self
                .running()
                .map(|(_, node)| (node.check_ready(), node.raft().status()));
            assert!(
                Instant::now() < deadline,
                "the nodes agree on no leader: {:#?}",
                states.collect::<Vec<_>>()
            );
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    fn agreed_leader(&self) -> Option<usize> {
        let (mut leader, mut agreed) = (None, None);
        for (n, node) in self.running() {
            node.check_ready().ok()?;
            let leadership = node.raft().leadership().borrow().clone();
            let known = leadership.leader?.node_id;
            if leadership.role == Role::Leader {
                leader = Some((n, known));
            }
            if *agreed.get_or_insert(known) != known {
                return None;
            }
        }
        let (n, id) = leader?;
        (u64::try_from(n).unwrap() + 1 == id).then_some(n)
    }

    /// Returns a running node that is not the leader.
    pub(crate) async fn follower(&self) -> usize {
        let leader = self.leader().await;
        self.running()
            .map(|(n, _)| n)
            .find(|n| *n != leader)
            .unwrap()
    }

    fn channel(&self, n: usize) -> Channel {
        let address = self.node(n).addresses().client;
        Channel::from_shared(format!("http://{address}"))
            .unwrap()
            .connect_lazy()
    }

    pub(crate) fn raw(&self, n: usize) -> Channel {
        self.channel(n)
    }

    pub(crate) fn issuer(&self, n: usize) -> IssuerClient<Channel> {
        IssuerClient::new(self.channel(n))
    }

    /// Like [`Nodes::issuer`], for a client at another address of this machine.
    pub(crate) fn issuer_from(&self, n: usize, client: [u8; 4]) -> IssuerClient<Channel> {
        let address = self.node(n).addresses().client;
        let channel = Channel::from_shared(format!("http://{address}"))
            .unwrap()
            .local_address(Some(client.into()))
            .connect_lazy();
        IssuerClient::new(channel)
    }

    /// A client of the library that first calls this node.
    pub(crate) fn client(&self, n: usize) -> fencepost::Client {
        let address = self.node(n).addresses().client.to_string();
        fencepost::Client::connect([address], fencepost::Options::default()).unwrap()
    }

    pub(crate) fn cluster(&self, n: usize) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel(n))
    }
}

/// An acquire without a request id: the node generates one.
pub(crate) fn acquire(resource: &str, holder: &str, ttl_ms: u64) -> v1::AcquireRequest {
    v1::AcquireRequest {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        ttl_ms,
        ..v1::AcquireRequest::default()
    }
}

/// A release by the holder of `token`.
pub(crate) fn release(resource: &str, holder: &str, token: u64) -> v1::ReleaseRequest {
    v1::ReleaseRequest {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        token,
    }
}

/// One item of a renewal. The grant keeps its TTL.
pub(crate) fn renew(resource: &str, holder: &str, token: u64) -> v1::RenewItem {
    v1::RenewItem {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        token,
        ..v1::RenewItem::default()
    }
}

pub(crate) fn inspect(resource: &str) -> v1::InspectRequest {
    v1::InspectRequest {
        resource: resource.to_owned(),
        ..v1::InspectRequest::default()
    }
}

/// Acquires, and panics if the request is not granted.
pub(crate) async fn expect_granted(
    issuer: &mut IssuerClient<Channel>,
    request: v1::AcquireRequest,
) -> v1::Granted {
    let response = issuer.acquire(request).await.unwrap().into_inner();
    match response.outcome.unwrap() {
        v1::acquire_response::Outcome::Granted(granted) => granted,
        other => panic!("not granted: {other:?}"),
    }
}

pub(crate) async fn expect_token(
    issuer: &mut IssuerClient<Channel>,
    request: v1::AcquireRequest,
) -> u64 {
    value(expect_granted(issuer, request).await.token.as_ref())
}

/// Returns the value of a token and panics if there is none.
pub(crate) fn value(token: Option<&v1::Token>) -> u64 {
    token.unwrap().value
}

/// The code of a status, and reason and metadata of its `google.rpc.ErrorInfo`.
pub(crate) type ErrorInfo = (Code, String, std::collections::HashMap<String, String>);

#[track_caller]
pub(crate) fn assert_invalid((code, reason, metadata): &ErrorInfo, field: &str) {
    assert_eq!((*code, &**reason), (Code::InvalidArgument, "INVALID_FIELD"));
    assert_eq!((&*metadata["field"], &*metadata["effect"]), (field, "none"));
}

pub(crate) fn error_info(status: &Status) -> ErrorInfo {
    use tonic_types::StatusExt;
    let info = status
        .get_details_error_info()
        .unwrap_or_else(|| panic!("no ErrorInfo: {status:?}"));
    assert_eq!(info.domain, "fencepost");
    (status.code(), info.reason, info.metadata)
}

/// A connection that completes the HTTP/2 handshake, and then sends nothing.
pub(crate) fn silent_http2_connection(address: SocketAddr) -> TcpStream {
    let mut connection = TcpStream::connect(address).unwrap();
    connection
        .set_read_timeout(Some(Duration::from_secs(30)))
        .unwrap();
    let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
    let begin = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &settings].concat();
    connection.write_all(&begin).unwrap();
    // The server has started its part of the handshake.
    connection.read_exact(&mut [0]).unwrap();
    connection
}
