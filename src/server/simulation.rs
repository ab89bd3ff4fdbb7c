//! Runs a node on a simulated machine, for `tests/simulation`. It is not part of the stable API.
//!
//! The node gets its listeners, its data directory and the file of its audit log from a [`Machine`]. The simulation
//! replaces clocks and random numbers below the standard library, so they need no code here.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex, Weak},
};

use fencepost_dial::simulation::TcpListener;

use crate::port::Listener;
pub use crate::store::SimulatedDisk;

tokio::task_local! {
    static MACHINE: Machine;
}

/// What outlives the process of a node. Clones share it.
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct Machine {
    /// A node listens while it holds a strong reference.
    pub listeners: Vec<Weak<TcpListener>>,
    /// The data directory.
    pub disk: SimulatedDisk,
    /// The content of the audit log.
    pub audit_log: Arc<Mutex<Vec<u8>>>,
}

impl Machine {
    /// Runs `node` on this machine.
    pub(crate) async fn host<T>(self, node: impl Future<Output = T>) -> T {
        let node = self.disk.clone().mount(node);
        MACHINE.scope(self, node).await
    }

    /// The machine of the node that this task starts.
    pub(crate) fn current() -> Option<Self> {
        MACHINE.try_with(Self::clone).ok()
    }

    pub(crate) fn listen(&self, address: SocketAddr) -> io::Result<Listener> {
        let mut listeners = self.listeners.iter().filter_map(Weak::upgrade);
        let found = listeners.find(|listener| listener.local_addr().ok() == Some(address));
        Ok(Listener::Simulated(
            found.ok_or(io::ErrorKind::AddrNotAvailable)?,
        ))
    }
}
