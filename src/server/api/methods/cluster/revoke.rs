//! `Cluster.Revoke`, which ends a grant at once, and `Cluster.BeginRevocation`, which lets its holder stop first.

use fencepost_core::{grant::EndedHow, resource::CallerName, token::TokenValue};
use fencepost_issuer::{Command, Level, Outcome, Replica, RevokeOutcome};
use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{self, begin_revocation_response::Outcome as Begun, revoke_response::Outcome as Revoked},
};

use crate::{
    api::{
        base::{CallError, Priority, validate},
        methods::{
            Backend, Execution, Method,
            issuer::{ended_message, grant_message},
            propose::outcome_mismatch,
        },
    },
    clock,
    raft::AppliedCommand,
};

#[derive(Debug)]
pub(in crate::api) struct Revoke;

impl Method for Revoke {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::RevokeRequest;
    type Response = v1::RevokeResponse;
    type Validated = fencepost_issuer::Revoke;

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate::revoke(&request.resource, request.token, &request.reason)
    }

    async fn execute(
        backend: &Backend,
        validated: &Self::Validated,
        Execution { caller, deadline }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let token = validated.token;
        let how_ended = |replica: &Replica| replica.machine().how_ended(token);
        let already = backend.node.read_applied(how_ended).flatten() == Some(EndedHow::Revoked);
        let command = Command::Revoke(backend.signed(validated, caller));
        let committed = backend.proposer.propose(&command, deadline).await?;
        let outcome = match committed.outcome {
            Outcome::Revoke(RevokeOutcome::Revoked) => Revoked::Revoked(v1::Revoked { already }),
            Outcome::Revoke(RevokeOutcome::Ended { how }) => {
                Revoked::Ended(ended_message(token, how))
            }
            Outcome::Revoke(RevokeOutcome::Unknown) => Revoked::Unknown(v1::Unknown {}),
            _ => return Err(refusal(token, &committed)),
        };
        Ok(v1::RevokeResponse {
            header: Some(backend.node.header(committed.at.index)),
            outcome: Some(outcome),
        })
    }
}

#[derive(Debug)]
pub(in crate::api) struct BeginRevocation;

impl Method for BeginRevocation {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::BeginRevocationRequest;
    type Response = v1::BeginRevocationResponse;
    type Validated = fencepost_issuer::Revoke;

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate::revoke(&request.resource, request.token, &request.reason)
    }

    async fn execute(
        backend: &Backend,
        validated: &Self::Validated,
        Execution { caller, deadline }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        // The proposer refuses the command unless the cluster is finalized. But a new leader, or a deposed one, may lack the
        // entry that says so.
        if !backend.has_grant_stages() {
            backend.node.read_barrier(deadline).await?;
        }
        let token = validated.token;
        let how_lost = |replica: &Replica| replica.machine().how_lost(token);
        let already = backend.node.read_applied(how_lost).flatten() == Some(EndedHow::Revoked);
        let command = Command::BeginRevocation(backend.signed(validated, caller));
        let committed = backend.proposer.propose(&command, deadline).await?;
        let outcome = match committed.outcome {
            Outcome::Revoke(RevokeOutcome::Pending) => backend.pending(token, already),
            Outcome::Revoke(RevokeOutcome::Revoked) => Begun::Revoked(v1::Revoked { already }),
            Outcome::Revoke(RevokeOutcome::Ended { how }) => {
                Begun::Ended(ended_message(token, how))
            }
            Outcome::Revoke(RevokeOutcome::Unknown) => Begun::Unknown(v1::Unknown {}),
            _ => return Err(refusal(token, &committed)),
        };
        Ok(v1::BeginRevocationResponse {
            header: Some(backend.node.header(committed.at.index)),
            outcome: Some(outcome),
        })
    }
}

impl Backend {
    /// Adds the time, and the operator if the log can store one.
    fn signed(&self, revoke: &fencepost_issuer::Revoke, caller: &str) -> fencepost_issuer::Revoke {
        let mut signed = revoke.clone();
        signed.stamped_at_ms = clock::wall_ms();
        if self.has_grant_stages() {
            // The name is empty without access control.
            signed.revocation.operator = CallerName::new(caller).ok();
        }
        signed
    }

    /// Whether this node knows that the log may have the commands for the stages of grants.
    pub(in crate::api::methods) fn has_grant_stages(&self) -> bool {
        self.node.raft().state().level() >= Level::GRANT_STAGES
    }

    /// The response to a revocation that was pending when it was applied. The grant may have ended since then.
    fn pending(&self, token: TokenValue, already: bool) -> Begun {
        let live = |replica: &Replica| {
            replica
                .live_grant_by_token(token, clock::now())
                .map(grant_message)
        };
        match self.node.read_applied(live).flatten() {
            Some(grant) => Begun::Pending(v1::RevocationPending {
                holder: grant.holder,
                remaining_ms: grant.remaining_ms,
                already,
            }),
            None => Begun::Revoked(v1::Revoked { already }),
        }
    }
}

/// The error for an outcome that has no response.
fn refusal(token: TokenValue, committed: &AppliedCommand) -> CallError {
    if committed.outcome != Outcome::Revoke(RevokeOutcome::OtherResource) {
        return outcome_mismatch(&committed.outcome);
    }
    let message =
        format!("token {token} belongs to a grant of another resource: nothing was revoked");
    Failure::new(Reason::Refused, message).into()
}
