//! The three ports of a node. All are bound before anything else starts.

use std::{io, net::SocketAddr};

use tokio::net::TcpListener;

use super::NodeError;
use crate::{config::Config, port::Listener};

/// Bound ports. A program that embeds a node may bind them itself, for example to port 0.
#[derive(Debug)]
pub struct Listeners {
    /// Port for clients.
    pub client: TcpListener,
    /// Port for the other nodes.
    pub peer: TcpListener,
    /// Port for metrics and health checks.
    pub http: TcpListener,
}

/// The addresses that a node is bound to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// Address for clients.
    pub client: SocketAddr,
    /// Address for the other nodes.
    pub peer: SocketAddr,
    /// Address for metrics and health checks.
    pub http: SocketAddr,
}

impl Listeners {
    /// Binds the configured addresses.
    ///
    /// # Errors
    ///
    /// [`NodeError::Bind`] with the setting whose address cannot be bound.
    pub async fn bind(config: &Config) -> Result<Self, NodeError> {
        Ok(Listeners {
            client: bind("listen", config.listen).await?,
            peer: bind("peer-listen", config.peer_listen).await?,
            http: bind("http-listen", config.http_listen).await?,
        })
    }

    /// Returns the bound addresses.
    ///
    /// # Errors
    ///
    /// The operating system does not return an address.
    pub fn addresses(&self) -> io::Result<Addresses> {
        Ok(Addresses {
            client: self.client.local_addr()?,
            peer: self.peer.local_addr()?,
            http: self.http.local_addr()?,
        })
    }
}

/// [`Listeners`], or those of a simulation.
pub(crate) struct Ports {
    pub(super) client: Listener,
    pub(super) peer: Listener,
    pub(super) http: Listener,
}

impl From<Listeners> for Ports {
    fn from(listeners: Listeners) -> Self {
        Ports {
            client: Listener::System(listeners.client),
            peer: Listener::System(listeners.peer),
            http: Listener::System(listeners.http),
        }
    }
}

impl Ports {
    pub(crate) async fn bind(config: &Config) -> Result<Self, NodeError> {
        #[cfg(feature = "simulation")]
        if let Some(machine) = crate::simulation::Machine::current() {
            let listen = |address| machine.listen(address).map_err(NodeError::no_address);
            return Ok(Ports {
                client: listen(config.listen)?,
                peer: listen(config.peer_listen)?,
                http: listen(config.http_listen)?,
            });
        }
        Listeners::bind(config).await.map(Ports::from)
    }

    pub(super) fn addresses(&self) -> io::Result<Addresses> {
        Ok(Addresses {
            client: self.client.local_addr()?,
            peer: self.peer.local_addr()?,
            http: self.http.local_addr()?,
        })
    }
}

async fn bind(setting: &'static str, address: SocketAddr) -> Result<TcpListener, NodeError> {
    TcpListener::bind(address)
        .await
        .map_err(|source| NodeError::Bind {
            setting,
            address,
            source,
        })
}
