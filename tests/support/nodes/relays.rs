//! Relays between nodes. They hold or delay bytes for each link and direction, without root.
//!
//! Each pair of a calling and a called node has a [`Proxy`] on its own port. Nodes keep their real addresses, and
//! `preload.c` redirects their connections. It refuses them if the called node does not listen.

use std::{collections::BTreeMap, process::Command, time::Duration};

use super::{
    Cluster, PRELOAD,
    layout::{Layout, NODE_ID_MAX},
};
use crate::proxy::{Direction, Proxy};

impl Cluster {
    /// Sends all traffic between nodes through [`Relays`]. Must be called before any node starts.
    pub fn attach_relays(&mut self) {
        assert!(self.processes.is_empty(), "a node is already running");
        assert!(
            self.layout.network().is_none(),
            "relays would bypass the packet filter of the network"
        );
        self.relays = Some(Relays::start(&self.layout));
    }

    pub fn relays(&self) -> &Relays {
        self.relays.as_ref().expect("the cluster has relays")
    }

    pub(super) fn preload_relays(&self, node: u64, command: &mut Command) {
        if self.relays.is_some() {
            let peer = self.layout.peer_address(1).port();
            let relay = self.layout.relay_address(node, 1).port();
            let ports = format!("{peer} {relay} {NODE_ID_MAX}");
            command
                .env("LD_PRELOAD", &*PRELOAD)
                .env("PRELOAD_RELAY_PORTS", ports);
        }
    }
}

/// Dropping the relays closes all connections.
pub struct Relays {
    /// By calling and called node.
    proxies: BTreeMap<(u64, u64), Proxy>,
}

impl Relays {
    fn start(layout: &Layout) -> Self {
        let mut proxies = BTreeMap::new();
        for from in 1..=NODE_ID_MAX {
            for to in 1..=NODE_ID_MAX {
                let port = layout.relay_address(from, to).port();
                proxies.insert((from, to), Proxy::on_port(port, layout.peer_address(to)));
            }
        }
        Self { proxies }
    }

    /// Holds all bytes that travel from one node to another, whichever of them opened the connection.
    pub fn hold(&self, from: u64, to: u64) {
        self.proxies[&(from, to)].hold(Direction::Requests);
        self.proxies[&(to, from)].hold(Direction::Responses);
    }

    /// Delivers the held bytes and everything after them.
    pub fn release(&self, from: u64, to: u64) {
        self.proxies[&(from, to)].release(Direction::Requests);
        self.proxies[&(to, from)].release(Direction::Responses);
    }

    /// Releases all links. The delay stays.
    pub fn release_all(&self) {
        self.proxies.values().for_each(Proxy::resume);
    }

    /// Sets the latency of all links. See [`Proxy::set_delay`].
    pub fn set_delay(&self, one_way: Duration) {
        for proxy in self.proxies.values() {
            proxy.set_delay(one_way);
        }
    }
}
