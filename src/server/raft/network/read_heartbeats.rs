//! The heartbeats that confirm reads. openraft has only one heartbeat in flight to each follower, so these bypass it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use openraft::{RaftNetworkV2, network::RPCOption, raft::AppendEntriesRequest};
use tokio::sync::Semaphore;

use super::{Network, peer_network::NetworkPurpose};
use crate::raft::{NodeRecord, adapter::Vote};

/// A follower that has not answered this many heartbeats gets no further ones. openraft's own can still confirm a read.
const OPEN_MAX: usize = 32;

pub(in crate::raft) struct ReadHeartbeats {
    network: Network,
    /// The permits for open calls, by follower.
    permits: Mutex<BTreeMap<u64, Arc<Semaphore>>>,
}

impl ReadHeartbeats {
    pub(in crate::raft) fn new(network: Network) -> Self {
        Self {
            network,
            permits: Mutex::default(),
        }
    }

    /// Sends a heartbeat to each follower, as the leader of `term`. Only `liveness` gets the replies.
    pub(in crate::raft) fn send(&self, term: u64, followers: &BTreeMap<u64, &NodeRecord>) {
        let mut permits = self.permits.lock().unwrap_or_else(PoisonError::into_inner);
        permits.retain(|id, _| followers.contains_key(id));
        for (id, record) in followers {
            let permits = permits.entry(*id);
            let permits = permits.or_insert_with(|| Arc::new(Semaphore::new(OPEN_MAX)));
            if let Ok(permit) = Arc::clone(permits).try_acquire_owned() {
                let call = self.call(term, *id, record);
                // The slower follower's call outlasts its round, because cancelling it would reset its stream.
                tokio::spawn(async move {
                    call.await;
                    drop(permit);
                });
            }
        }
    }

    /// The heartbeat names no entry and no commit, so it may overtake any other message.
    fn call(&self, term: u64, id: u64, record: &NodeRecord) -> impl Future<Output = ()> + use<> {
        let network = &self.network;
        let mut peer = network.peer_network(id, record, NetworkPurpose::Heartbeat);
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(term, network.local.node_id()),
            prev_log_id: None,
            leader_commit: None,
            entries: Vec::new(),
        };
        async move {
            let option = RPCOption::new(peer.timing().heartbeat_timeout());
            // openraft's next heartbeat meets the same failure, or the same later vote.
            drop(peer.append_entries(request, option).await);
        }
    }
}
