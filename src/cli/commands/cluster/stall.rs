//! Finds out why a new node makes no progress.
//!
//! The leader has checked the node's address, id, issuer and TLS settings before it added the node. What remains is a node
//! that has stopped since, one that refuses the leader, and a snapshot on its way. The status of both tells them apart.

use std::slice;
use std::time::Duration;

use fencepost::{Client, Member, NodeStatus, Role};

use crate::session::answers::Answers;
use crate::session::health::HEARTBEAT_PATIENCE;

/// Nodes say this until they accept a call of the leader, also after they were added.
const WAITS_TO_BE_ADDED: &str = "this node belongs to no cluster yet; it waits for a running";

/// Returns why `member` has made no progress for `stalled`, and what to do, as sentences without the last full stop. `view` is
/// the status of the leader, or else of a follower.
pub(super) async fn explain(
    client: &Client,
    view: &NodeStatus,
    member: &Member,
    stalled: Duration,
) -> String {
    let mut answers = Answers::default();
    answers.refresh(client, slice::from_ref(member)).await;
    let own = answers.of(member);
    let status = own.as_ref().ok();
    let reported = status.and_then(|own| own.why_no_part.as_deref());
    let reported = reported.or(answers.why_blank(member));
    if let Some(why) = reported.filter(|why| !why.is_empty() && !why.starts_with(WAITS_TO_BE_ADDED))
    {
        return format!("it reports: {why}");
    }
    let logs = match &view.leader {
        Some(leader) => format!("its log, and that of node {}, the leader", leader.node_id),
        None => "its log, and that of the leader".to_owned(),
    };
    let is_recent = |ago| ago < stalled.min(HEARTBEAT_PATIENCE);
    if member.last_contact.is_some_and(is_recent) || status.is_some_and(|own| own.in_touch) {
        return explain_with_contact(view, member, status.copied(), &logs);
    }
    let peer_address = &member.peer_address;
    match own {
        Err(why) if reported.is_none() => format!(
            "it does not answer the leader at {peer_address}, and {why}. Check that it runs. If it does, see {logs}"
        ),
        _ => format!(
            "it runs, but does not answer the leader at {peer_address}. Check the addresses in its `peers`, and that \
             it and the leader reach each other's peer port. See {logs}"
        ),
    }
}

fn explain_with_contact(
    view: &NodeStatus,
    member: &Member,
    own: Option<&NodeStatus>,
    logs: &str,
) -> String {
    let has = match view.role {
        Role::Leader => member.matched_index,
        _ => own.map(|own| own.last_log_index),
    };
    let versions = match own.filter(|own| own.version != view.version) {
        Some(own) => format!(
            ". It has version {}, and node {} has {}",
            own.version, view.node_id, view.version
        ),
        None => String::new(),
    };
    match has.unwrap_or(0) < view.purged_index {
        true => format!(
            "it needs a snapshot, and its progress shows only when it has installed that. A large state can take \
             minutes. If it takes longer, see {logs}{versions}"
        ),
        false => format!(
            "it answers the leader, but confirms no entries. Its disk or the network may be slow, or it is short of CPU \
             time. See {logs}{versions}"
        ),
    }
}
