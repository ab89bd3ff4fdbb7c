//! Forwards a client's call to the leader, over one hop at most.

use std::{error::Error, io};

use bytes::Bytes;
use tokio::time::Instant;
use tonic::{Code, ConnectError, Response, Status, metadata::MetadataValue};

use super::{Network, connections::Traffic, refusal::REFUSAL_KEY};
use crate::{
    overload::OverloadDetector,
    peer_v1 as wire,
    peer_v1::forward_reply::Outcome,
    raft::{ForwardError, ForwardStatus, ForwardedCall, LeaderHint, liveness::CurrentLeader},
};

/// An overloaded leader adds this header to its replies, and the follower then forwards fewer calls at a time. Released nodes
/// know it by this name.
const OVERLOADED_KEY: &str = "fencepost-late";

impl Network {
    pub(in crate::raft) fn overload(&self) -> &OverloadDetector {
        &self.overload
    }

    pub(in crate::raft) fn is_forwarding_overloaded(&self, now: std::time::Instant) -> bool {
        self.overload.is_overloaded(now) || self.leader_overload.is_overloaded(now)
    }

    /// The leader's reply to a forwarded call.
    pub(in crate::raft) fn forward_reply(&self, outcome: Outcome) -> Response<wire::ForwardReply> {
        let outcome = Some(outcome);
        let mut reply = Response::new(wire::ForwardReply { outcome });
        if self.overload.is_overloaded(self.local.now().into()) {
            let value = MetadataValue::from_static("1");
            reply.metadata_mut().insert(OVERLOADED_KEY, value);
        }
        reply
    }

    fn read_forward_reply(&self, reply: Response<wire::ForwardReply>) -> wire::ForwardReply {
        if reply.metadata().contains_key(OVERLOADED_KEY) {
            self.leader_overload
                .record_overloaded(self.local.now().into());
        }
        reply.into_inner()
    }

    pub(in crate::raft) async fn forward(
        &self,
        leader: &CurrentLeader,
        call: ForwardedCall,
        deadline: Instant,
    ) -> Result<Bytes, ForwardError> {
        let Some(LeaderHint { node_id, .. }) = leader.hint() else {
            return Err(ForwardError::NotLeader { hint: None });
        };
        if node_id == self.local.node_id() {
            return Err(ForwardError::IsLeader);
        }
        // The hint may be older than the membership, and then has no address.
        let member = leader.member_record(node_id, |record| {
            (record.peer_address.clone(), record.instance)
        });
        let (address, instance) = member.ok_or(ForwardError::NotLeader { hint: None })?;
        let unreachable = |why: String| ForwardError::Unreachable(why);
        let client = self.connections.client(&address, Traffic::Forward);
        let mut client = client.map_err(|bad| unreachable(bad.to_string()))?;
        let envelope = self.envelope(node_id, instance);
        let time_left = deadline.saturating_duration_since(self.local.now());
        let request = wire::ForwardRequest {
            envelope: Some(envelope.ok_or_else(|| unreachable("this node has no cluster".into()))?),
            method: call.method,
            body: call.body,
            caller: call.caller,
            deadline_ms: u64::try_from(time_left.as_millis()).unwrap_or(u64::MAX),
        };
        let reply = match tokio::time::timeout_at(deadline, client.forward(request)).await {
            Ok(Ok(reply)) => self.read_forward_reply(reply),
            Ok(Err(status)) => {
                self.connections.check_receiver(&address, &status);
                return Err(forward_error(&status));
            }
            Err(_) => return Err(ForwardError::Unknown("the deadline passed".into())),
        };
        match reply.outcome {
            Some(Outcome::Body(body)) => Ok(body),
            Some(Outcome::NotLeader(_)) => Err(ForwardError::NotLeader { hint: None }),
            Some(Outcome::Status(status)) => Err(ForwardError::Status(ForwardStatus {
                code: status.code,
                message: status.message,
                details: status.details,
            })),
            None => Err(ForwardError::Unknown("the response is empty".into())),
        }
    }
}

/// Converts the status of a failed call. The error says whether the call may have reached the leader.
fn forward_error(status: &Status) -> ForwardError {
    let refused = status.metadata().contains_key(REFUSAL_KEY);
    if refused || (status.code() == Code::Unavailable && never_connected(status)) {
        return ForwardError::Unreachable(status.message().to_owned());
    }
    if !status.details().is_empty() {
        // The leader's listener says why it refused the call.
        return ForwardError::Status(ForwardStatus {
            code: status.code().into(),
            message: status.message().to_owned(),
            details: Bytes::copy_from_slice(status.details()),
        });
    }
    ForwardError::Unknown(status.message().to_owned())
}

fn never_connected(status: &Status) -> bool {
    let mut source = status.source();
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        if let Some(error) = error.downcast_ref::<io::Error>() {
            return error.kind() == io::ErrorKind::ConnectionRefused;
        }
        source = error.source();
    }
    false
}
