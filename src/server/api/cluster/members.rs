//! Membership changes. Raft rejects those that would lose the quorum.

use std::time::{Duration, Instant};

use fencepost_proto::{
    failure::Failure,
    v1::{self, ResponseHeader},
};
use tonic::{Request, Response, Status};

use crate::api::{
    Api,
    call_limit::Priority,
    deadline,
    method::{CallError, Declared as _, Method},
    propose::change_error,
    validate,
};
use crate::{access::CallOrigin, clock, raft::Replacement};

use super::status::member;

/// The longest DNS name, plus `:` and a port.
const ADDRESS_CHARS_MAX: usize = 253 + 6;

/// A membership change may wait for nodes that are slow or far behind.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);

fn validate_node(node_id: u64, address: &str) -> Result<(u64, String), Failure> {
    let id = validate::node_id(node_id)?;
    let port = address
        .rsplit_once(':')
        .map(|(_, port)| port.parse::<u16>());
    let plain = address.chars().all(|c| c.is_ascii_graphic() && c != '/');
    if !matches!(port, Some(Ok(1..))) || !plain || address.len() > ADDRESS_CHARS_MAX {
        let limit = format!("host:port, at most {ADDRESS_CHARS_MAX} characters");
        return Err(Failure::invalid("peer_address", limit));
    }
    Ok((id, address.to_owned()))
}

#[derive(Debug)]
pub(in crate::api) struct AddNode;

impl Method for AddNode {
    const FORWARD_TIMEOUT: Duration = CHANGE_TIMEOUT;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::AddNodeRequest;
    type Response = v1::AddNodeResponse;
    type Validated = (u64, String);

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate_node(request.node_id, &request.peer_address)
    }

    async fn execute(
        api: &Api,
        (id, address): &Self::Validated,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        let added = api.raft.add_node(*id, address, deadline).await;
        let record = added.map_err(change_error)?;
        Ok(v1::AddNodeResponse {
            header: Some(api.current_header()),
            member: Some(v1::Member {
                node_id: *id,
                ..member(&record)
            }),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

#[derive(Debug)]
pub(in crate::api) struct Promote;

impl Method for Promote {
    const FORWARD_TIMEOUT: Duration = CHANGE_TIMEOUT;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::PromoteRequest;
    type Response = v1::PromoteResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        validate::node_id(request.node_id)
    }

    async fn execute(api: &Api, id: &u64, deadline: Instant) -> Result<Self::Response, CallError> {
        api.raft
            .promote(*id, deadline)
            .await
            .map_err(change_error)?;
        Ok(v1::PromoteResponse {
            header: Some(api.current_header()),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

#[derive(Debug)]
pub(in crate::api) struct RemoveNode;

impl Method for RemoveNode {
    const FORWARD_TIMEOUT: Duration = CHANGE_TIMEOUT;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::RemoveNodeRequest;
    type Response = v1::RemoveNodeResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        validate::node_id(request.node_id)
    }

    async fn execute(api: &Api, id: &u64, deadline: Instant) -> Result<Self::Response, CallError> {
        let removed = api.raft.remove_node(*id, deadline).await;
        removed.map_err(change_error)?;
        Ok(v1::RemoveNodeResponse {
            header: Some(api.current_header()),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

#[derive(Debug)]
pub(in crate::api) struct UpdateNode;

impl Method for UpdateNode {
    const FORWARD_TIMEOUT: Duration = CHANGE_TIMEOUT;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::UpdateNodeRequest;
    type Response = v1::UpdateNodeResponse;
    type Validated = (u64, String);

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate_node(request.node_id, &request.peer_address)
    }

    async fn execute(
        api: &Api,
        (id, address): &Self::Validated,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        let updated = api.raft.update_node(*id, address, deadline).await;
        updated.map_err(change_error)?;
        Ok(v1::UpdateNodeResponse {
            header: Some(api.current_header()),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

impl Api {
    /// `UpdateNode` with `old_process_gone`, which this node executes itself.
    pub(in crate::api) async fn confirm_move(
        &self,
        request: Request<v1::UpdateNodeRequest>,
    ) -> Result<Response<v1::UpdateNodeResponse>, Status> {
        let (began, origin) = (clock::now(), CallOrigin::of(&request));
        let timeout = deadline::grpc_timeout(request.metadata());
        let deadline = deadline::for_call(timeout, Duration::ZERO, began);
        let mut request = request.into_inner();
        let confirm = async {
            let _permit = self.call_limit.start(UpdateNode::PRIORITY)?;
            self.authorize(&origin, UpdateNode::NAME, &mut request)?;
            let (id, address) = UpdateNode::validate(&request)?;
            let confirmed = self.raft.confirm_move(id, &address, deadline).await;
            confirmed.map_err(change_error)
        };
        let confirmed = confirm.await;
        self.record_call(
            UpdateNode::NAME,
            clock::now().saturating_duration_since(began),
        );
        match confirmed {
            Ok(()) => Ok(Response::new(v1::UpdateNodeResponse {
                header: Some(self.current_header()),
            })),
            Err(CallError::Failed(failure)) => Err(self.failure_status(failure)),
            Err(CallError::NotLeader(_)) => unreachable!("a confirmation needs no leader"),
        }
    }
}

#[derive(Debug)]
pub(in crate::api) struct ReplaceNode;

impl Method for ReplaceNode {
    const FORWARD_TIMEOUT: Duration = CHANGE_TIMEOUT;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::ReplaceNodeRequest;
    type Response = v1::ReplaceNodeResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        validate::node_id(request.node_id)
    }

    async fn execute(api: &Api, id: &u64, deadline: Instant) -> Result<Self::Response, CallError> {
        use v1::replace_node_response::Outcome;
        let replacement = api.raft.replace_node(*id, deadline).await;
        let outcome = match replacement.map_err(change_error)? {
            Replacement::Started(id) => Outcome::NewNodeId(id),
            Replacement::WaitingFor(what) => Outcome::WaitingFor(what),
        };
        Ok(v1::ReplaceNodeResponse {
            header: Some(api.current_header()),
            outcome: Some(outcome),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

#[derive(Debug)]
pub(in crate::api) struct TransferLeader;

impl Method for TransferLeader {
    const FORWARD_TIMEOUT: Duration = CHANGE_TIMEOUT;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::TransferLeaderRequest;
    type Response = v1::TransferLeaderResponse;
    /// `None` selects the node with the most complete log.
    type Validated = Option<u64>;

    fn validate(request: &Self::Request) -> Result<Option<u64>, Failure> {
        Ok(Some(request.node_id).filter(|id| *id > 0))
    }

    async fn execute(
        api: &Api,
        to: &Option<u64>,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        let moved = api.raft.transfer_leader(*to, deadline).await;
        let leader = moved.map_err(change_error)?;
        tracing::info!(node_id = leader.node_id, "transferred leadership");
        let term = api.leadership.borrow().term;
        Ok(v1::TransferLeaderResponse {
            header: Some(api.current_header()),
            leader: Some(v1::Leader {
                node_id: leader.node_id,
                address: leader.client_address,
                term,
            }),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}
