//! A node with the setting `join`, or one that has seen a cluster, waits until a running cluster adds it. It never creates one.

use super::{
    Bootstrapper,
    replies::{ROUND_INTERVAL, all_blank, describe_missing},
};
use crate::raft::{ReplaceSettings, identity::LocalNode};

fn why_no_new_cluster(local: &LocalNode) -> &'static str {
    match local.is_kept_from_forming() {
        true => "this node forms no cluster, because it has seen one",
        false => "`join` forbids a new cluster",
    }
}

/// What a node waits for if all nodes in `peers` are blank.
fn describe_all_blank(local: &LocalNode) -> String {
    let (why, rebuild) = (why_no_new_cluster(local), local.rebuild_step());
    let reminder = match local.is_kept_from_forming() {
        true => {
            " It is not enough to empty one node at a time: those that have seen a cluster tell the others."
        }
        false => "",
    };
    format!(
        "a node with data: all nodes in `peers` are empty, and {why}. If the cluster still runs on other machines, point the \
         names at those again, and replace one at a time. Otherwise mount the volumes and restart the nodes. If they are \
         lost, or the cluster is new, {rebuild}.{reminder} First read \"Lost disks\" in docs/repairing-a-cluster.md"
    )
}

/// The same if `peers` has no other node. The cluster may have grown, and still run.
fn describe_alone(local: &LocalNode) -> String {
    let (why, rebuild) = (why_no_new_cluster(local), local.rebuild_step());
    format!(
        "its data directory: `peers` names only this node, and {why}. If the cluster has further members, list all members in \
         `peers`, as its current bundle does. Otherwise mount the volume and restart the node. Only if that is lost, \
         or the cluster is new, {rebuild}. First read \"Lost disks\" in docs/repairing-a-cluster.md"
    )
}

impl Bootstrapper {
    pub(super) async fn wait_to_join(&self) -> Result<(), String> {
        if let Some(settings) = self.local.replace() {
            self.wait_to_replace(settings).await;
        } else if self.local.cluster().is_none() {
            self.report_waiting_with_fixed_id();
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

    fn report_waiting_with_fixed_id(&self) {
        let (why, rebuild) = (why_no_new_cluster(&self.local), self.local.rebuild_step());
        let remedy = format!(
            "start it with that one, or see docs/repairing-a-cluster.md. Only if a majority of the disks is lost, {rebuild}"
        );
        if self.local.is_kept_from_forming() {
            let caller = self.describe_caller();
            let what = format!(
                "an operator: {why}. If it is a member, its data directory is missing: {remedy}{caller}"
            );
            tracing::error!(waiting_for = what, "the data directory is empty");
            self.report_waiting_for(&what);
        } else {
            self.report_waiting_for(&format!(
                "a running cluster to add it, with `fencepost cluster add-node`. If it is a member already, its data \
                 directory is missing: {remedy}"
            ));
            tracing::info!("waiting to be added: run `fencepost cluster add-node` on the cluster");
        }
    }

    /// Follows what the nodes at the addresses of the initial members know, until their leader calls this node.
    async fn wait_to_replace(&self, settings: &ReplaceSettings) {
        let local = &self.local;
        let mut peers = settings.peers.clone();
        peers.retain(|_, address| *address != local.config().peer_address);
        let no_data = match peers.is_empty() {
            true => describe_alone(local) + &self.describe_caller(),
            false => describe_all_blank(local),
        };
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
                    tracing::error!(
                        waiting_for = no_data,
                        "no node in `peers` has the data of the cluster"
                    );
                    last_logged.clone_from(&no_data);
                }
                what = Some(no_data.clone());
            }
            self.report_waiting_for(what.as_deref().unwrap_or("a call from the leader"));
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }
}
