//! A node with the setting `join`, or one that has seen a cluster, waits until a cluster calls it. Meanwhile it asks the nodes
//! in `peers`, to learn of an existing cluster and to tell the operator what to do.

use super::{
    Bootstrapper,
    replies::{PeerReplies, ROUND_INTERVAL, all_blank, describe_missing},
};
use crate::raft::identity::LocalNode;

const FIRST_STEP: &str = "Only for a first installation, run `fencepost cluster form` once all nodes run, with --dir if \
    `cluster init` has prepared them";

/// What a node waits for if all nodes in `peers` are blank. The volumes come first, because a new cluster would grant locks
/// that are still in use.
fn describe_all_blank(local: &LocalNode) -> String {
    // The cluster of a single node may have grown, and still run.
    let (situation, other_machines) = match local.is_sole_founder() {
        true => (
            "`peers` names only this node",
            "If the cluster has further members, list all members in `peers`, as its current bundle does",
        ),
        false => (
            "all nodes in `peers` are empty",
            "If the cluster still runs on other machines, point the names at those again, and replace one at a time",
        ),
    };
    let rebuild = local.rebuild_advice();
    match local.has_seen_cluster() {
        true => format!(
            "an operator: {situation}, and this node forms no cluster, because it has seen one. Mount the volumes with \
             its data, and restart the nodes. {other_machines}. {rebuild}. It is not enough to empty one node at a time: \
             those that have seen a cluster tell the others"
        ),
        false => format!(
            "an operator: {situation}, and this node forms no cluster by itself. If there was a cluster before, mount \
             the volumes with its data, and restart the nodes. {other_machines}. {FIRST_STEP}. {rebuild}"
        ),
    }
}

/// What a node waits for if another one has a cluster, or does not answer.
fn describe_wait(local: &LocalNode, replies: &PeerReplies) -> String {
    let what = match local.replace() {
        Some(_) => describe_missing(replies).unwrap_or_else(|| "a call from the leader".to_owned()),
        None => format!(
            "a running cluster to add it, with `fencepost cluster add-node`. If it is a member already, its data directory \
             is missing: start it with that one, or see docs/repairing-a-cluster.md. {}",
            local.rebuild_advice()
        ),
    };
    let is_listed = local.listed_nodes().contains_key(&local.node_id());
    match is_listed && all_blank(replies) && !local.has_seen_cluster() {
        true => format!("{what}. {FIRST_STEP}"),
        false => what,
    }
}

impl Bootstrapper {
    pub(super) async fn wait_to_join(&self) -> Result<(), String> {
        let local = &self.local;
        let replace = local.replace();
        let mut peers = replace.map_or(local.listed_nodes(), |it| &it.peers).clone();
        peers.retain(|_, address| *address != local.config().peer_address);
        let mut last = String::new();
        while local.cluster().is_none() {
            let replies = self.hello_all(&peers).await;
            self.remember_cluster(&replies).await?;
            let of_cluster = match replace {
                Some(settings) => self.follow_cluster(settings, &replies).await,
                None => None,
            };
            if local.cluster().is_some() {
                break;
            }
            let has_no_data = all_blank(&replies) && describe_missing(&replies).is_none();
            let needs_operator = has_no_data || of_cluster.is_some();
            let what = of_cluster.unwrap_or_else(|| match has_no_data {
                true => describe_all_blank(local) + &self.describe_caller(),
                false => describe_wait(local, &replies),
            });
            // With a fixed id, the peer port may have reported why this node refuses a cluster, which says more.
            if what != last || replace.is_some() {
                self.report_waiting_for(&what);
            }
            if what != last {
                const EMPTY: &str = "the data directory is empty";
                match (has_no_data && local.has_seen_cluster(), needs_operator) {
                    (true, _) => tracing::error!(waiting_for = %what, "{EMPTY}"),
                    (false, true) => tracing::warn!(waiting_for = %what, "{EMPTY}"),
                    (false, false) => tracing::info!(waiting_for = %what, "{EMPTY}"),
                }
                last = what;
            }
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
        self.initialize_raft().await
    }

    /// Names the cluster that has called this node, as further sentences. It may have nothing to do with this one.
    fn describe_caller(&self) -> String {
        let caller = self.participation.first_caller();
        caller.map_or_else(String::new, |caller| {
            format!(
                ". Node {} of cluster {} has called this peer address. Before you form a new cluster, stop that node or \
                 choose another address",
                caller.node_id, caller.cluster
            )
        })
    }
}
