//! A node with the setting `join` waits until a running cluster adds it. It never creates one.

use super::{
    Bootstrapper,
    replies::{ROUND_INTERVAL, all_blank, describe_missing},
};
use crate::raft::ReplaceSettings;

/// What a node with `join` waits for if all nodes in `peers` are blank.
const ALL_BLANK: &str = "a node with data: all nodes in `peers` are empty, and `join` forbids a new cluster. Mount the \
    volumes and restart the nodes. If they are lost, or the cluster is new, start all nodes without `join`, or with \
    `fencepost cluster install --new-cluster` (docs/repairing-a-cluster.md, \"Lost disks\")";

/// The same if `peers` has no other node. The cluster may have grown, and still run.
const ALONE: &str = "its data directory: `peers` names only this node, and `join` forbids a new cluster. If the cluster has \
    further members, list all in `peers`, as its current bundle does. Otherwise mount the volume and restart the node. Only \
    if that is lost, see \"Lost disks\" in docs/repairing-a-cluster.md";

impl Bootstrapper {
    pub(super) async fn wait_to_join(&self) -> Result<(), String> {
        if let Some(settings) = self.local.replace() {
            self.wait_to_replace(settings).await;
        } else if self.local.cluster().is_none() {
            self.report_waiting_for(
                "a running cluster to add it, with `fencepost cluster add-node`. If it is a member already, its data \
                 directory is missing: start it with that one, or see docs/repairing-a-cluster.md",
            );
            tracing::info!("waiting to be added: run `fencepost cluster add-node` on the cluster");
        }
        self.initialize_raft().await
    }

    /// Follows what the nodes at the addresses of the initial members know, until their leader calls this node.
    async fn wait_to_replace(&self, settings: &ReplaceSettings) {
        let local = &self.local;
        let mut peers = settings.peers.clone();
        peers.retain(|_, address| *address != local.config().peer_address);
        let no_data = if peers.is_empty() { ALONE } else { ALL_BLANK };
        let mut last_logged = String::new();
        while local.cluster().is_none() {
            let replies = self.hello_all(&peers).await;
            let what = self.follow_cluster(settings, &replies).await;
            if let Some(what) = what.as_ref().filter(|what| **what != last_logged) {
                tracing::warn!(waiting_for = %what, "the data directory is empty, but the cluster exists");
                last_logged.clone_from(what);
            }
            let mut what = what.or_else(|| describe_missing(&replies));
            if what.is_none() && all_blank(&replies) {
                if last_logged != no_data {
                    tracing::error!(waiting_for = no_data, "no node has the data of the cluster");
                    no_data.clone_into(&mut last_logged);
                }
                what = Some(no_data.to_owned());
            }
            self.report_waiting_for(what.as_deref().unwrap_or("a call from the leader"));
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }
}
