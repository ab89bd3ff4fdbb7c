//! Relays between nodes. They hold or delay bytes for each link and direction, without root.
//!
//! Each pair of a calling and a called node has a relay on its own port. Nodes keep their real addresses, and
//! `preload.c` redirects their connections. Relays do not interpret bytes, so TLS works. They lose nothing and keep
//! the order. The end of a connection travels like a byte.
//!
//! Unlike on a real network, `connect` returns immediately, also with a refusal if the called node does not listen.
//! The first bytes wait for the round trip of the handshake instead.

use std::{collections::BTreeSet, net::SocketAddr, process::Command, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    Cluster,
    layout::{Layout, NODE_ID_MAX},
    preload,
};

impl Cluster {
    /// Sends all traffic between nodes through [`Relays`]. Must be called before any node starts.
    pub(crate) async fn attach_relays(&mut self) {
        assert!(self.processes.is_empty(), "a node is already running");
        assert!(
            self.layout.network().is_none(),
            "relays would bypass the packet filter of the network"
        );
        self.relays = Some(Relays::start(&self.layout).await);
    }

    pub(crate) fn relays(&self) -> &Relays {
        self.relays.as_ref().expect("the cluster has relays")
    }

    pub(super) fn preload_relays(&self, node: u64, command: &mut Command) {
        if self.relays.is_some() {
            let peer = self.layout.peer_address(1).port();
            let relay = self.layout.relay_address(node, 1).port();
            let ports = format!("{peer} {relay} {NODE_ID_MAX}");
            command
                .env("LD_PRELOAD", &*preload::LIBRARY)
                .env("PRELOAD_RELAY_PORTS", ports);
        }
    }
}

/// Dropping the relays closes all connections.
pub(crate) struct Relays {
    faults: watch::Sender<LinkFaults>,
    _accept_tasks: JoinSet<()>,
}

#[derive(Default)]
struct LinkFaults {
    /// Pairs of a sending and a receiving node.
    held: BTreeSet<(u64, u64)>,
    one_way: Duration,
}

impl Relays {
    async fn start(layout: &Layout) -> Self {
        let faults = watch::Sender::default();
        let mut accept_tasks = JoinSet::new();
        for from in 1..=NODE_ID_MAX {
            for to in 1..=NODE_ID_MAX {
                let address = layout.relay_address(from, to);
                let listener = TcpListener::bind(address).await.unwrap();
                let faults = faults.subscribe();
                let link = Link { from, to, faults };
                accept_tasks.spawn(accept(listener, layout.peer_address(to), link));
            }
        }
        Self {
            faults,
            _accept_tasks: accept_tasks,
        }
    }

    /// Holds all bytes that travel from one node to another, whichever of them opened the connection.
    pub(crate) fn hold(&self, from: u64, to: u64) {
        self.faults
            .send_if_modified(|faults| faults.held.insert((from, to)));
    }

    /// Delivers the held bytes and everything after them.
    pub(crate) fn release(&self, from: u64, to: u64) {
        self.faults
            .send_if_modified(|faults| faults.held.remove(&(from, to)));
    }

    /// Releases all links. The delay stays.
    pub(crate) fn release_all(&self) {
        self.faults.send_modify(|faults| faults.held.clear());
    }

    /// Sets the latency of all links, for bytes that are sent from now on. It does not limit the throughput.
    pub(crate) fn set_delay(&self, one_way: Duration) {
        self.faults.send_modify(|faults| faults.one_way = one_way);
    }
}

/// One direction between two nodes.
#[derive(Clone)]
struct Link {
    from: u64,
    to: u64,
    faults: watch::Receiver<LinkFaults>,
}

/// The bytes of one read. No bytes mean the end of the stream.
struct Chunk {
    bytes: Vec<u8>,
    due: Instant,
}

impl Link {
    fn reversed(&self) -> Self {
        Self {
            from: self.to,
            to: self.from,
            faults: self.faults.clone(),
        }
    }

    fn delay(&self) -> Duration {
        self.faults.borrow().one_way
    }

    /// Waits until `due` has passed and the link is not held.
    async fn wait_for_arrival(&self, due: Instant) {
        // Even a timer that is due can take a millisecond.
        if due > Instant::now() {
            sleep_until(due).await;
        }
        let mut faults = self.faults.clone();
        let is_open = |faults: &LinkFaults| !faults.held.contains(&(self.from, self.to));
        // This fails only while the relays are dropped.
        drop(faults.wait_for(is_open).await);
    }

    /// Queues all bytes of a stream. The flow control of HTTP/2 limits the queue.
    async fn receive(&self, mut stream: OwnedReadHalf, queue: mpsc::UnboundedSender<Chunk>) {
        let mut buffer = vec![0; 64 * 1_024];
        loop {
            let count = stream.read(&mut buffer).await.unwrap_or(0);
            let chunk = Chunk {
                bytes: buffer[..count].to_vec(),
                due: Instant::now() + self.delay(),
            };
            if queue.send(chunk).is_err() || count == 0 {
                return;
            }
        }
    }

    async fn deliver(&self, mut queue: mpsc::UnboundedReceiver<Chunk>, mut stream: OwnedWriteHalf) {
        while let Some(chunk) = queue.recv().await {
            self.wait_for_arrival(chunk.due).await;
            if stream.write_all(&chunk.bytes).await.is_err() {
                return;
            }
        }
    }
}

async fn accept(listener: TcpListener, called: SocketAddr, link: Link) {
    // Aborting this task drops the set, which closes all connections.
    let mut connections = JoinSet::new();
    loop {
        let (caller, _) = listener.accept().await.unwrap();
        connections.spawn(relay(caller, called, link.clone()));
        while connections.try_join_next().is_some() {}
    }
}

async fn relay(caller: TcpStream, called: SocketAddr, link: Link) {
    // A listener accepts a connection after the third packet of the handshake.
    let accepted_at = Instant::now() + 3 * link.delay();
    let (from_caller, to_caller) = split(caller);
    let (requests, queued_requests) = mpsc::unbounded_channel();
    let called_side = async {
        link.wait_for_arrival(accepted_at).await;
        let Ok(stream) = TcpStream::connect(called).await else {
            return;
        };
        let (from_called, to_called) = split(stream);
        let (responses, queued_responses) = mpsc::unbounded_channel();
        let back = link.reversed();
        tokio::join!(
            link.deliver(queued_requests, to_called),
            back.receive(from_called, responses),
            back.deliver(queued_responses, to_caller),
        );
    };
    tokio::join!(link.receive(from_caller, requests), called_side);
}

fn split(stream: TcpStream) -> (OwnedReadHalf, OwnedWriteHalf) {
    stream.set_nodelay(true).unwrap();
    stream.into_split()
}
