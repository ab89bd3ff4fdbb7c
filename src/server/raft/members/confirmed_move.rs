//! Completes the move of a member if the cluster has no quorum without it.
//!
//! A change of an address is committed without the member (see `address_change`). If another voter is lost meanwhile, the
//! rest cannot commit it. They cannot count the member at either address by themselves: the lost voter may only be cut
//! off, and work with a second process of the member at the other address.
//!
//! Only an operator knows that there is no second process, and confirms this to each node. The node then uses the
//! confirmed address, which is plain Raft: one process for each id. The next leader records the address. A confirmation
//! drops no entry or vote, and is not stored, so the operator repeats it after a restart.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;

use super::{
    MemberChanges,
    address_change::{check_is_free, expect_member, still_answers},
};
use crate::raft::{
    ChangeError, NodeRecord, adapter::latest_members, identity::PendingMove, liveness::LeaderView,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl MemberChanges {
    /// Makes this node use `address` for a member, on an operator's word that no other process runs as this member. It needs
    /// no leader.
    ///
    /// Refused unless the member's data directory answers at `address`, and no other process of it at an earlier one.
    pub(in crate::raft) async fn confirm_move(
        &self,
        node_id: u64,
        address: &str,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let mut members = latest_members(&self.raft);
        let record = members.remove(&node_id);
        let record = record.ok_or(ChangeError::NoSuchNode(node_id))?;
        check_is_free(&members, address)?;

        let pending = self.addresses.pending_moves().into_iter();
        let pending = pending.filter(|pending| pending.node == node_id);
        let mut earlier: Vec<String> = pending.map(|pending| pending.from).collect();
        earlier.push(record.peer_address.clone());
        earlier.extend(self.addresses.confirmed_address(node_id));
        earlier.retain(|earlier| earlier != address);
        let (at_earlier, at_new) = tokio::join!(
            join_all(earlier.iter().map(|at| self.network.hello(at))),
            self.hello_when_started(address, deadline)
        );
        let process = expect_member(at_new, node_id, &record, address)?.secret_hash;
        for (at, answer) in earlier.iter().zip(at_earlier) {
            if answer.is_ok_and(|it| it.is_member(node_id, &record) && it.secret_hash != process) {
                return Err(still_answers(node_id, at));
            }
        }
        if self.addresses.confirmed_address(node_id).as_deref() != Some(address) {
            tracing::warn!(
                node = node_id,
                address,
                "an operator has confirmed that a member runs only at this address"
            );
        }
        self.addresses.confirm_address(node_id, address);
        Ok(())
    }

    /// On the leader: records all confirmed addresses in one entry, because its commit ends the confirmations.
    pub(super) async fn record_confirmed_moves(
        &self,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        let edit = |view: &LeaderView, id, record: &mut NodeRecord| {
            let confirmed = self.addresses.confirmed_address(id);
            if let Some(address) = confirmed.filter(|_| view.alive.contains(&id)) {
                record.peer_address = address;
            }
        };
        if self.edit_records(edit, deadline).await? {
            tracing::info!("recorded the confirmed peer address of a member");
        }
        Ok(())
    }

    /// Names the command in the log, the status and errors, while a move is pending and this node has no quorum.
    pub(in crate::raft) async fn report_blocked_moves(self: Arc<Self>) {
        let mut reported = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let blocked = self.addresses.pending_moves().into_iter().find(|pending| {
                self.addresses.confirmed_address(pending.node).is_none()
                    && !self.live.liveness().has_contact()
            });
            let why = blocked.as_ref().map(describe);
            if let Some(why) = why.as_ref().filter(|_| why != reported) {
                tracing::warn!("{why}");
            }
            // Another reason is more urgent, such as a second process of this node.
            let shown = self.participation.why_no_part();
            if shown != why && (shown.is_none() || shown == reported) {
                self.participation.set_why_no_part(why.clone());
            }
            reported = why;
        }
    }
}

fn describe(PendingMove { node, from, to }: &PendingMove) -> String {
    format!(
        "the move of node {node} from {from} to {to} is not committed, and too few other voters answer. Start them. If \
         one is lost for good, make sure that node {node} never runs at {from} again, and run \
         `fencepost cluster update-node {node} {to} --old-process-gone`"
    )
}
