//! Keeps a node that is its only initial member from forming a second cluster.
//!
//! Its cluster may have grown, and its settings name no node that it could ask. But the members still call its address. So
//! with an empty data directory, it first listens for as long as they may need, and forms nothing if one of them calls.
//! That fails if they are down or cut off.

use std::{net::SocketAddr, sync::atomic::Ordering, time::Duration};

use super::Bootstrapper;
use crate::raft::{Forming, Timing};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// TCP repeats its first packet after this time. A member may have sent it while this machine was off.
const CONNECT_RETRY: Duration = Duration::from_secs(1);

/// With any timing, the members measure their round trips more often than this.
const LISTEN_TIME_MAX: Duration = Duration::from_secs(10);

/// How much longer the node listens while a connection is open. Its handshake may be slow.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// What a node waits for while it listens.
pub(super) const LISTENING: &str =
    "a few seconds, in case the members of an existing cluster call it";

/// A leader calls with each heartbeat. If this node was the leader, the others call when their election timeouts end.
fn listen_time(timing: Timing, peer_address: &str) -> Duration {
    let address = peer_address.parse::<SocketAddr>();
    let connect = match address.is_ok_and(|address| address.ip().is_loopback()) {
        true => Duration::ZERO,
        false => CONNECT_RETRY,
    };
    (2 * timing.election_max + 4 * timing.heartbeat + connect).min(LISTEN_TIME_MAX)
}

impl Bootstrapper {
    /// Returns when a member of a cluster has called, or has had enough time for that.
    pub(super) async fn listen_for_members(&self) {
        let local = &self.local;
        let must_listen = !matches!(local.forming(), Forming::Immediate | Forming::Forbidden)
            && local.is_sole_founder()
            && local.cluster().is_none();
        let time = listen_time(local.timing(), &local.config().peer_address);
        // The sum of the pauses, and not the clock: a process that is stopped hears nothing.
        let mut listened = Duration::ZERO;
        while must_listen && self.participation.first_caller().is_none() {
            let is_connected = self.port.connection_counts().open > 0;
            if listened >= time + HANDSHAKE_TIME_MAX || (listened >= time && !is_connected) {
                break;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
            listened += CHECK_INTERVAL;
        }
        self.has_listened.store(true, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_listens_for_longer_than_an_election_timeout_but_not_for_minutes() {
        let millis = |election_max, address| {
            let timing = Timing {
                election_max: Duration::from_millis(election_max),
                ..Timing::default()
            };
            listen_time(timing, address).as_millis()
        };
        assert_eq!(millis(350, "127.0.0.1:7200"), 900);
        assert_eq!(millis(350, "node-1.example.org:7200"), 1_900);
        assert_eq!(millis(3_000, "10.0.0.1:7200"), 7_200);
        assert_eq!(millis(60_000, "10.0.0.1:7200"), 10_000);
    }
}
