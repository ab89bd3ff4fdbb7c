//! Forms a new cluster unasked, if `join` is turned off. `form_on_request` shares the last steps.
//!
//! The initial members send each other Hello calls until all have answered. The one with the lowest id then creates the
//! cluster: it first stores the cluster id and the initial members, then initializes Raft with them. The other blank nodes
//! are bound to the cluster by the first call of its leader. So the nodes may start in any order, seconds apart, and may
//! crash in the meantime. A blank node has promised nothing and starts over, and a founder that crashed repeats the
//! remaining steps.

use std::collections::{BTreeMap, BTreeSet};

use openraft::errors::{InitializeError, RaftError};

use super::{
    Bootstrapper,
    replies::{PeerReplies, ROUND_INTERVAL, all_blank, describe_missing, has_other_instance_here},
    sole_founder::LISTENING,
};
use crate::{
    peer_v1::{ReplaceMode, Standing},
    raft::{
        Forming, InitialMembers, NodeRecord,
        adapter::peer_addresses,
        base::{NodeRecords, format_peers},
        identity::LocalNode,
        network::PeerIntroduction,
    },
    store::{AddNodeHelp, Founder, IdSource, NewestDirectoryHelp},
};

impl Bootstrapper {
    /// Creates the cluster with the other initial members, or waits until the founder has created it.
    pub(super) async fn form_or_join(&self, list: &InitialMembers) -> Result<(), String> {
        let local = &self.local;
        if local.is_sole_founder() && local.cluster().is_none() {
            self.report_waiting_for(LISTENING);
        }
        self.listen_for_members().await;
        let mut last_logged = String::new();
        while local.cluster().is_none() {
            let replies = self.hello_all(list.nodes()).await;
            self.remember_cluster(&replies).await?;
            match local.replace() {
                Some(settings) => drop(self.follow_cluster(settings, &replies).await),
                None => check_not_wiped(local, &replies)?,
            }
            if local.has_seen_cluster() {
                return self.wait_to_join().await;
            }
            // Retry after a wrong setting as after a missing node. It may be another node's, and the nodes with
            // the right settings must not need a restart when it is corrected.
            let obstacle = match find_misconfiguration(local, list, &replies) {
                Some(mistake) => {
                    if last_logged != mistake {
                        tracing::error!(%mistake, "the settings of the initial members conflict");
                    }
                    Some(mistake)
                }
                None => {
                    let missing = describe_missing(&replies)
                        .or_else(|| describe_renumbered(local, list, &replies));
                    if let Some(missing) =
                        missing.as_ref().filter(|missing| **missing != last_logged)
                    {
                        tracing::info!(%missing, "waiting for the other initial members");
                    }
                    missing
                }
            };
            if let Some(obstacle) = obstacle {
                self.report_waiting_for(&obstacle);
                last_logged = obstacle;
            } else {
                self.report_waiting_for(&format!(
                    "a call from the node that creates or leads the cluster; all of {list} answer"
                ));
                if local.node_id() == list.founder() && all_blank(&replies) {
                    self.log_forming(list);
                    self.create_cluster(list, &replies).await?;
                }
            }
            if local.cluster().is_none() {
                tokio::time::sleep(ROUND_INTERVAL).await;
            }
        }
        self.warn_if_members_differ(list);
        self.initialize_raft().await
    }

    fn log_forming(&self, list: &InitialMembers) {
        let cluster = self.local.config().new_cluster_id;
        match self.local.forming() {
            Forming::Immediate => tracing::info!(%cluster, nodes = %list, "creating the cluster"),
            Forming::Guarded | Forming::Forbidden => tracing::warn!(
                %cluster,
                nodes = %list,
                "creating a new cluster, because all data directories are empty and `join` is off. If there was one before, \
                 its locks are free now: check the volumes. Turn `join` off only for tests"
            ),
        }
    }

    /// Creates the cluster by storing its id and initial members. [`Self::initialize_raft`] does the rest.
    pub(super) async fn create_cluster(
        &self,
        list: &InitialMembers,
        replies: &PeerReplies,
    ) -> Result<(), String> {
        let local = &self.local;
        let config = local.config();
        let own = std::iter::once((
            local.node_id(),
            local.instance(),
            config.client_address.clone(),
        ));
        let others = replies.iter().filter_map(|(id, answer)| {
            let peer = answer.as_ref().ok()?;
            Some((*id, peer.instance, peer.client_address.clone()))
        });
        let founders = own
            .chain(others)
            .map(|(node_id, instance, client_address)| Founder {
                node_id,
                instance,
                address: join_addresses(&list.nodes()[&node_id], &client_address),
            });
        let cluster = config.new_cluster_id;
        let result = local
            .bind(cluster, config.new_cluster_key, founders.collect())
            .await;
        result.map_err(|error| format!("cannot create the cluster: {error}"))
    }

    /// Waits until this node belongs to a cluster. The founder then initializes Raft with the initial members,
    /// unless that has been done.
    pub(super) async fn initialize_raft(&self) -> Result<(), String> {
        while self.local.cluster().is_none() {
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
        let founders = self.local.founders();
        if founders.is_empty() {
            return Ok(());
        }
        if self.raft.is_initialized().await.unwrap_or(true) {
            return Ok(());
        }
        let records = founders
            .iter()
            .map(|founder| (founder.node_id, node_record(founder)));
        match self.raft.initialize(records.collect::<NodeRecords>()).await {
            Ok(()) | Err(RaftError::Fatal(_)) => Ok(()),
            // Raft already has a log or a vote, so it has been initialized.
            Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(RaftError::APIError(error)) => {
                Err(format!("Raft refuses the initial members: {error}"))
            }
        }
    }

    fn warn_if_members_differ(&self, list: &InitialMembers) {
        let members = peer_addresses(&self.raft);
        // Replacements have other ids.
        let addresses =
            |nodes: &BTreeMap<u64, String>| nodes.values().cloned().collect::<BTreeSet<_>>();
        if !members.is_empty() && addresses(&members) != addresses(list.nodes()) {
            tracing::warn!(
                configured = %list,
                members = ?members,
                "the configured nodes differ from the members; the configured ones only matter when a cluster forms"
            );
        }
    }
}

/// Whether the node at the address of the initial member `id` has taken a new id, to replace it. It has heard of a
/// cluster that this node does not reach yet.
fn is_renumbered(
    local: &LocalNode,
    list: &InitialMembers,
    id: u64,
    peer: &PeerIntroduction,
) -> bool {
    local.replace().is_some()
        && peer.replace_mode != ReplaceMode::Unspecified
        && peer.peer_address == list.nodes()[&id]
        && peer.issuer == local.config().issuer.as_str()
        && (peer.founders.is_empty() || peer.founders == *list.nodes())
        && !list.nodes().contains_key(&peer.node_id)
}

fn describe_renumbered(
    local: &LocalNode,
    list: &InitialMembers,
    replies: &PeerReplies,
) -> Option<String> {
    replies.iter().find_map(|(id, answer)| {
        let peer = answer.as_ref().ok()?;
        is_renumbered(local, list, *id, peer).then(|| {
            format!(
                "a member of the cluster in which node {} replaces node {id}",
                peer.node_id
            )
        })
    })
}

fn find_misconfiguration(
    local: &LocalNode,
    list: &InitialMembers,
    replies: &PeerReplies,
) -> Option<String> {
    replies.iter().find_map(|(id, answer)| {
        let peer = answer.as_ref().ok()?;
        let address = &list.nodes()[id];
        if is_renumbered(local, list, *id, peer) {
            return None;
        }
        if let Some(mistake) = describe_wrong_node(local, *id, address, peer) {
            return Some(mistake);
        }
        match (peer.cluster, peer.standing) {
            (None, _) if peer.founders == *list.nodes() => None,
            (None, _) => Some(describe_difference(local, list, *id, &peer.founders)),
            // The leader of that cluster will call this node.
            (Some(_), Standing::Unspecified | Standing::Member) => None,
            (Some(cluster), Standing::Stranger | Standing::Replaced | Standing::Removed) => {
                Some(format!(
                    "node {id}: at {address} it already belongs to cluster {cluster}, and this node does \
                     not; correct the list of initial members, or {}",
                    AddNodeHelp(IdSource::Fixed)
                ))
            }
        }
    })
}

/// Says so if `peer`, which answers at `address`, is not the initial member `id` of this issuer.
pub(super) fn describe_wrong_node(
    local: &LocalNode,
    id: u64,
    address: &str,
    peer: &PeerIntroduction,
) -> Option<String> {
    if peer.node_id != id {
        return Some(format!(
            "node {id}: the initial members have it at {address}, but node {} answers there; correct the \
             addresses in the list",
            peer.node_id
        ));
    }
    (peer.issuer != local.config().issuer.as_str()).then(|| {
        format!(
            "node {id}: at {address} it serves the issuer `{}`, and this node `{}`; give all nodes of the \
             cluster one issuer name",
            peer.issuer,
            local.config().issuer
        )
    })
}

fn check_not_wiped(local: &LocalNode, replies: &PeerReplies) -> Result<(), String> {
    for (id, answer) in replies {
        if let Ok(peer) = answer
            && let Some(cluster) = peer.cluster
            && has_other_instance_here(local, peer)
        {
            return Err(format!(
                "node {id} belongs to cluster {cluster}, which knows node {} at this address with another data \
                 directory than this one, which is new. Started without node_id, it can take the place of a lost one \
                 (docs/repairing-a-cluster.md, \"At the same address\"). {}",
                local.node_id(),
                NewestDirectoryHelp(local.node_id(), local.config().id_source())
            ));
        }
    }
    Ok(())
}

pub(super) fn describe_difference(
    local: &LocalNode,
    list: &InitialMembers,
    id: u64,
    theirs: &BTreeMap<u64, String>,
) -> String {
    let (own, rebuild) = (local.node_id(), local.rebuild_advice());
    if theirs.is_empty() {
        return format!(
            "node {id}: it has `join` or has seen a cluster, but node {own} has it among the initial members, \
             {list}. If a cluster exists, mount the volumes of the nodes. If it is new, give all nodes the same setting `join`. \
             {rebuild}"
        );
    }
    format!(
        "node {id}: its initial members are {}, and those of node {own} are {list}; give all nodes the same list",
        format_peers(theirs)
    )
}

/// Joins the two addresses of a founder for the store. Addresses contain no spaces.
fn join_addresses(peer: &str, client: &str) -> String {
    format!("{peer} {client}")
}

fn node_record(founder: &Founder) -> NodeRecord {
    let (peer, client) = founder
        .address
        .split_once(' ')
        .unwrap_or((&founder.address, ""));
    NodeRecord {
        instance: founder.instance,
        peer_address: peer.to_owned(),
        client_address: client.to_owned(),
    }
}
