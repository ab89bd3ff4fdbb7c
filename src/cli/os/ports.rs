//! Finds free loopback ports.
//!
//! The ports are below the range from which the kernel takes the ports of outgoing connections. A port of
//! that range could be taken while its node is down. A client that keeps calling it could even connect to
//! itself.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};

/// The range of the search. The range for outgoing connections starts at 32768 on Linux.
const FIRST: u16 = 20_000;
const LAST: u16 = 32_000;

/// Returns `count` free addresses. `salt` spreads searches that run at the same time.
pub(crate) fn free(count: usize, salt: u32) -> Option<Vec<SocketAddr>> {
    let range = u32::from(LAST - FIRST);
    let start = salt.wrapping_mul(97) % range;
    let candidates = (0..range).map(|step| {
        let port = u32::from(FIRST) + (start + step) % range;
        u16::try_from(port).expect("LAST is a port")
    });
    // All listeners stay open until the end, so that no address is returned twice.
    let listeners: Vec<TcpListener> = candidates
        .filter_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok())
        .take(count)
        .collect();
    let addresses: Option<Vec<_>> = listeners
        .iter()
        .map(|listener| listener.local_addr().ok())
        .collect();
    addresses.filter(|addresses| addresses.len() == count)
}

pub(crate) fn is_free(address: SocketAddr) -> bool {
    TcpListener::bind(address).is_ok()
}

/// Returns where a client on this machine reaches a server that listens on `address`.
pub(crate) fn local_address(mut address: SocketAddr) -> SocketAddr {
    if address.ip().is_unspecified() {
        // `[::]` includes IPv4, also where IPv6 is turned off.
        let has_v6 = address.is_ipv6() && UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        address.set_ip(match has_v6 {
            true => Ipv6Addr::LOCALHOST.into(),
            false => Ipv4Addr::LOCALHOST.into(),
        });
    }
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_ports_differ_and_used_ports_are_detected() {
        let ports = free(9, std::process::id()).unwrap();
        let distinct: std::collections::BTreeSet<_> = ports.iter().collect();
        assert_eq!(distinct.len(), 9);
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        assert!(!is_free(listener.local_addr().unwrap()));
    }
}
