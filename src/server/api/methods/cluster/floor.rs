//! `Cluster.RaiseFloor`.

use std::time::Duration;

use fencepost_core::limits::FLOOR_MAX;
use fencepost_issuer::{Command, Outcome, RaiseFloorOutcome};
use fencepost_proto::{failure::Failure, v1};

use crate::{
    api::{
        base::{CallError, Priority},
        methods::{Backend, Execution, Method, propose::outcome_mismatch},
    },
    clock,
    raft::Role,
};

#[derive(Debug)]
pub(in crate::api) struct RaiseFloor;

impl Method for RaiseFloor {
    const PRIORITY: Priority = Priority::High;
    type Request = v1::RaiseFloorRequest;
    type Response = v1::RaiseFloorResponse;
    type Validated = v1::RaiseFloorRequest;

    fn validate(request: &Self::Request) -> Result<Self::Validated, Failure> {
        Ok(*request)
    }

    async fn execute(
        backend: &Backend,
        request: &Self::Validated,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let now = clock::wall_us();
        if let Err(refusal) = FloorLimits::at(now).check(request) {
            if backend.node.raft().leadership().borrow().role != Role::Leader {
                return Err(CallError::NotLeader(None));
            }
            return Err(refusal.into());
        }
        let command = Command::RaiseFloor(fencepost_issuer::RaiseFloor {
            above: request.above,
            // The state machine refuses numbers above this one.
            stamped_at_us: now.max(request.above),
        });
        let committed = backend.proposer.propose(&command, deadline).await?;
        match committed.outcome {
            Outcome::RaiseFloor(RaiseFloorOutcome::Raised { floor }) => {
                Ok(v1::RaiseFloorResponse {
                    header: Some(backend.node.header(committed.at.index)),
                    floor,
                })
            }
            Outcome::RaiseFloor(RaiseFloorOutcome::BeyondClock { limit }) => {
                Err(Failure::invalid("above", format!("at most {limit}")).into())
            }
            other => Err(outcome_mismatch(&other)),
        }
    }
}

/// How far ahead of the clock an operator may raise the floor. Tokens of other systems may be times, and those of an
/// earlier cluster may come from a clock that was ahead.
const FLOOR_AHEAD_MAX: Duration = Duration::from_hours(24);

/// The same with `beyond_clock`. It still refuses a token with a digit too many, and keeps tokens below 2^53.
/// It must reach the latest clock that a leader follows, `CLOCK_MAX_US` in `raft::proposals::token_floor`.
const FLOOR_BEYOND_CLOCK_MAX: Duration = Duration::from_hours(36_525 * 24);

/// The highest numbers above which an operator can raise the floor.
#[derive(Debug, Clone, Copy)]
pub(in crate::api) struct FloorLimits {
    pub(in crate::api) usual: u64,
    pub(in crate::api) beyond_clock: u64,
}

impl FloorLimits {
    pub(in crate::api) fn at(now_us: u64) -> Self {
        let limit = |ahead: Duration| {
            let ahead = u64::try_from(ahead.as_micros()).unwrap_or(u64::MAX);
            now_us.saturating_add(ahead).min(FLOOR_MAX)
        };
        Self {
            usual: limit(FLOOR_AHEAD_MAX),
            beyond_clock: limit(FLOOR_BEYOND_CLOCK_MAX),
        }
    }

    fn check(self, request: &v1::RaiseFloorRequest) -> Result<(), Failure> {
        let (limit, ahead, remedy) = match request.beyond_clock {
            true => (self.beyond_clock, "100 years", ""),
            false if request.above > self.beyond_clock => (self.usual, "one day", ""),
            false => (
                self.usual,
                "one day",
                ". If the clocks of an earlier cluster were further ahead, add --beyond-clock",
            ),
        };
        if request.above <= limit {
            return Ok(());
        }
        let limit =
            format!("at most {limit}, {ahead} ahead of the leader's clock in microseconds{remedy}");
        Err(Failure::invalid("above", limit))
    }
}
