//! Reports the members whose addresses lead to another cluster.
//!
//! If the DNS names move to new machines that form a cluster, the old nodes continue over their open connections, and both
//! clusters grant the same locks. Only a new connection shows that. The node does not stop, because it cannot know which
//! cluster is the right one.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use futures_util::future::join_all;

use super::Bootstrapper;
use crate::raft::adapter::peer_addresses;

/// Each check costs a DNS lookup and a handshake for each member.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);

impl Bootstrapper {
    /// How many members' addresses led to another cluster at the last check.
    pub(in crate::raft) fn foreign_addresses(&self) -> usize {
        self.foreign_addresses.load(Ordering::Relaxed)
    }

    /// Also calls this node's own address, which is the only one in a cluster of one node.
    pub(super) async fn look_for_other_clusters(&self) {
        let mut reported = BTreeSet::new();
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let addresses = BTreeSet::from_iter(peer_addresses(&self.raft).into_values());
            let calls = addresses.into_iter().map(|address| async move {
                let peer = self.network.hello_anew(&address).await.ok()?;
                let (ours, theirs) = (self.local.cluster()?, peer.cluster?);
                // The IP address of a pod that is down may have passed to a node that has nothing to do with this cluster.
                let is_related = peer.peer_address == address
                    || peer.issuer == self.local.config().issuer.as_str();
                (ours != theirs && is_related).then(|| (address, theirs.to_string(), peer.issuer))
            });
            let found = BTreeSet::from_iter(join_all(calls).await.into_iter().flatten());
            for (address, cluster, issuer) in found.difference(&reported) {
                tracing::error!(
                    address,
                    cluster,
                    issuer,
                    "the address of a member leads to another cluster, and both may grant the same lock: see \
                     \"FencepostSplitBrain\" in docs/monitoring.md"
                );
            }
            self.foreign_addresses.store(found.len(), Ordering::Relaxed);
            reported = found;
        }
    }
}
