//! The DNS names of one client or node.

use std::{
    collections::BTreeMap,
    net::{SocketAddr, ToSocketAddrs as _},
    sync::{Arc, LazyLock, Mutex, PoisonError, atomic::AtomicUsize},
};

use crate::name::Name;

/// Responses can contain any number of names. At this limit, those without a channel or a lookup are forgotten.
const NAMES_MAX: usize = 1_024;

/// The lookups of a node, which never forks.
pub(crate) static OF_PROCESS: LazyLock<Lookups> = LazyLock::new(Lookups::default);

/// The last addresses of some names, and their lookups in progress.
///
/// Each client has its own. A forked child inherits no thread, so it would wait forever for a lookup of its parent.
#[derive(Default)]
pub struct Lookups {
    names: Mutex<BTreeMap<String, Arc<Name>>>,
    threads: Arc<AtomicUsize>,
}

impl Lookups {
    /// Says how DNS may have kept a call from reaching `address`: a lookup has failed, or is slow. `None` if DNS works,
    /// or if the host is an IP address.
    #[must_use]
    pub fn problem(&self, address: &str) -> Option<String> {
        self.name(address)?.problem()
    }

    /// The last known IP addresses of `address`; none before the first answer. Starts a lookup, but does not wait for it.
    pub fn known_addresses(&self, address: &str) -> Vec<SocketAddr> {
        let Some(name) = self.name(address) else {
            return Vec::from_iter(address.parse().ok());
        };
        name.refresh();
        name.addresses()
    }

    /// The entry for `address`; `None` if its host is an IP address.
    pub(crate) fn name(&self, address: &str) -> Option<Arc<Name>> {
        if address.parse::<SocketAddr>().is_ok() {
            return None;
        }
        let mut names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        if names.len() >= NAMES_MAX && !names.contains_key(address) {
            names.retain(|_, name| Arc::strong_count(name) > 1);
        }
        let system = |address: &str| Ok(address.to_socket_addrs()?.collect());
        let new = || Name::new(address, Box::new(system), Arc::clone(&self.threads));
        Some(Arc::clone(
            names.entry(address.to_owned()).or_insert_with(new),
        ))
    }
}

impl std::fmt::Debug for Lookups {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lookups").finish_non_exhaustive()
    }
}
