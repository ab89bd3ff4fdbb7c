//! Membership changes. Raft rejects those that would lose the quorum.

use std::time::Instant;

use fencepost_proto::{failure::Failure, v1};

use crate::api::{
    base::{CallError, Priority, no_leader, validate},
    methods::{Backend, Execution, Method, propose::change_error},
};
use crate::raft::{FormOutcome, Replacement};

use super::status::member;

/// The longest DNS name, plus `:` and a port.
const ADDRESS_CHARS_MAX: usize = 253 + 6;

fn validate_node(node_id: u64, address: &str) -> Result<(u64, String), Failure> {
    let id = validate::node_id(node_id)?;
    let has_port = matches!(fencepost_dial::split_address(address), Ok((_, Some(1..))));
    if !has_port || address.len() > ADDRESS_CHARS_MAX {
        let limit = format!("host:port, at most {ADDRESS_CHARS_MAX} characters");
        return Err(Failure::invalid("peer_address", limit));
    }
    Ok((id, address.to_owned()))
}

#[derive(Debug)]
pub(in crate::api) struct FormCluster;

impl Method for FormCluster {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::FormClusterRequest;
    type Response = v1::FormClusterResponse;
    type Validated = ();

    fn validate(_request: &Self::Request) -> Result<(), Failure> {
        Ok(())
    }

    /// There is no leader yet, so each node executes the call itself.
    async fn answer_locally(
        backend: &Backend,
        (): &(),
        deadline: Instant,
    ) -> Result<Option<Self::Response>, Failure> {
        let caller = "";
        let formed = Self::execute(backend, &(), Execution { caller, deadline }).await;
        formed.map(Some).map_err(CallError::into_failure)
    }

    async fn execute(
        backend: &Backend,
        (): &(),
        _execution: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let outcome = backend.node.raft().form_cluster().await;
        match outcome.map_err(change_error)? {
            FormOutcome::Formed => Ok(v1::FormClusterResponse {
                header: Some(backend.node.current_header()),
            }),
            FormOutcome::WaitingFor(what) => {
                let why = format!("this node cannot form the cluster yet; it waits for {what}");
                Err(CallError::Failed(no_leader(None, Some(why))))
            }
        }
    }
}

#[derive(Debug)]
pub(in crate::api) struct AddNode;

impl Method for AddNode {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::AddNodeRequest;
    type Response = v1::AddNodeResponse;
    type Validated = (u64, String);

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate_node(request.node_id, &request.peer_address)
    }

    async fn execute(
        backend: &Backend,
        (id, address): &Self::Validated,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let added = backend.node.raft().add_node(*id, address, deadline).await;
        let record = added.map_err(change_error)?;
        Ok(v1::AddNodeResponse {
            header: Some(backend.node.current_header()),
            member: Some(v1::Member {
                node_id: *id,
                ..member(&record)
            }),
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct Promote;

impl Method for Promote {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::PromoteRequest;
    type Response = v1::PromoteResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        validate::node_id(request.node_id)
    }

    async fn execute(
        backend: &Backend,
        id: &u64,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        backend
            .node
            .raft()
            .promote(*id, deadline)
            .await
            .map_err(change_error)?;
        Ok(v1::PromoteResponse {
            header: Some(backend.node.current_header()),
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct RemoveNode;

impl Method for RemoveNode {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::RemoveNodeRequest;
    type Response = v1::RemoveNodeResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        validate::node_id(request.node_id)
    }

    async fn execute(
        backend: &Backend,
        id: &u64,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let removed = backend.node.raft().remove_node(*id, deadline).await;
        removed.map_err(change_error)?;
        Ok(v1::RemoveNodeResponse {
            header: Some(backend.node.current_header()),
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct UpdateNode;

#[derive(Debug)]
pub(in crate::api) struct ValidatedMove {
    id: u64,
    address: String,
    /// An operator says that the member's old process is gone.
    is_confirmation: bool,
}

impl Method for UpdateNode {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::UpdateNodeRequest;
    type Response = v1::UpdateNodeResponse;
    type Validated = ValidatedMove;

    fn validate(request: &Self::Request) -> Result<ValidatedMove, Failure> {
        let (id, address) = validate_node(request.node_id, &request.peer_address)?;
        Ok(ValidatedMove {
            id,
            address,
            is_confirmation: request.old_process_gone,
        })
    }

    /// Each node takes a confirmation itself, because the cluster may have no quorum without the member.
    async fn answer_locally(
        backend: &Backend,
        moved: &ValidatedMove,
        deadline: Instant,
    ) -> Result<Option<Self::Response>, Failure> {
        if !moved.is_confirmation {
            return Ok(None);
        }
        let raft = backend.node.raft();
        let confirmed = raft.confirm_move(moved.id, &moved.address, deadline).await;
        confirmed.map_err(|error| change_error(error).into_failure())?;
        Ok(Some(v1::UpdateNodeResponse {
            header: Some(backend.node.current_header()),
        }))
    }

    async fn execute(
        backend: &Backend,
        moved: &ValidatedMove,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let raft = backend.node.raft();
        let updated = raft.update_node(moved.id, &moved.address, deadline).await;
        updated.map_err(change_error)?;
        Ok(v1::UpdateNodeResponse {
            header: Some(backend.node.current_header()),
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct ReplaceNode;

impl Method for ReplaceNode {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::ReplaceNodeRequest;
    type Response = v1::ReplaceNodeResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        validate::node_id(request.node_id)
    }

    async fn execute(
        backend: &Backend,
        id: &u64,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        use v1::replace_node_response::Outcome;
        let replacement = backend.node.raft().replace_node(*id, deadline).await;
        let outcome = match replacement.map_err(change_error)? {
            Replacement::Started(id) => Outcome::NewNodeId(id),
            Replacement::WaitingFor(what) => Outcome::WaitingFor(what),
        };
        Ok(v1::ReplaceNodeResponse {
            header: Some(backend.node.current_header()),
            outcome: Some(outcome),
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct TransferLeader;

impl Method for TransferLeader {
    const CHANGES_CLUSTER: bool = true;
    const PRIORITY: Priority = Priority::High;
    type Request = v1::TransferLeaderRequest;
    type Response = v1::TransferLeaderResponse;
    /// `None` lets the leader choose.
    type Validated = Option<u64>;

    fn validate(request: &Self::Request) -> Result<Option<u64>, Failure> {
        Ok(Some(request.node_id).filter(|id| *id > 0))
    }

    async fn execute(
        backend: &Backend,
        to: &Option<u64>,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let moved = backend.node.raft().transfer_leader(*to, deadline).await;
        let leader = moved.map_err(change_error)?;
        tracing::info!(node_id = leader.node_id, "transferred leadership");
        let term = backend.node.leadership().borrow().term;
        Ok(v1::TransferLeaderResponse {
            header: Some(backend.node.current_header()),
            leader: Some(v1::Leader {
                node_id: leader.node_id,
                address: leader.client_address,
                term,
            }),
        })
    }
}
