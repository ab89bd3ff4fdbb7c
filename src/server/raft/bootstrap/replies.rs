//! Asks a list of nodes who they are, and reads their replies.

use std::{collections::BTreeMap, time::Duration};

use futures_util::future::join_all;

use super::Bootstrapper;
use crate::{
    peer_v1::Standing,
    raft::{
        identity::LocalNode,
        network::{HelloError, PeerIntroduction},
    },
};

/// The pause before a waiting node asks again.
pub(super) const ROUND_INTERVAL: Duration = Duration::from_millis(200);

pub(super) type PeerReplies = BTreeMap<u64, Result<PeerIntroduction, HelloError>>;

impl Bootstrapper {
    pub(super) async fn hello_all(&self, nodes: &BTreeMap<u64, String>) -> PeerReplies {
        let others = nodes.iter().filter(|(id, _)| **id != self.local.node_id());
        let requests = others.map(async |(id, address)| {
            let answer = self.network.hello(address).await;
            match &answer {
                Ok(peer) if peer.node_id != *id && peer.peer_address != *address => {
                    self.network.reconnect(address);
                }
                Ok(_) => {}
                Err(error) => tracing::debug!(peer = id, %error, "a node did not answer"),
            }
            (*id, answer)
        });
        join_all(requests).await.into_iter().collect()
    }
}

pub(super) fn describe_missing(replies: &PeerReplies) -> Option<String> {
    let missing = replies.iter().filter_map(|(id, answer)| {
        let error = answer.as_ref().err()?;
        Some(format!("node {id} ({error})"))
    });
    let missing: Vec<String> = missing.collect();
    (!missing.is_empty()).then(|| missing.join(", "))
}

pub(super) fn all_blank(replies: &PeerReplies) -> bool {
    replies
        .values()
        .flatten()
        .all(|peer| peer.cluster.is_none())
}

/// Whether the peer's membership has another data directory at this node's id and address. For a blank peer: whether it
/// has seen a cluster, and lists this node's address.
///
/// Only this proves that this directory is the wrong one. Another cluster may have taken over the addresses
/// of replaced nodes, and a list of members may contain a wrong address.
pub(super) fn has_other_instance_here(local: &LocalNode, peer: &PeerIntroduction) -> bool {
    peer.standing != Standing::Member && peer.member_address == local.config().peer_address
}
