//! A blank node that has seen a cluster remembers it, and forms no other, not even on request.
//!
//! Otherwise, nodes that lose their disks one after the other would end up all blank, and grant the held locks again.
//!
//! It also tells the blank nodes that it lists, and they remember it in turn. So the record lasts as long as one running
//! node has it, and an operator ends it by emptying all nodes while they are stopped. The setting `join` alone is no such
//! record, because a first installation may have it by mistake.

use super::{
    Bootstrapper,
    blank_node::predecessor,
    replies::{PeerReplies, all_blank, has_other_instance_here},
};
use crate::raft::{Forming, identity::LocalNode, network::PeerIntroduction};

impl Bootstrapper {
    /// Records it durably if `replies`, or a call to this node, show that its cluster exists or has existed.
    pub(super) async fn remember_cluster(&self, replies: &PeerReplies) -> Result<(), String> {
        let local = &self.local;
        if local.forming() == Forming::Immediate
            || local.has_seen_cluster()
            || local.cluster().is_some()
        {
            return Ok(());
        }
        let issuer = local.config().issuer.as_str();
        let mut peers = replies.values().flatten().filter(|it| it.issuer == issuer);
        let witness = peers.find(|peer| shows_cluster(local, peer));
        let witness = witness.map(|peer| (peer.node_id, peer.cluster));
        // A node that cannot call the members may still get their calls. If one answers, its reply says more: it may be
        // about to add this node.
        let caller = self
            .participation
            .first_caller()
            .filter(|_| all_blank(replies));
        let Some((peer, cluster)) = witness.or(caller.map(|it| (it.node_id, Some(it.cluster))))
        else {
            return Ok(());
        };
        let recorded = local.remember_cluster().await;
        recorded.map_err(|error| format!("cannot record that a cluster exists: {error}"))?;
        let cluster = cluster.map(tracing::field::display);
        tracing::warn!(
            peer,
            cluster,
            "this node has seen a cluster, and may no longer form one"
        );
        Ok(())
    }
}

fn shows_cluster(local: &LocalNode, peer: &PeerIntroduction) -> bool {
    // Only a member at this node's address counts. A mistyped address or an outdated DNS record may lead to any cluster,
    // and must not block a first installation once it is corrected. A blank peer has no list.
    match &peer.member_list {
        Some(list) => list.caller_node_id.is_none() && predecessor(local, list).is_some(),
        None => has_other_instance_here(local, peer),
    }
}
