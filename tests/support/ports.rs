//! Ports that stay free while a test restarts a node. Three things could take them:
//!
//! - An outgoing connection. So they are below the range that the kernel uses for those.
//! - Another test. So a process reserves a block of ports, and returns each of them once.
//! - A child process that another thread is starting. It has copies of all sockets until it calls `exec`, so a listener can
//!   outlive its owner. So [`is_free`] does not listen, and a test that has closed a listener calls [`wait_until_free`].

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

/// Returns a port on which nothing listens, and which no other test gets.
pub fn free() -> u16 {
    static RESERVED: Mutex<Reserved> = Mutex::new(Reserved::NONE);
    RESERVED.lock().unwrap().take()
}

/// Whether a server could listen on this port of 127.0.0.1.
pub fn is_free(port: u16) -> bool {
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

    fn add_block(&mut self) {
        // Programs of the previous suite may still call its ports.
        let start = u16::try_from(std::process::id() % u32::from(BLOCKS)).unwrap();
        let (first, socket) = (start..start + BLOCKS)
            .map(|block| FIRST + block % BLOCKS * BLOCK_PORTS)
            .find_map(|first| Some((first, UdpSocket::bind((Ipv4Addr::LOCALHOST, first)).ok()?)))
            .expect("a block of ports is free");
        self.blocks.push(socket);
        self.unused = first..first + BLOCK_PORTS;
    }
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
