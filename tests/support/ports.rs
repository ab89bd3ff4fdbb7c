//! Ports that stay free while a test restarts a node. Three things could take them:
//!
//! - An outgoing connection. So they are below the range that the kernel uses for those.
//! - Another test. So a process reserves a block of ports, and returns each of them once.
//! - A child process that another thread is starting. It has copies of all sockets until it calls `exec`, so a listener can
//!   outlive its owner. So `is_free` does not listen, and a test that has closed a listener calls [`wait_until_free`].

use std::{
    net::{Ipv4Addr, SocketAddr, UdpSocket},
    ops::Range,
    sync::Mutex,
};

use tokio::net::TcpSocket;

use crate::waiting::wait_until;

const FIRST: u16 = 20_000;
const BLOCKS: u16 = 240;
const BLOCK_PORTS: u16 = 50;

/// `fencepost dev` has a client port, a peer port and an HTTP port for each node, from these offsets on.
const DEV_OFFSETS: [u16; 3] = [0, 100, 200];
const DEV_NODES_MAX: u16 = 5;
/// The first ports of its blocks. Those with the other offsets never belong to another block.
const DEV_RANGES: [Range<u16>; 3] = [10_000..10_100, 10_300..10_400, 10_600..10_700];

static RESERVED: Mutex<Reserved> = Mutex::new(Reserved::NONE);

/// Returns a port on which nothing listens, and which no other test gets.
pub fn free() -> u16 {
    RESERVED.lock().unwrap().take()
}

/// Returns a value for `fencepost dev --port`. No other test gets the ports that follow from it.
pub fn free_for_dev() -> u16 {
    RESERVED.lock().unwrap().take_for_dev()
}

/// Whether a server could listen on this port of 127.0.0.1.
fn is_free(port: u16) -> bool {
    can_bind((Ipv4Addr::LOCALHOST, port).into())
}

/// Waits until no copy of a closed listener is left.
pub async fn wait_until_free(address: SocketAddr) {
    wait_until(&format!("{address} is free"), || can_bind(address)).await;
}

fn can_bind(address: SocketAddr) -> bool {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4().unwrap(),
        SocketAddr::V6(_) => TcpSocket::new_v6().unwrap(),
    };
    socket.set_reuseaddr(true).unwrap();
    socket.bind(address).is_ok()
}

struct Reserved {
    /// A UDP socket on the first port of a block reserves it until the process ends.
    blocks: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl Reserved {
    const NONE: Self = Self {
        blocks: Vec::new(),
        unused: 0..0,
    };

    fn take(&mut self) -> u16 {
        loop {
            match self.unused.find(|port| is_free(*port)) {
                Some(port) => return port,
                None => self.add_block(),
            }
        }
    }

    fn take_for_dev(&mut self) -> u16 {
        let firsts = DEV_RANGES.into_iter().flatten();
        self.reserve(firsts.step_by(DEV_NODES_MAX.into()).collect(), |first| {
            dev_ports(first).all(is_free)
        })
    }

    fn add_block(&mut self) {
        let firsts = (0..BLOCKS).map(|block| FIRST + block * BLOCK_PORTS);
        let first = self.reserve(firsts.collect(), |_| true);
        self.unused = first..first + BLOCK_PORTS;
    }

    /// Reserves one of the blocks that begin at `firsts`, and returns its first port.
    fn reserve(&mut self, mut firsts: Vec<u16>, is_usable: impl Fn(u16) -> bool) -> u16 {
        // Programs of the previous suite may still call its ports.
        let start = std::process::id() as usize % firsts.len();
        firsts.rotate_left(start);
        let (first, socket) = firsts
            .into_iter()
            .filter_map(|first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?)))
            .find(|(first, _)| is_usable(*first))
            .expect("a block of ports is free");
        self.blocks.push(socket);
        first
    }
}

fn dev_ports(first: u16) -> impl Iterator<Item = u16> {
    (first..first + DEV_NODES_MAX).flat_map(|port| DEV_OFFSETS.map(|offset| port + offset))
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, net::TcpListener, time::Duration};

    use super::*;

    #[test]
    fn two_searches_from_the_same_start_share_no_port() {
        let (mut one, mut other) = (Reserved::NONE, Reserved::NONE);
        let ports: BTreeSet<_> = (0..120).flat_map(|_| [one.take(), other.take()]).collect();
        assert_eq!(ports.len(), 240);
    }

    #[test]
    fn clusters_for_development_share_no_port() {
        let (mut one, mut other) = (Reserved::NONE, Reserved::NONE);
        let firsts = (0..11).flat_map(|_| [one.take_for_dev(), other.take_for_dev()]);
        let ports: BTreeSet<_> = firsts.flat_map(dev_ports).collect();
        assert_eq!(ports.len(), 22 * 15);
    }

    #[tokio::test]
    async fn a_port_is_free_only_after_the_last_copy_of_its_listener() {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free()));
        let copy = TcpListener::bind(address).unwrap().try_clone().unwrap();
        let early = tokio::time::timeout(Duration::from_millis(20), wait_until_free(address));
        assert!(early.await.is_err());
        drop(copy);
        wait_until_free(address).await;
        TcpListener::bind(address).unwrap();
    }
}
