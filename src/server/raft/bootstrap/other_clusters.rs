//! Reports the members whose addresses another cluster uses too.
//!
//! If the DNS names move to new machines that form a cluster, the old nodes continue over their open connections, and both
//! clusters grant the same locks. Only a new connection shows that, so each member regularly opens one to each address.
//!
//! Both ends of such a connection report the other cluster. Prometheus and operators follow the names too, and so reach
//! only the new nodes. No node stops, because it cannot know which cluster is the right one.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use futures_util::future::join_all;

use super::Bootstrapper;
use crate::raft::{adapter::peer_addresses, identity::MEMBER_CHECK_INTERVAL};

impl Bootstrapper {
    /// How many members' addresses a node of another cluster used at the last check.
    pub(in crate::raft) fn foreign_addresses(&self) -> usize {
        self.foreign_addresses.load(Ordering::Relaxed)
    }

    /// Also calls this node's own address, which is the only one in a cluster of one node.
    pub(super) async fn look_for_other_clusters(&self) {
        let mut reported = BTreeSet::new();
        let mut reported_callers = BTreeSet::new();
        loop {
            tokio::time::sleep(MEMBER_CHECK_INTERVAL).await;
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
            let callers = self.foreign_callers.running(self.local.now());
            let callers = callers.into_iter().map(|(at, id)| (at, id.to_string()));
            let callers = BTreeSet::from_iter(callers);
            for (address, cluster) in callers.difference(&reported_callers) {
                tracing::error!(
                    address,
                    cluster,
                    "a node of another cluster still runs under the address of a member, and both clusters may grant the \
                     same lock: see \"FencepostSplitBrain\" in docs/monitoring.md"
                );
            }
            let mut used = BTreeSet::from_iter(found.iter().map(|(address, ..)| address));
            used.extend(callers.iter().map(|(address, _)| address));
            self.foreign_addresses.store(used.len(), Ordering::Relaxed);
            (reported, reported_callers) = (found, callers);
        }
    }
}
