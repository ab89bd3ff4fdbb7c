//! The leader asks each second who answers at the members' addresses, and brings the membership up to date: it records new
//! client addresses, and continues replacements.
//!
//! The task keeps no state, so the next leader continues where this one stopped.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use futures_util::future::join_all;

use super::{
    ChangeError, Leadership,
    leader_view::LeaderView,
    network::{PeerIntroduction, hello},
    node::RaftNode,
    replacement::Progress,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Who answered, by peer address.
pub(super) type Answers = BTreeMap<String, PeerIntroduction>;

pub(super) async fn run(node: RaftNode) {
    let mut leadership = node.leadership();
    let mut last_logged = String::new();
    while Leadership::wait_until_leader(&mut leadership)
        .await
        .is_some()
    {
        let obstacle = match check(&node).await {
            Ok(Progress::Changed) => continue,
            Ok(Progress::Idle) | Err(ChangeError::NotLeader { .. } | ChangeError::Stopped) => None,
            Ok(Progress::Waiting(what)) => Some(what),
            Err(error) => Some(format!("the cluster ({error})")),
        };
        if let Some(obstacle) = obstacle.as_ref().filter(|new| **new != last_logged) {
            tracing::info!(waiting_for = %obstacle, "a change of the members has to wait");
        }
        last_logged = obstacle.unwrap_or_default();
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

async fn check(node: &RaftNode) -> Result<Progress, ChangeError> {
    let local = &node.inner.local;
    let timeout = node.alive_timeout() + local.config.timing.disk_reply_timeout();
    let deadline = || (local.now() + timeout).into_std();
    node.record_confirmed_moves(deadline()).await?;
    let view = node.recent_view()?;
    let answers = node.ask_members(&view).await;
    record_client_addresses(node, &answers, deadline()).await?;
    node.continue_replacement(&answers, None, deadline()).await
}

impl RaftNode {
    /// Sends a Hello call to the address of each other member.
    pub(super) async fn ask_members(&self, view: &LeaderView) -> Answers {
        let inner = &self.inner;
        let members = view.members.nodes.iter();
        let others = members.filter(|(id, _)| **id != inner.local.node_id);
        let addresses: BTreeSet<_> = others.map(|(_, record)| &record.peer_address).collect();
        let calls = addresses.into_iter().map(async |address| {
            let answer = hello(&inner.local, &inner.connections, address).await;
            Some((address.clone(), answer.ok()?))
        });
        join_all(calls).await.into_iter().flatten().collect()
    }
}

async fn record_client_addresses(
    node: &RaftNode,
    answers: &Answers,
    deadline: Instant,
) -> Result<(), ChangeError> {
    let local = &node.inner.local;
    let with_new_addresses = |view: &LeaderView| {
        let mut members = view.members.clone();
        for (id, record) in &mut members.nodes {
            let advertised = if *id == local.node_id {
                Some(&local.config.client_address)
            } else {
                let peer = answers.get(&record.peer_address);
                let member = peer.filter(|peer| peer.is_member(*id, record));
                member.map(|member| &member.client_address)
            };
            if let Some(address) = advertised.filter(|address| !address.is_empty()) {
                record.client_address.clone_from(address);
            }
        }
        (members.nodes != view.members.nodes).then_some(members)
    };
    if with_new_addresses(&node.recent_view()?).is_some()
        && node
            .change_members(|view| Ok(with_new_addresses(view)), deadline)
            .await?
    {
        tracing::info!("recorded the new client address of a member");
    }
    Ok(())
}
