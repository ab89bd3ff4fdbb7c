//! Which process runs as each member.
//!
//! Ids are not secret, and a copy of a data directory contains all of them. Each process therefore draws a random
//! secret when it starts, and sends it to members only, in every call. The member is the process that answers at the
//! member's address: when a call carries an unknown secret, its hash is compared with the hash that this process
//! returns. A copy that runs elsewhere, or a non-member that knows the ids, does not answer there.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use tokio::{sync::Mutex as AsyncMutex, time::Instant};

/// How long a response from a member's address counts before that address is queried again.
pub(in crate::raft) const QUERY_INTERVAL: Duration = Duration::from_millis(100);

/// BLAKE3 of a process' secret.
pub(in crate::raft) type SecretHash = [u8; 32];

pub(in crate::raft) fn hash(secret: &[u8]) -> SecretHash {
    *blake3::hash(secret).as_bytes()
}

/// The process that answered at each member's address, by node id. It no longer counts when the member has moved.
#[derive(Default)]
pub(in crate::raft) struct KnownProcesses {
    hashes: Mutex<BTreeMap<u64, (String, SecretHash)>>,
    query_locks: Mutex<BTreeMap<u64, Arc<AsyncMutex<Option<Instant>>>>>,
}

impl KnownProcesses {
    pub(in crate::raft) fn matches(&self, node: u64, address: &str, hash: &SecretHash) -> bool {
        let hashes = self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        let known = hashes.get(&node);
        known.is_some_and(|(at, known)| at == address && known == hash)
    }

    pub(in crate::raft) fn record(&self, node: u64, address: &str, hash: SecretHash) {
        let mut hashes = self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        hashes.insert(node, (address.to_owned(), hash));
    }

    /// The lock for queries about a node, with the time of the last query. One call at a time queries the node's
    /// address; the others wait and use the result.
    pub(in crate::raft) fn query_lock(&self, node: u64) -> Arc<AsyncMutex<Option<Instant>>> {
        let mut locks = self
            .query_locks
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        Arc::clone(locks.entry(node).or_default())
    }
}
