//! What the network of one machine can lose, because of a firewall or a wrong MTU. Health checks always get through.

use std::net::SocketAddr;

use turmoil_net::TcpSegment;

use crate::control::{CLIENT_PORT, HTTP_PORT, Host, PEER_PORT, ip};

/// The largest payload that passes a wrong MTU.
const SMALL_BYTES_MAX: usize = 1_400;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filter {
    AllIn,
    AllOut,
    /// Packets to these ports. The machine's own calls work.
    CallsIn(&'static [u16]),
    CallsOut,
    /// Packets to the peer port are answered with a reset, as if the process had exited.
    Rejecting,
    /// Only new connections fail.
    NewCallsIn(&'static [u16]),
    NewCallsOut,
    /// A firewall forgets the connections that are open. New ones work.
    OpenConnections,
    LargeIn,
    LargeOut,
}

impl Filter {
    pub(crate) const FIREWALL: Self = Self::CallsIn(&[CLIENT_PORT, PEER_PORT]);

    pub(crate) const ALL: [Self; 14] = [
        Self::FIREWALL,
        Self::LargeOut,
        Self::LargeIn,
        Self::CallsIn(&[PEER_PORT]),
        Self::CallsIn(&[CLIENT_PORT]),
        Self::CallsOut,
        Self::NewCallsIn(&[CLIENT_PORT, PEER_PORT]),
        Self::NewCallsIn(&[PEER_PORT]),
        Self::NewCallsIn(&[CLIENT_PORT]),
        Self::NewCallsOut,
        Self::OpenConnections,
        Self::AllIn,
        Self::AllOut,
        Self::Rejecting,
    ];

    /// `is_forgotten` says whether the connection was open when [`Self::OpenConnections`] began.
    pub(crate) fn drops(
        self,
        host: Host,
        (from, to): (SocketAddr, SocketAddr),
        segment: &TcpSegment,
        is_forgotten: bool,
    ) -> bool {
        if from.port() == HTTP_PORT || to.port() == HTTP_PORT {
            return false;
        }
        let (is_in, is_out) = (to.ip() == ip(host), from.ip() == ip(host));
        let (is_new, is_large) = (segment.flags.syn, segment.payload.len() > SMALL_BYTES_MAX);
        let is_call = [CLIENT_PORT, PEER_PORT].contains(&to.port());
        match self {
            Self::AllIn => is_in,
            Self::AllOut => is_out,
            Self::CallsIn(ports) => is_in && ports.contains(&to.port()),
            Self::Rejecting => false,
            Self::CallsOut => is_out && is_call,
            Self::NewCallsIn(ports) => is_in && is_new && ports.contains(&to.port()),
            Self::NewCallsOut => is_out && is_new && is_call,
            Self::OpenConnections => is_forgotten,
            Self::LargeIn => is_in && is_large,
            Self::LargeOut => is_out && is_large,
        }
    }

    /// Whether a node behind this filter cannot begin to lead.
    pub(crate) fn prevents_leading(self) -> bool {
        !matches!(
            self,
            Self::CallsIn([CLIENT_PORT]) | Self::NewCallsIn([CLIENT_PORT]) | Self::OpenConnections
        )
    }
}
