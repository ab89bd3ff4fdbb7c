//! The addresses and directories of one cluster's nodes.
//!
//! All of 127.0.0.0/8 is loopback on Linux, so each cluster has its own loopback address, made from the
//! process id and a counter. Clusters never compete for ports, and a restarted node finds its ports free:
//! no outgoing connection can occupy them. A cluster with a [`Network`] has one address for each node instead,
//! and so has a cluster with [`Names`], whose nodes all have the same ports.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process,
    sync::atomic::{AtomicU32, Ordering},
};

use tempfile::TempDir;

use super::{machines::node_name, network::Network};
use crate::names::Names;

/// The highest id of a node in any test, including nodes that join later.
pub(super) const NODE_ID_MAX: u64 = 8;

/// Number of clusters that this process has created.
static CLUSTERS: AtomicU32 = AtomicU32::new(0);

#[derive(Debug)]
pub struct Layout {
    ip: Ipv4Addr,
    network: Option<Network>,
    names: Option<Names>,
    /// The machines of nodes that have moved.
    machines: BTreeMap<u64, u64>,
    has_named_peers: bool,
    dir: TempDir,
}

impl Layout {
    /// Uses a loopback address if there is no network.
    pub fn new(network: Option<Network>, dir: TempDir) -> Self {
        // 22 bits: 15 of the process id and 7 of the counter. Other tests use 127.0.x.x.
        let count = CLUSTERS.fetch_add(1, Ordering::Relaxed) % 128;
        let low = ((process::id() % 32_768) << 7) | count;
        let ip = Ipv4Addr::from_bits(Ipv4Addr::new(127, 64, 0, 0).to_bits() + low);
        Self {
            ip,
            network,
            names: None,
            machines: BTreeMap::new(),
            has_named_peers: false,
            dir,
        }
    }

    pub(super) fn with_names(names: Names, dir: TempDir) -> Self {
        Self {
            names: Some(names),
            ..Self::new(None, dir)
        }
    }

    pub(super) fn names(&self) -> Option<&Names> {
        self.names.as_ref()
    }

    /// From now on, `--peers` has the [`node_name`] of each node instead of its IP address.
    pub fn name_peers(&mut self) {
        assert!(self.names.is_some(), "the cluster has no names");
        self.has_named_peers = true;
    }

    /// Gives a stopped node the address of another machine. Its name keeps the old one until [`Names::set`].
    pub fn move_node(&mut self, node: u64, machine: u64) {
        assert!(self.names.is_some(), "the cluster has no machines");
        self.machines.insert(node, machine);
    }

    pub fn client_address(&self, node: u64) -> SocketAddr {
        self.port(7_100, node)
    }

    pub fn peer_address(&self, node: u64) -> SocketAddr {
        self.port(7_200, node)
    }

    /// The address for metrics and health checks.
    pub fn http_address(&self, node: u64) -> SocketAddr {
        self.port(7_300, node)
    }

    /// The address of the relay for connections that `caller` opens to `called`.
    pub(super) fn relay_address(&self, caller: u64, called: u64) -> SocketAddr {
        match self.names {
            Some(_) => self.port(7_400 + u16::try_from(caller).unwrap(), called),
            None => self.port(7_400, caller * NODE_ID_MAX + called),
        }
    }

    fn port(&self, base: u16, node: u64) -> SocketAddr {
        if let Some(names) = &self.names {
            let machine = self.machines.get(&node).unwrap_or(&node);
            return SocketAddr::from((names.machine(*machine), base));
        }
        let ip = self
            .network
            .as_ref()
            .map_or(self.ip, |own| own.address(node));
        SocketAddr::from((ip, base + u16::try_from(node).unwrap()))
    }

    /// The network, if the cluster has one.
    pub fn network(&self) -> Option<&Network> {
        self.network.as_ref()
    }

    /// Keeps the directory when this value is dropped, to investigate a failure.
    pub fn keep_dir(&mut self) {
        self.dir.disable_cleanup(true);
    }

    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    pub fn data_dir(&self, node: u64) -> PathBuf {
        self.dir().join(format!("data-{node}"))
    }

    pub fn log_file(&self, node: u64) -> PathBuf {
        self.dir().join(format!("node-{node}.log"))
    }

    pub fn audit_log(&self, node: u64) -> PathBuf {
        self.dir().join(format!("audit-{node}.jsonl"))
    }

    /// The value of `--peers` for these nodes.
    pub fn peer_list(&self, nodes: impl IntoIterator<Item = u64>) -> String {
        let entry = |node| match (self.has_named_peers, self.peer_address(node)) {
            (true, address) => format!("{node}={}:{}", node_name(node), address.port()),
            (false, address) => format!("{node}={address}"),
        };
        nodes.into_iter().map(entry).collect::<Vec<_>>().join(",")
    }
}

#[test]
fn clusters_of_one_process_have_different_addresses() {
    let [one, other] = [(); 2].map(|()| Layout::new(None, crate::scratch::in_memory()));
    assert_ne!(one.client_address(1), other.client_address(1));
    assert_ne!(one.client_address(1), one.peer_address(1));
    assert!(one.client_address(1).ip().is_loopback());
}
