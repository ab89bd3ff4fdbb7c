//! `Issuer.Release`: ends only the grant that the caller names.

use std::{pin::pin, time::Instant};

use fencepost_core::grant::EndedHow;
use fencepost_issuer::{Command, Outcome, ReleaseOutcome};
use fencepost_proto::{
    failure::Failure,
    v1::{self, release_response::Outcome as Wire},
};

use crate::{
    api::{
        base::{
            CallError, Priority,
            validate::{self, GrantKey},
        },
        methods::{Backend, Execution, Method, propose::outcome_mismatch},
    },
    clock,
};

use super::{ended_message, grant_state::GrantState};

#[derive(Debug)]
pub(in crate::api) struct Release;

impl Method for Release {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::ReleaseRequest;
    type Response = v1::ReleaseResponse;
    type Validated = GrantKey;

    fn validate(request: &Self::Request) -> Result<GrantKey, Failure> {
        validate::release(request)
    }

    async fn execute(
        backend: &Backend,
        key: &GrantKey,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let (outcome, header) = match backend.check_grant(key, deadline).await? {
            GrantState::Live => {
                let (outcome, applied) = backend.release(key, deadline).await?;
                (outcome, backend.node.header(applied))
            }
            other => (outcome_without_entry(other), backend.node.current_header()),
        };
        let counters = &backend.counters.releases;
        let outcome = match outcome {
            ReleaseOutcome::Released => {
                counters.succeeded.inc();
                Wire::Released(v1::Released {})
            }
            ReleaseOutcome::Ended { how } => {
                counters.ended.inc();
                Wire::Ended(ended_message(key.token, how))
            }
            ReleaseOutcome::Unknown => {
                counters.unknown.inc();
                Wire::Unknown(v1::Unknown {})
            }
        };
        Ok(v1::ReleaseResponse {
            header: Some(header),
            outcome: Some(outcome),
        })
    }
}

/// The outcome for a grant that is not live.
fn outcome_without_entry(state: GrantState) -> ReleaseOutcome {
    match state {
        GrantState::Ended(EndedHow::Released) => ReleaseOutcome::Released,
        GrantState::Ended(how) => ReleaseOutcome::Ended { how },
        _ => ReleaseOutcome::Unknown,
    }
}

impl Backend {
    /// Returns the outcome and its log index.
    async fn release(
        &self,
        key: &GrantKey,
        deadline: Instant,
    ) -> Result<(ReleaseOutcome, u64), CallError> {
        let command = Command::Release(fencepost_issuer::Release {
            token: key.token,
            stamped_at_ms: clock::wall_ms(),
        });
        let mut proposal = pin!(self.proposer.propose(&command, deadline));
        let committed = tokio::select! {
            biased;
            committed = &mut proposal => committed,
            _answered_until_commit = self.grant_early(key) => proposal.await,
        }?;
        match committed.outcome {
            Outcome::Release(outcome) => Ok((outcome, committed.at.index)),
            other => Err(outcome_mismatch(&other)),
        }
    }
}
