//! Why a call has no response, and the failures that several groups report.

use std::time::Duration;

use fencepost_proto::failure::{Failure, Reason};
use tonic::Status;

use crate::{raft::LeaderHint, telemetry::Metrics};

/// How often a call without a leader looks for one.
pub(in crate::api) const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Why one attempt to execute a call has failed.
#[derive(Clone, Debug)]
pub(in crate::api) enum CallError {
    /// This node is not the leader, and nothing was done.
    NotLeader(Option<LeaderHint>),
    Failed(Failure),
}

impl From<Failure> for CallError {
    fn from(failure: Failure) -> Self {
        CallError::Failed(failure)
    }
}

impl CallError {
    /// For a step that cannot look for another leader.
    pub(in crate::api) fn into_failure(self) -> Failure {
        match self {
            CallError::NotLeader(hint) => no_leader(hint, None),
            CallError::Failed(failure) => failure,
        }
    }
}

/// Counts a failure and converts it to a status.
pub(in crate::api) fn failure_status(metrics: &Metrics, failure: Failure) -> Status {
    metrics.failures(failure.reason.name()).inc();
    failure.into_status()
}

pub(in crate::api) fn node_stopping() -> Failure {
    Failure::new(
        Reason::Stopping,
        "this node is stopping and did not execute the call: use another node",
    )
}

/// A node cannot tell a caller that has gone from one that has closed only its sending side.
pub(in crate::api) fn caller_left() -> Failure {
    Failure::new(
        Reason::UnknownOutcome,
        "the caller has closed its side of the connection, which ends a wait in the queue: keep the connection open until \
         the response arrives",
    )
}

/// `why` replaces the general explanation.
pub(in crate::api) fn no_leader(hint: Option<LeaderHint>, why: Option<String>) -> Failure {
    let default = "no leader could be reached in time: an election is in progress, or a majority \
                   of the nodes is unreachable; retry, or use another node";
    let message = why.unwrap_or_else(|| default.to_owned());
    let leader = hint
        .map(|hint| hint.client_address)
        .filter(|address| !address.is_empty());
    Failure::new(Reason::NoLeader, message)
        .leader(leader)
        .retry_after(LEADER_CHECK_INTERVAL)
}
