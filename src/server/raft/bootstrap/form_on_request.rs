//! Forms a new cluster because an operator asks for it.
//!
//! The permission lasts for one call, and is stored nowhere, so no restart can repeat it. The call asks all initial members
//! once, and then creates the cluster with one durable write. If the founder crashes before that write, nothing has
//! happened. After it, the founder completes the remaining steps at each start, as in `form`.
//!
//! Every node makes the checks, so that the operator learns of a mistake wherever the call arrives. But only the founder
//! creates the cluster. Otherwise, calls to two nodes could create two.

use std::sync::atomic::Ordering;

use super::{
    Bootstrapper,
    form::{describe_difference, describe_wrong_node},
    replies::{PeerReplies, describe_missing},
    sole_founder::LISTENING,
};
use crate::{
    peer_v1::Standing,
    raft::{
        ChangeError, InitialMembers,
        base::{format_peers, unknown_outcome},
        identity::LocalNode,
    },
};

/// The result of a request for a new cluster that was not refused.
#[derive(Debug)]
pub(crate) enum FormOutcome {
    /// This node has created the cluster.
    Formed,
    /// Nothing was done yet. The text says what this node waits for.
    WaitingFor(String),
}

impl Bootstrapper {
    /// Creates the cluster if all initial members are blank, have seen no cluster, and agree on their settings.
    pub(in crate::raft) async fn form_on_request(&self) -> Result<FormOutcome, ChangeError> {
        let local = &self.local;
        let waits_for = |what: String| Ok(FormOutcome::WaitingFor(what));
        check_is_new(local)?;
        let list = initial_members(local)?;
        let has_listened = self.has_listened.load(Ordering::Acquire);
        let replies = self.hello_all(list.nodes()).await;
        let remembered = self.remember_cluster(&replies).await;
        remembered.map_err(ChangeError::Refused)?;
        check_is_new(local)?;
        let missing = check_peers(local, &list, &replies)?;
        let founder = list.founder();
        // The other nodes need no check, because they must have the founder's issuer.
        if founder == local.node_id() {
            check_has_issuer(local)?;
        }
        if let Some(what) = missing {
            return waits_for(what);
        }
        if !has_listened {
            return waits_for(LISTENING.to_owned());
        }
        if let Some(Ok(peer)) = replies.get(&founder) {
            return waits_for(format!(
                "this call to reach node {founder}, which creates the cluster: add its client address, {}, to the endpoints",
                peer.client_address
            ));
        }
        let cluster = local.config().new_cluster_id;
        tracing::info!(%cluster, nodes = %list, "creating a new cluster, as an operator has asked");
        if let Err(error) = self.create_cluster(&list, &replies).await {
            tracing::error!(%error, "could not form the cluster");
            return Err(unknown_outcome(
                "this node could not store the cluster; its log says why",
            ));
        }
        Ok(FormOutcome::Formed)
    }
}

fn check_is_new(local: &LocalNode) -> Result<(), ChangeError> {
    let id = local.node_id();
    match local.cluster() {
        Some(cluster) => Err(ChangeError::Refused(format!(
            "node {id} belongs to cluster {cluster} already"
        ))),
        None if local.has_seen_cluster() => {
            Err(refuse_second_cluster(local, id, "has seen a cluster"))
        }
        None => Ok(()),
    }
}

fn check_has_issuer(local: &LocalNode) -> Result<(), ChangeError> {
    let (id, config) = (local.node_id(), local.config());
    if !config.lacks_issuer {
        return Ok(());
    }
    Err(ChangeError::Refused(format!(
        "node {id} lacks the setting `issuer`, so guards could not tell this cluster's tokens from those of another. Restart \
         all nodes with a name that no other cluster has, as in --issuer prod. If they replace a lost cluster that had no \
         such setting, use --issuer {}, which its guards expect",
        config.issuer
    )))
}

fn initial_members(local: &LocalNode) -> Result<InitialMembers, ChangeError> {
    let (id, nodes) = (local.node_id(), local.listed_nodes());
    if !nodes.contains_key(&id) {
        return Err(ChangeError::Refused(format!(
            "node {id} is not among its initial members, {}. For a new cluster, list all nodes in `peers`. To add it to a \
             running one, use `fencepost cluster add-node`",
            format_peers(nodes)
        )));
    }
    let list = InitialMembers::new(nodes.clone());
    list.map_err(|error| ChangeError::Refused(format!("`peers` of node {id}: {error}")))
}

/// Returns what this node must wait for, if anything. A sign of a cluster counts even while other nodes do not answer.
fn check_peers(
    local: &LocalNode,
    list: &InitialMembers,
    replies: &PeerReplies,
) -> Result<Option<String>, ChangeError> {
    for (&id, peer) in replies {
        let (Ok(peer), address) = (peer, &list.nodes()[&id]) else {
            continue;
        };
        let sign = match (peer.cluster, peer.standing) {
            // Another call has just formed it.
            (Some(cluster), Standing::Unspecified | Standing::Member) => {
                return Ok(Some(format!(
                    "a call from cluster {cluster}, to which node {id} belongs"
                )));
            }
            (Some(cluster), _) => format!("at {address} belongs to cluster {cluster}"),
            (None, _) if peer.initial_members.is_empty() => {
                format!("at {address} has seen a cluster")
            }
            (None, _) => {
                let mistake = describe_wrong_node(local, id, address, peer).or_else(|| {
                    let differs = peer.initial_members != *list.nodes();
                    differs.then(|| describe_difference(local, list, id, &peer.initial_members))
                });
                match mistake {
                    Some(mistake) => return Err(ChangeError::Refused(mistake)),
                    None => continue,
                }
            }
        };
        return Err(refuse_second_cluster(local, id, &sign));
    }
    Ok(describe_missing(replies))
}

fn refuse_second_cluster(local: &LocalNode, id: u64, sign: &str) -> ChangeError {
    ChangeError::Refused(format!(
        "node {id} {sign}, and a second cluster would grant locks that are still in use. Check `peers`, and mount the \
         volumes of the nodes. {}",
        local.rebuild_advice()
    ))
}
