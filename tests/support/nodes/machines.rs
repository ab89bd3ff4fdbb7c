//! Clusters whose nodes have the same ports on different loopback addresses, and a name server. Requires root.
//!
//! At first, node N runs on machine N. Its [`node_name`] has that address, and [`ALL_NODES`] has those of all nodes.

use std::net::{SocketAddr, TcpListener, TcpStream};

use tokio::net::TcpSocket;

use super::{Cluster, layout::Layout};
use crate::{names::Names, scratch};

/// The name that stands for all initial members.
pub const ALL_NODES: &str = "all.test";

pub fn node_name(node: u64) -> String {
    format!("n{node}.test")
}

impl Cluster {
    /// Like [`Self::new`], with a machine for each node. The nodes, and the commands of [`Self::run_command`], ask the
    /// name server.
    pub async fn with_names(size: u64) -> Self {
        let names = Names::start();
        names.set(ALL_NODES, 1..=size);
        for node in 1..=super::NODE_ID_MAX {
            names.set(&node_name(node), [node]);
        }
        let layout = Layout::with_names(names, scratch::in_memory());
        Self::create(size, 1, layout).await
    }

    pub fn names(&self) -> &Names {
        let names = self.layout.names();
        names.expect("the cluster was created with names")
    }

    /// The client port at a name.
    pub fn endpoint(&self, name: &str) -> String {
        format!("{name}:{}", self.layout.client_address(1).port())
    }

    /// Kills a node. New connections to its client and peer ports get no answer until the result is dropped.
    pub fn switch_off(&mut self, node: u64) -> SwitchedOff {
        self.kill(node);
        let layout = &self.layout;
        let ports = [layout.client_address(node), layout.peer_address(node)];
        SwitchedOff {
            _ports: ports.map(drop_connections),
        }
    }
}

#[must_use = "the machine refuses connections when this is dropped"]
pub struct SwitchedOff {
    _ports: [(TcpListener, Option<TcpStream>); 2],
}

/// Linux drops the packets of new connections while the backlog of a listener is full.
fn drop_connections(address: SocketAddr) -> (TcpListener, Option<TcpStream>) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(address).unwrap();
    let listener = socket.listen(0).unwrap().into_std().unwrap();
    // This fails if another connection has filled the backlog first.
    let filler = TcpStream::connect_timeout(&address, std::time::Duration::from_millis(100));
    (listener, filler.ok())
}
