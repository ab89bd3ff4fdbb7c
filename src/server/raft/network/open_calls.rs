//! Reports to the leader which waiting calls are still open at this node.
//!
//! The reports do not go through the log, because they decide nothing: they only keep the leader from
//! withdrawing requests whose callers still wait. The next report makes up for a lost one.

use std::time::Instant;

use fencepost_core::limits::{ATTACHED_BYTES, WAITING_CALLS_MAX};
use thiserror::Error;
use tokio::time::{Instant as Deadline, timeout_at};

use super::{MESSAGE_BYTES_MAX, Network, connections::Traffic};
use crate::{
    peer_v1 as wire,
    raft::{
        NodeRecord, OpenCall, OpenCallsHandler, base::encode_open_calls, liveness::CurrentLeader,
    },
};

const _: () = {
    assert!(
        WAITING_CALLS_MAX * ATTACHED_BYTES + 1_024 < MESSAGE_BYTES_MAX,
        "all waiting calls of a node fit into one message"
    );
};

/// Why the leader is not known to have recorded a report.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ReportOpenCallsError {
    /// This node knows no leader.
    #[error("no leader is known")]
    NoLeader,
    /// The receiver is not the leader, or has no contact with a quorum.
    #[error("the receiver does not lead, or has no quorum")]
    NotRecorded,
    /// The leader did not respond.
    #[error("no response from the leader: {0}")]
    Unreachable(String),
}

impl Network {
    /// If this node is the leader, `own_handler` records the calls.
    pub(in crate::raft) async fn report_open_calls(
        &self,
        current: &CurrentLeader,
        own_handler: &dyn OpenCallsHandler,
        calls: &[OpenCall],
        deadline: Instant,
    ) -> Result<(), ReportOpenCallsError> {
        let leader = current.hint().ok_or(ReportOpenCallsError::NoLeader)?;
        if leader.node_id == self.local.node_id() {
            return into_result(own_handler.record_open_calls(calls));
        }
        let request = wire::VouchRequest {
            places: encode_open_calls(calls),
            ..wire::VouchRequest::default()
        };
        let reply = self.vouch_to_leader(current, Traffic::Vouch, request, deadline.into());
        into_result(reply.await?.noted)
    }

    pub(super) async fn vouch_to_leader(
        &self,
        current: &CurrentLeader,
        traffic: Traffic,
        request: wire::VouchRequest,
        deadline: Deadline,
    ) -> Result<wire::VouchReply, ReportOpenCallsError> {
        let id = current
            .hint()
            .ok_or(ReportOpenCallsError::NoLeader)?
            .node_id;
        // The leader may be known before its address is.
        let record = current.member_record(id, NodeRecord::clone);
        let record = record.ok_or(ReportOpenCallsError::NoLeader)?;
        self.vouch(id, &record, traffic, request, deadline).await
    }

    pub(super) async fn vouch(
        &self,
        id: u64,
        record: &NodeRecord,
        traffic: Traffic,
        mut request: wire::VouchRequest,
        deadline: Deadline,
    ) -> Result<wire::VouchReply, ReportOpenCallsError> {
        use ReportOpenCallsError::{NoLeader, Unreachable};
        request.envelope = Some(self.envelope(id, record.instance).ok_or(NoLeader)?);
        let confirmed = self.addresses.confirmed_address(id);
        let address = confirmed.as_ref().unwrap_or(&record.peer_address);
        let client = self.connections.client(address, traffic);
        let mut client = client.map_err(|bad| Unreachable(bad.to_string()))?;
        match timeout_at(deadline, client.vouch(request)).await {
            Ok(Ok(reply)) => Ok(reply.into_inner()),
            Ok(Err(status)) => {
                self.connections.check_receiver(address, &status);
                Err(Unreachable(status.message().to_owned()))
            }
            Err(_) => Err(Unreachable("the deadline passed".to_owned())),
        }
    }
}

/// A report without any calls, which only tests the network.
pub(super) fn padded_report(bytes: usize) -> wire::VouchRequest {
    wire::VouchRequest {
        padding: vec![0; bytes].into(),
        ..wire::VouchRequest::default()
    }
}

fn into_result(noted: bool) -> Result<(), ReportOpenCallsError> {
    noted.then_some(()).ok_or(ReportOpenCallsError::NotRecorded)
}
