//! Both ends of a forwarded call. Nodes of different versions forward to each other, by the method's gRPC path.

use std::time::Duration;

use bytes::Bytes;
use fencepost_proto::failure::{Failure, Reason};
use prost::Message;
use tonic::Status;

use super::LeaderRouter;
use crate::{
    api::{
        admission::{Step, Turn, TurnRequest},
        base::{CallError, deadline},
        methods::Method,
    },
    clock,
    raft::{ClusterContact, ForwardError, ForwardResult, ForwardStatus, ForwardedCall},
};

/// How long a forwarded call may take before its outcome counts as unknown.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(5);

/// A change of the members may wait for nodes that are slow or far behind.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

impl LeaderRouter {
    /// Makes one attempt. It takes a turn here, and another one at the leader.
    pub(super) async fn forward_to_leader<M: Method>(
        &self,
        request: &M::Request,
        call: &TurnRequest<'_>,
    ) -> Result<M::Response, ForwardedCallError> {
        let turn = self.turn_to_forward(call).await;
        let _turn = turn.map_err(ForwardedCallError::Call)?;
        let now = clock::now();
        if self.node.raft().contact(now) != ClusterContact::InTouch {
            // This node is isolated: the forwarded call would be lost, and its outcome unknown.
            return Err(ForwardedCallError::Call(CallError::NotLeader(None)));
        }
        let timeout = match M::CHANGES_CLUSTER {
            true => CHANGE_TIMEOUT,
            false => FORWARD_TIMEOUT,
        };
        let deadline = call.deadline.min(now + timeout);
        let call = ForwardedCall {
            method: M::PATH.to_owned(),
            body: request.encode_to_vec().into(),
            caller: call.caller.to_owned(),
        };
        self.node.metrics().forwarded.inc();
        let raft = self.node.raft();
        // Made before the call looks for the leader, so that it misses no election.
        let replaced = raft.leader_replaced();
        let reply = tokio::select! {
            biased;
            reply = raft.forward(call, deadline) => reply,
            // A frozen leader never answers, and the caller's other calls succeed, so the caller cannot tell.
            () = replaced, if !M::CHANGES_CLUSTER => Err(ForwardError::Unknown("another node leads now".into())),
        };
        match reply {
            Ok(body) => {
                let mut response = M::Response::decode(body).map_err(|error| {
                    let message = format!("cannot decode the leader's response: {error}");
                    ForwardedCallError::Call(Failure::new(Reason::UnknownOutcome, message).into())
                })?;
                if let Some(header) = M::header(&mut response) {
                    header.node_id = self.node.id();
                }
                Ok(response)
            }
            Err(error) => Err(forwarded_call_error(error)),
        }
    }

    /// Waits for a turn to call the current leader. If the leader changes meanwhile, the call looks for it again.
    async fn turn_to_forward(&self, call: &TurnRequest<'_>) -> Result<Turn<'_>, CallError> {
        let mut leadership = self.node.leadership().clone();
        let term = leadership.borrow_and_update().term;
        let is_overloaded = self.node.raft().is_forwarding_overloaded(call.received_at);
        tokio::select! {
            biased;
            turn = self.admission.capacity().turn(call, Step::Forward { term, is_overloaded }) => Ok(turn?),
            _ = leadership.changed() => Err(CallError::NotLeader(None)),
        }
    }

    /// Answers a call that another node forwarded. It is not forwarded again.
    pub(in crate::api) async fn handle_forwarded<M: Method>(
        &self,
        caller: &str,
        body: Bytes,
        remaining: Duration,
    ) -> ForwardResult {
        self.node.metrics().forwarded_in.inc();
        let received_at = clock::now();
        let deadline = deadline::for_forwarded_call(remaining, received_at);
        let request = match M::Request::decode(body) {
            Ok(request) => request,
            Err(error) => {
                let status = Status::internal(format!("cannot decode the request: {error}"));
                return ForwardResult::Status(forward_status(&status));
            }
        };
        let result = async {
            let _permit = self.admission.capacity().start(M::PRIORITY)?;
            let validated = M::validate(&request)?;
            let (priority, weight) = M::priority_and_weight(&self.backend, &validated);
            let call = TurnRequest {
                caller,
                client: None,
                connection: None,
                may_wait: false,
                priority,
                received_at,
                deadline,
            };
            self.execute_in_turn::<M>(&validated, &call, weight).await
        };
        match result.await {
            Ok(response) => ForwardResult::Response(response.encode_to_vec().into()),
            Err(CallError::NotLeader(hint)) => ForwardResult::NotLeader {
                leader: hint.map(|hint| hint.node_id),
            },
            Err(CallError::Failed(failure)) => {
                ForwardResult::Status(forward_status(&failure.into_status()))
            }
        }
    }
}

pub(super) enum ForwardedCallError {
    Call(CallError),
    /// Returned unchanged.
    Status(Status),
}

fn forwarded_call_error(error: ForwardError) -> ForwardedCallError {
    ForwardedCallError::Call(match error {
        ForwardError::NotLeader { hint } => CallError::NotLeader(hint),
        // This node has become the leader meanwhile: check again.
        ForwardError::IsLeader => CallError::NotLeader(None),
        // Nothing was sent, and another node may be the leader by now.
        ForwardError::Unreachable(_) => CallError::NotLeader(None),
        ForwardError::Unknown(why) => {
            let message = format!(
                "the call was forwarded to the leader and no response came ({why}): it may have \
                 taken effect"
            );
            Failure::new(Reason::UnknownOutcome, message).into()
        }
        ForwardError::Status(status) => {
            let code = tonic::Code::from_i32(status.code);
            return ForwardedCallError::Status(Status::with_details(
                code,
                status.message,
                status.details,
            ));
        }
    })
}

pub(in crate::api) fn forward_status(status: &Status) -> ForwardStatus {
    ForwardStatus {
        code: status.code().into(),
        message: status.message().to_owned(),
        details: Bytes::copy_from_slice(status.details()),
    }
}
