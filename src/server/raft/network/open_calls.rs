//! Reports to the leader which waiting calls are still open at this node.
//!
//! The reports do not go through the log, because they decide nothing: they only keep the leader from
//! withdrawing requests whose callers still wait. The next report makes up for a lost one.

use std::time::Instant;

use fencepost_core::limits::{ATTACHED_BYTES, WAITING_CALLS_MAX};
use thiserror::Error;
use tokio::time::timeout_at;

use super::{MESSAGE_BYTES_MAX, Network, connections::Traffic};
use crate::{
    peer_v1 as wire,
    raft::{OpenCall, OpenCallsHandler, base::encode_open_calls, liveness::CurrentLeader},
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
        self.report_over(Traffic::Vouch, current, own_handler, calls, deadline)
            .await
    }

    pub(super) async fn report_over(
        &self,
        traffic: Traffic,
        current: &CurrentLeader,
        own_handler: &dyn OpenCallsHandler,
        calls: &[OpenCall],
        deadline: Instant,
    ) -> Result<(), ReportOpenCallsError> {
        let leader = current.hint().ok_or(ReportOpenCallsError::NoLeader)?;
        if leader.node_id == self.local.node_id() {
            return into_result(own_handler.record_open_calls(calls));
        }
        // The leader may be known before its address is.
        let member = current.member_record(leader.node_id, |record| {
            (record.peer_address.clone(), record.instance)
        });
        let (address, instance) = member.ok_or(ReportOpenCallsError::NoLeader)?;
        let envelope = self.envelope(leader.node_id, instance);
        let client = self.connections.client(&address, traffic);
        let mut client =
            client.map_err(|bad| ReportOpenCallsError::Unreachable(bad.to_string()))?;
        let call = client.vouch(wire::VouchRequest {
            envelope: Some(envelope.ok_or(ReportOpenCallsError::NoLeader)?),
            places: encode_open_calls(calls),
            ..wire::VouchRequest::default()
        });
        match timeout_at(deadline.into(), call).await {
            Ok(Ok(reply)) => into_result(reply.into_inner().noted),
            Ok(Err(status)) => {
                self.connections.check_receiver(&address, &status);
                Err(ReportOpenCallsError::Unreachable(
                    status.message().to_owned(),
                ))
            }
            Err(_) => Err(ReportOpenCallsError::Unreachable(
                "the deadline passed".to_owned(),
            )),
        }
    }
}

fn into_result(noted: bool) -> Result<(), ReportOpenCallsError> {
    noted.then_some(()).ok_or(ReportOpenCallsError::NotRecorded)
}
