//! How a node forms a new cluster, joins one, or returns to its own.
//!
//! The initial members send each other Hello calls until all have answered. The one with the lowest id then
//! creates the cluster: it first stores the cluster id and the initial members, then initializes Raft with
//! them. The other blank nodes are bound to the cluster by the first call of its leader. So the nodes may
//! start in any order, seconds apart, and may crash in the meantime. A blank node has promised nothing and starts
//! over, and a founder that crashed repeats the remaining steps.
//!
//! No node creates a cluster if another initial member is not blank. The blank node may be a wiped member,
//! and there must never be two quorums of the same cluster. If it has no fixed id, it offers to replace that
//! member (see `replacement`). A node that is the only initial member has no one to ask (see `sole_founder`). If all
//! volumes are missing, all nodes are blank, and only the setting `join` keeps them from forming a new cluster.
//!
//! A node does not exit because of a wrong setting. It cannot know which node has the wrong one, and the
//! others continue once it is corrected.
//!
//! A node that already belongs to a cluster first asks the members whether it lacks entries that it
//! acknowledged, and whether another process runs as this node. It neither votes nor campaigns until each
//! member has answered, refused the connection, or been silent until the timeout.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;
use openraft::errors::{InitializeError, RaftError};

use super::{
    Bootstrap, Forming, InitialMembers, NodeRecord,
    config::format_peers,
    membership::NodeRecords,
    network::{HelloError, LocalNode, PeerIntroduction, hello},
    node::RaftNode,
    replacement::{ReplaceSettings, follow_cluster},
    sole_founder,
};
use crate::{
    peer_v1::{ReplaceMode, Standing},
    store::{AddNodeHelp, Founder, NewestDirectoryHelp},
};

const ROUND_INTERVAL: Duration = Duration::from_millis(200);

/// How often a node checks whether another process still uses its address.
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a node with `join` waits for if all nodes in `peers` are blank.
const ALL_BLANK: &str = "a node with data: all nodes in `peers` are empty, and `join` forbids a new cluster. Mount the \
    volumes and restart the nodes. If they are lost, or the cluster is new, start all nodes without `join` \
    (docs/repairing-a-cluster.md, \"Lost disks\")";

/// Reports why a blank node does not serve calls yet.
pub(super) fn set_initial_status(local: &LocalNode) {
    if local.cluster().is_none() {
        report_waiting_for(local, "the first responses of the other nodes");
    }
}

pub(super) async fn run(node: RaftNode) {
    let warnings = sole_founder::warn_while_unsafe(&node);
    tokio::join!(enter_cluster(node.clone()), warnings);
}

/// Forms, joins or rejoins a cluster. Shuts the node down if it no longer belongs to its cluster.
async fn enter_cluster(node: RaftNode) {
    let mut moved_from = None;
    // The metrics contain the members only after Raft has started and can answer.
    drop(node.inner.raft.is_initialized().await);
    if node.inner.local.cluster().is_some() {
        let address = own_address(&node);
        let (membership_check, owner) =
            tokio::join!(check_with_members(&node), address_owner(&node, &address));
        if let Err(refusal) = membership_check {
            return node.inner.shutdown_reason.set_identity_error(refusal);
        }
        match owner {
            AddressOwner::ThisProcess => {}
            AddressOwner::AnotherProcess => wait_for_own_address(&node, &address).await,
            AddressOwner::NoNode => moved_from = find_old_address(&node, address),
        }
    }
    node.inner.service.validator.enable_voting();
    node.inner.raft.runtime_config().elect(true);
    let formed = match node.inner.local.config.bootstrap.clone() {
        Bootstrap::Join(_) => wait_to_join(&node).await,
        Bootstrap::Form(list) => form_or_join(&node, &list).await,
    };
    node.inner.local.set_why_no_part(None);
    if let Err(refusal) = formed {
        node.inner.shutdown_reason.set_identity_error(refusal);
    } else if let Some(address) = moved_from {
        wait_for_contact(&node, &address).await;
    }
}

async fn wait_to_join(node: &RaftNode) -> Result<(), String> {
    if let Some(settings) = &node.inner.local.replace {
        wait_to_replace(node, settings).await;
    } else if node.inner.local.cluster().is_none() {
        report_waiting_for(
            &node.inner.local,
            "a running cluster to add it, with `fencepost cluster add-node`. If it is a member already, its data \
             directory is missing: start it with that one, or see docs/repairing-a-cluster.md",
        );
        tracing::info!("waiting to be added: run `fencepost cluster add-node` on the cluster");
    }
    initialize_raft(node).await
}

/// Follows what the nodes at the addresses of the initial members know, until their leader calls this node.
async fn wait_to_replace(node: &RaftNode, settings: &ReplaceSettings) {
    let local = &node.inner.local;
    let mut peers = settings.peers.clone();
    peers.retain(|_, address| *address != local.config.peer_address);
    let mut last_logged = String::new();
    while local.cluster().is_none() {
        let replies = hello_all(node, &peers).await;
        let what = follow_cluster(node, settings, &replies).await;
        if let Some(what) = what.as_ref().filter(|what| **what != last_logged) {
            tracing::warn!(waiting_for = %what, "the data directory is empty, but the cluster exists");
            last_logged.clone_from(what);
        }
        let mut what = what.or_else(|| describe_missing(&replies));
        if what.is_none() && all_blank(&replies) {
            if last_logged != ALL_BLANK {
                tracing::error!(
                    waiting_for = ALL_BLANK,
                    "no node has the data of the cluster"
                );
                ALL_BLANK.clone_into(&mut last_logged);
            }
            what = Some(ALL_BLANK.to_owned());
        }
        report_waiting_for(local, what.as_deref().unwrap_or("a call from the leader"));
        tokio::time::sleep(ROUND_INTERVAL).await;
    }
}

/// Creates the cluster with the other initial members, or waits until the founder has created it.
async fn form_or_join(node: &RaftNode, list: &InitialMembers) -> Result<(), String> {
    sole_founder::listen_for_members(node).await;
    let local = &node.inner.local;
    let mut last_logged = String::new();
    while local.cluster().is_none() {
        let replies = hello_all(node, list.nodes()).await;
        match &local.replace {
            Some(settings) => drop(follow_cluster(node, settings, &replies).await),
            None => check_not_wiped(local, &replies)?,
        }
        // Retry after a wrong setting as after a missing node. It may be another node's, and the nodes with
        // the right settings must not need a restart when it is corrected.
        let obstacle = match find_misconfiguration(node, list, &replies) {
            Some(mistake) => {
                if last_logged != mistake {
                    tracing::error!(%mistake, "the settings of the initial members conflict");
                }
                Some(mistake)
            }
            None => {
                let missing = describe_missing(&replies)
                    .or_else(|| describe_renumbered(local, list, &replies));
                if let Some(missing) = missing.as_ref().filter(|missing| **missing != last_logged) {
                    tracing::info!(%missing, "waiting for the other initial members");
                }
                missing
            }
        };
        if let Some(obstacle) = obstacle {
            report_waiting_for(local, &obstacle);
            last_logged = obstacle;
        } else {
            report_waiting_for(
                local,
                &format!(
                    "a call from the node that creates or leads the cluster; all of {list} answer"
                ),
            );
            if local.node_id == list.founder() && all_blank(&replies) {
                create_cluster(node, list, &replies).await?;
            }
        }
        if local.cluster().is_none() {
            tokio::time::sleep(ROUND_INTERVAL).await;
        }
    }
    warn_if_members_differ(node, list);
    initialize_raft(node).await
}

fn report_waiting_for(local: &LocalNode, what: &str) {
    local.set_why_no_part(Some(format!(
        "this node belongs to no cluster yet; it waits for {what}"
    )));
}

pub(super) type PeerReplies = BTreeMap<u64, Result<PeerIntroduction, HelloError>>;

async fn hello_all(node: &RaftNode, nodes: &BTreeMap<u64, String>) -> PeerReplies {
    let local = &node.inner.local;
    let others = nodes.iter().filter(|(id, _)| **id != local.node_id);
    let requests = others.map(async |(id, address)| {
        let answer = hello(local, &node.inner.connections, address).await;
        match &answer {
            Ok(peer) if peer.node_id != *id && peer.peer_address != *address => {
                node.inner.connections.reconnect(address);
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(peer = id, %error, "a node did not answer"),
        }
        (*id, answer)
    });
    join_all(requests).await.into_iter().collect()
}

/// Asks the other nodes once what they know about this node. Nodes that do not answer are ignored: the
/// cluster must be able to continue without them.
async fn check_with_members(node: &RaftNode) -> Result<(), String> {
    let local = &node.inner.local;
    let Some(ours) = local.cluster() else {
        return Ok(());
    };
    let mut nodes = member_addresses(node);
    let listed = match &local.config.bootstrap {
        Bootstrap::Form(list) => list.nodes(),
        Bootstrap::Join(members) => members,
    };
    for (id, address) in listed {
        nodes.entry(*id).or_insert_with(|| address.clone());
    }
    // A node that has replaced another one is listed under that one's id.
    nodes.retain(|_, address| *address != local.config.peer_address);
    let replies = hello_all(node, &nodes).await;
    let mut is_known = false;
    let mut misplaced = None;
    for (id, peer) in replies
        .iter()
        .filter_map(|(id, answer)| Some((*id, answer.as_ref().ok()?)))
    {
        match peer.cluster {
            Some(theirs) if theirs == ours => {
                is_known = true;
                check_still_member(local.node_id, id, peer.standing)?;
                if let Some(missing_entries) = local.missing_entries(peer.last_acknowledged) {
                    return Err(local.retire(&missing_entries).await);
                }
            }
            Some(theirs) => {
                tracing::warn!(peer = id, cluster = %theirs, "a configured peer belongs to another cluster");
                if has_other_instance_here(local, peer) {
                    misplaced = Some((id, theirs));
                }
            }
            None => {}
        }
    }
    match misplaced {
        Some((id, theirs)) if !is_known => Err(format!(
            "this data directory belongs to cluster {ours}, but node {id} belongs to cluster {theirs}, whose own \
             node {} is at this address: start this node with the data directory of cluster {theirs}, or at \
             the address that it has in cluster {ours}",
            local.node_id
        )),
        _ => Ok(()),
    }
}

/// Whether the peer's membership has another data directory at this node's id and address.
///
/// Only this proves that this directory is the wrong one. Another cluster may have taken over the addresses
/// of replaced nodes, and a list of members may contain a wrong address.
fn has_other_instance_here(local: &LocalNode, peer: &PeerIntroduction) -> bool {
    peer.standing != Standing::Member && peer.member_address == local.config.peer_address
}

fn own_address(node: &RaftNode) -> String {
    let local = &node.inner.local;
    let address = member_addresses(node).remove(&local.node_id);
    address.unwrap_or_else(|| local.config.peer_address.clone())
}

#[derive(PartialEq, Eq)]
enum AddressOwner {
    ThisProcess,
    /// The other process is the member, and this directory is a copy.
    AnotherProcess,
    NoNode,
}

async fn address_owner(node: &RaftNode, address: &str) -> AddressOwner {
    let local = &node.inner.local;
    match hello(local, &node.inner.connections, address).await {
        Ok(peer) if (peer.node_id, peer.instance) != (local.node_id, local.instance) => {
            AddressOwner::NoNode
        }
        Ok(peer) if peer.secret_hash == local.secret_hash() => AddressOwner::ThisProcess,
        Ok(_) => AddressOwner::AnotherProcess,
        Err(_) => AddressOwner::NoNode,
    }
}

/// Returns the address of this node in the membership if it is configured with another one.
fn find_old_address(node: &RaftNode, address: String) -> Option<String> {
    (address != node.inner.local.config.peer_address).then_some(address)
}

/// Reports that the members refuse this node because of its new address, until one of them accepts it.
async fn wait_for_contact(node: &RaftNode, old_address: &str) {
    let local = &node.inner.local;
    let why = format!(
        "the members look for node {id} at {old_address}, and refuse its calls from its new peer address {address}: \
         start it at the old address, or run `fencepost cluster update-node {id} {address}`. If the others have no \
         quorum, make sure that node {id} never runs at {old_address} again, and add --old-process-gone \
         (docs/repairing-a-cluster.md, \"Changing addresses\")",
        id = local.node_id,
        address = local.config.peer_address
    );
    tracing::error!("{why}");
    local.set_why_no_part(Some(why));
    while node.contact(local.now().into_std()).check().is_err() {
        tokio::time::sleep(ADDRESS_CHECK_INTERVAL).await;
    }
    local.set_why_no_part(None);
}

/// Waits until the other process has stopped. This process does not exit, because it may be the original that
/// returns to its address.
async fn wait_for_own_address(node: &RaftNode, address: &str) {
    let why = format!(
        "another process runs as node {} at {address}: this data directory is a copy of that node's, and takes \
         no part in the cluster. Stop this process, or, if this is the original, the other one",
        node.inner.local.node_id
    );
    tracing::error!("{why}");
    node.inner.local.set_why_no_part(Some(why));
    while address_owner(node, address).await == AddressOwner::AnotherProcess {
        tokio::time::sleep(ADDRESS_CHECK_INTERVAL).await;
    }
    node.inner.local.set_why_no_part(None);
}

fn check_still_member(own: u64, id: u64, standing: Standing) -> Result<(), String> {
    match standing {
        Standing::Unspecified | Standing::Member | Standing::Stranger => Ok(()),
        Standing::Replaced => Err(format!(
            "node {own} cannot rejoin its cluster with this data directory: node {id} knows it with another \
             one. {}",
            NewestDirectoryHelp(own)
        )),
        Standing::Removed => Err(format!(
            "node {own} was removed from its cluster, according to node {id}, and node ids are never reused: \
             {AddNodeHelp}"
        )),
    }
}

pub(super) fn member_addresses(node: &RaftNode) -> BTreeMap<u64, String> {
    let metrics = node.inner.raft.metrics();
    let metrics = openraft::async_runtime::watch::WatchReceiver::borrow_watched(&metrics);
    let membership = metrics.membership_config.membership();
    membership
        .nodes()
        .map(|(id, record)| (*id, record.peer_address.clone()))
        .collect()
}

fn describe_missing(replies: &PeerReplies) -> Option<String> {
    let missing = replies.iter().filter_map(|(id, answer)| {
        let error = answer.as_ref().err()?;
        Some(format!("node {id} ({error})"))
    });
    let missing: Vec<String> = missing.collect();
    (!missing.is_empty()).then(|| missing.join(", "))
}

/// Whether the node at the address of the initial member `id` has taken a new id, to replace it. It has heard of a
/// cluster that this node does not reach yet.
fn is_renumbered(
    local: &LocalNode,
    list: &InitialMembers,
    id: u64,
    peer: &PeerIntroduction,
) -> bool {
    local.replace.is_some()
        && peer.replace_mode != ReplaceMode::Unspecified
        && peer.peer_address == list.nodes()[&id]
        && peer.issuer == local.config.issuer.as_str()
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
    node: &RaftNode,
    list: &InitialMembers,
    replies: &PeerReplies,
) -> Option<String> {
    let local = &node.inner.local;
    replies.iter().find_map(|(id, answer)| {
        let peer = answer.as_ref().ok()?;
        let address = &list.nodes()[id];
        if is_renumbered(local, list, *id, peer) {
            return None;
        }
        if peer.node_id != *id {
            return Some(format!(
                "node {id}: the initial members have it at {address}, but node {} answers there; correct the \
                 addresses in the list",
                peer.node_id
            ));
        }
        if peer.issuer != local.config.issuer.as_str() {
            return Some(format!(
                "node {id}: at {address} it serves the issuer `{}`, and this node `{}`; give all nodes of the \
                 cluster one issuer name",
                peer.issuer, local.config.issuer
            ));
        }
        match (peer.cluster, peer.standing) {
            (None, _) if peer.founders == *list.nodes() => None,
            (None, _) => Some(describe_difference(local.node_id, list, *id, &peer.founders)),
            // The leader of that cluster will call this node.
            (Some(_), Standing::Unspecified | Standing::Member) => None,
            (Some(cluster), Standing::Stranger | Standing::Replaced | Standing::Removed) => {
                Some(format!(
                    "node {id}: at {address} it already belongs to cluster {cluster}, and this node does \
                     not; correct the list of initial members, or {AddNodeHelp}"
                ))
            }
        }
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
                local.node_id,
                NewestDirectoryHelp(local.node_id)
            ));
        }
    }
    Ok(())
}

fn describe_difference(
    own: u64,
    list: &InitialMembers,
    id: u64,
    theirs: &BTreeMap<u64, String>,
) -> String {
    if theirs.is_empty() {
        return format!(
            "node {id}: it was started with --join, but node {own} has it among the initial members, {list}. If a \
             cluster exists, mount the volumes of the nodes. If it is new or its disks are lost, start node {id} with \
             the same list and without --join"
        );
    }
    format!(
        "node {id}: its initial members are {}, and those of node {own} are {list}; give all nodes the same list",
        format_peers(theirs)
    )
}

fn all_blank(replies: &PeerReplies) -> bool {
    replies
        .values()
        .flatten()
        .all(|peer| peer.cluster.is_none())
}

/// Creates the cluster by storing its id and initial members. [`initialize_raft`] does the rest.
async fn create_cluster(
    node: &RaftNode,
    list: &InitialMembers,
    replies: &PeerReplies,
) -> Result<(), String> {
    let local = &node.inner.local;
    let config = &local.config;
    let own = std::iter::once((local.node_id, local.instance, config.client_address.clone()));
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
    match local.forming {
        Forming::Immediate => tracing::info!(%cluster, nodes = %list, "creating the cluster"),
        Forming::Guarded => tracing::warn!(
            %cluster,
            nodes = %list,
            "creating a new cluster, because all data directories are empty. If there was one before, its locks are \
             free now: check the volumes. Set `join` on all nodes, so that this happens only once"
        ),
    }
    let result = local
        .bind(cluster, config.new_cluster_key, founders.collect())
        .await;
    result.map_err(|error| format!("cannot create the cluster: {error}"))
}

/// Waits until this node belongs to a cluster. The founder then initializes Raft with the initial members,
/// unless that has been done.
async fn initialize_raft(node: &RaftNode) -> Result<(), String> {
    while node.inner.local.cluster().is_none() {
        tokio::time::sleep(ROUND_INTERVAL).await;
    }
    let identity = node.inner.store.identity();
    let Some(binding) = identity
        .binding()
        .filter(|binding| !binding.founders.is_empty())
    else {
        return Ok(());
    };
    if node.inner.raft.is_initialized().await.unwrap_or(true) {
        return Ok(());
    }
    let records = binding
        .founders
        .iter()
        .map(|founder| (founder.node_id, node_record(founder)));
    match node
        .inner
        .raft
        .initialize(records.collect::<NodeRecords>())
        .await
    {
        Ok(()) | Err(RaftError::Fatal(_)) => Ok(()),
        // Raft already has a log or a vote, so it has been initialized.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(RaftError::APIError(error @ InitializeError::NotInMembers(_))) => Err(format!(
            "this node is not among the initial members: {error}"
        )),
    }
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

fn warn_if_members_differ(node: &RaftNode, list: &InitialMembers) {
    let members = member_addresses(node);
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
