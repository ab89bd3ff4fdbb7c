//! A blank node without a fixed id finds out whether it forms a cluster or joins one, and under which id.

use std::collections::BTreeMap;

use super::{Bootstrapper, replies::PeerReplies};
use crate::raft::{
    ReplaceSettings, identity::LocalNode, members::SILENCE_MIN, network::MemberList,
};

/// How a blank node must start again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Restart {
    pub(crate) node_id: u64,
    /// The members of the cluster to join; `None` to return to the settings.
    pub(crate) join: Option<BTreeMap<u64, String>>,
}

impl Bootstrapper {
    /// Acts on the replies of the other initial members. If this node has the wrong id or members, it asks for a restart and
    /// never returns. If it waits for a cluster to add it, it returns what it waits for.
    pub(super) async fn follow_cluster(
        &self,
        settings: &ReplaceSettings,
        replies: &PeerReplies,
    ) -> Option<String> {
        let local = &self.local;
        let own_address = &local.config().peer_address;
        let (founder_id, _) = settings.peers.iter().find(|(_, at)| *at == own_address)?;
        let list = newest_list(local, replies);
        let restart = match list {
            Some(list) => restart_to_join(local, settings, list),
            None => {
                let mut replies = replies.values();
                let all_blank =
                    replies.all(|reply| reply.as_ref().is_ok_and(|it| it.cluster.is_none()));
                (all_blank && local.node_id() != *founder_id).then_some(Restart {
                    node_id: *founder_id,
                    join: None,
                })
            }
        };
        if let Some(restart) = restart {
            self.restart_as(restart).await;
        }
        let list = list.filter(|list| list.caller_node_id.is_none())?;
        Some(describe_wait(local, settings, list))
    }

    /// Asks for a restart, and never returns.
    async fn restart_as(&self, restart: Restart) {
        self.restart.send_replace(Some(restart));
        std::future::pending().await
    }
}

/// A name may lead to another cluster for a while, so a cluster with a member at this node's address comes first.
fn newest_list<'a>(local: &LocalNode, replies: &'a PeerReplies) -> Option<&'a MemberList> {
    let peers = replies.values().flatten();
    let peers = peers.filter(|peer| peer.issuer == local.config().issuer.as_str());
    let lists = peers.filter_map(|peer| peer.member_list.as_ref());
    lists.max_by_key(|list| (predecessor(local, list).is_some(), list.highest_node_id))
}

/// The member at this node's address.
pub(super) fn predecessor(local: &LocalNode, list: &MemberList) -> Option<u64> {
    let mut members = list.members.iter();
    let (id, _) = members.find(|(_, address)| **address == local.config().peer_address)?;
    Some(*id)
}

fn restart_to_join(
    local: &LocalNode,
    settings: &ReplaceSettings,
    list: &MemberList,
) -> Option<Restart> {
    // An id above the initial members cannot be mistaken for one of theirs, even if their list has grown.
    let highest = settings.peers.keys().copied();
    let unused = highest
        .fold(list.highest_node_id, u64::max)
        .checked_add(1 + new_nodes_before(local, settings, list))?;
    let node_id = list.caller_node_id.unwrap_or(unused.max(local.node_id()));
    let accepted = local.listed_nodes();
    let mut others = list.members.iter().filter(|(id, _)| **id != node_id);
    let accepts_all = others.all(|(id, address)| accepted.get(id) == Some(address));
    (node_id != local.node_id() || !accepts_all).then(|| Restart {
        node_id,
        join: Some(list.members.clone()),
    })
}

/// How many other nodes in `peers` wait to be added before this one. They take the lower ids.
fn new_nodes_before(local: &LocalNode, settings: &ReplaceSettings, list: &MemberList) -> u64 {
    let is_new = |address: &&String| !list.members.values().any(|member| member == *address);
    let mut new = settings.peers.values().filter(is_new).zip(0..);
    let own = new.find(|(address, _)| **address == local.config().peer_address);
    own.map_or(0, |(_, before)| before)
}

fn describe_wait(local: &LocalNode, settings: &ReplaceSettings, list: &MemberList) -> String {
    let (id, address) = (local.node_id(), &local.config().peer_address);
    match predecessor(local, list) {
        Some(old) if settings.is_automatic => format!(
            "the leader to replace node {old} by it, as node {id}. This needs a majority of the nodes with their \
             data directories, and {} s without an answer of node {old}. If the majority is lost, see \"Lost disks\" in \
             docs/repairing-a-cluster.md",
            SILENCE_MIN.as_secs()
        ),
        Some(old) => format!(
            "an operator, because node {old} had this address with another data directory. If that one still \
             exists, start the node with it. If it is lost, run `fencepost cluster replace-node {old}`. That needs a \
             majority of the nodes with their data; otherwise see \"Lost disks\" in docs/repairing-a-cluster.md"
        ),
        None => format!(
            "an operator, because the other nodes have a cluster without this address. Correct `peers`, or run \
             `fencepost cluster add-node {id} {address}`"
        ),
    }
}
