//! `Cluster.Revoke` and `Cluster.RaiseFloor`.

use std::time::{Duration, Instant};

use fencepost_core::limits::FLOOR_MAX;
use fencepost_issuer::{Command, Outcome, RaiseFloorOutcome, RevokeOutcome};
use fencepost_proto::{
    failure::{Failure, Reason},
    v1::{self, ResponseHeader, revoke_response::Outcome as Revoked},
};

use crate::{
    api::{
        Api,
        call_limit::Priority,
        issuer::ended_message,
        method::{CallError, Method},
        propose::outcome_mismatch,
        validate,
    },
    clock,
    raft::Role,
};

#[derive(Debug)]
pub(in crate::api) struct Revoke;

impl Method for Revoke {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::RevokeRequest;
    type Response = v1::RevokeResponse;
    type Validated = fencepost_issuer::Revoke;

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        validate::revoke(request)
    }

    async fn execute(
        api: &Api,
        validated: &Self::Validated,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        let command = Command::Revoke(fencepost_issuer::Revoke {
            stamped_at_ms: clock::wall_ms(),
            ..validated.clone()
        });
        let committed = api.proposer.propose(&command, deadline).await?;
        let Outcome::Revoke(outcome) = committed.outcome else {
            return Err(outcome_mismatch(&committed.outcome));
        };
        let outcome = match outcome {
            RevokeOutcome::Revoked => Revoked::Revoked(v1::Revoked {}),
            RevokeOutcome::Ended { how } => Revoked::Ended(ended_message(validated.token, how)),
            RevokeOutcome::Unknown => Revoked::Unknown(v1::Unknown {}),
            RevokeOutcome::OtherResource => {
                let message = format!(
                    "token {} belongs to a grant of another resource: nothing was revoked",
                    validated.token
                );
                return Err(Failure::new(Reason::Refused, message).into());
            }
        };
        Ok(v1::RevokeResponse {
            header: Some(api.header(committed.at.index)),
            outcome: Some(outcome),
        })
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

#[derive(Debug)]
pub(in crate::api) struct RaiseFloor;

impl Method for RaiseFloor {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::RaiseFloorRequest;
    type Response = v1::RaiseFloorResponse;
    type Validated = u64;

    fn validate(request: &Self::Request) -> Result<u64, Failure> {
        Ok(request.above)
    }

    async fn execute(
        api: &Api,
        above: &u64,
        deadline: Instant,
    ) -> Result<Self::Response, CallError> {
        let (now, limit) = (clock::wall_us(), floor_limit());
        if *above > limit {
            if api.raft.leadership().borrow().role != Role::Leader {
                return Err(CallError::NotLeader(None));
            }
            return Err(beyond_clock(limit).into());
        }
        let command = Command::RaiseFloor(fencepost_issuer::RaiseFloor {
            above: *above,
            // The state machine refuses numbers above this one.
            stamped_at_us: now.max(*above),
        });
        let committed = api.proposer.propose(&command, deadline).await?;
        match committed.outcome {
            Outcome::RaiseFloor(RaiseFloorOutcome::Raised { floor }) => {
                Ok(v1::RaiseFloorResponse {
                    header: Some(api.header(committed.at.index)),
                    floor,
                })
            }
            Outcome::RaiseFloor(RaiseFloorOutcome::BeyondClock { limit }) => {
                Err(beyond_clock(limit).into())
            }
            other => Err(outcome_mismatch(&other)),
        }
    }

    fn header(response: &mut Self::Response) -> &mut Option<ResponseHeader> {
        &mut response.header
    }
}

/// How far ahead of the clock an operator may raise the floor. Tokens of other systems may be times, and those of an
/// earlier cluster may come from a clock that was ahead.
const FLOOR_AHEAD_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// Returns the highest number above which an operator can raise the floor now.
pub(in crate::api) fn floor_limit() -> u64 {
    let ahead = u64::try_from(FLOOR_AHEAD_MAX.as_micros()).unwrap_or(u64::MAX);
    clock::wall_us().saturating_add(ahead).min(FLOOR_MAX)
}

fn beyond_clock(limit: u64) -> Failure {
    let limit = format!("at most {limit}, one day ahead of the leader's clock in microseconds");
    Failure::invalid("above", limit)
}
