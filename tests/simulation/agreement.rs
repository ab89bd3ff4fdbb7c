//! The check MEMBERS: all nodes have the same members, both in Raft and in their applied state.
//!
//! The status shows the members by which Raft counts votes. A node checks callers and ids against the applied ones, and
//! writes them into its snapshots. Only its reply to a blank node shows those.

use std::time::{Duration, Instant};

use fencepost_proto::v1::Member;
use fencepost_server::peer_v1::{
    HelloRequest, Introduction, MemberList, ReplaceMode, peer_client::PeerClient,
};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::{
    clients::{channel, node_clients},
    control::{Host, PEER_PORT},
    log,
    script::{POLL_INTERVAL, Script},
};

/// The leader may still record a client address, or remove a learner.
const AGREEMENT_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq)]
struct KnownMembers {
    in_raft: Vec<Member>,
    applied: MemberList,
}

impl KnownMembers {
    fn is_consistent(&self) -> bool {
        let in_raft = self.in_raft.iter().map(|it| (it.node_id, &it.peer_address));
        let applied = self.applied.members.iter();
        in_raft.eq(applied.map(|it| (it.node_id, &it.peer_address)))
    }
}

impl Script {
    /// All nodes must have caught up.
    pub(crate) async fn check_members(&self) {
        let mut hosts = self.control.node_hosts();
        hosts.retain(|host| self.control.leaving.get() != Some(host));
        let deadline = Instant::now() + AGREEMENT_TIME;
        loop {
            let all = join_all(hosts.iter().map(|host| self.known_members(*host))).await;
            if all[0].as_ref().is_some_and(KnownMembers::is_consistent)
                && all.iter().all(|it| *it == all[0])
            {
                return;
            }
            if Instant::now() > deadline {
                return log::fail(format!("MEMBERS: the hosts {hosts:?} have {all:?}"));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn known_members(&self, host: Host) -> Option<KnownMembers> {
        let nodes = node_clients(&self.control);
        let mut in_raft = nodes[usize::from(host) - 1].status().await.ok()?.members;
        for member in &mut in_raft {
            (member.matched_index, member.last_contact_ms) = (None, None);
        }
        let introduction = Some(Introduction {
            instance: vec![0; 16].into(),
            replace_mode: ReplaceMode::OnRequest.into(),
            ..Introduction::default()
        });
        let mut peer = PeerClient::new(channel(host, PEER_PORT, self.control.scenario.call_time()));
        let reply = peer.hello(HelloRequest { introduction }).await.ok()?;
        let applied = reply.into_inner().member_list?;
        Some(KnownMembers { in_raft, applied })
    }
}
