//! FAILURE: each failure has the status code and the effect that the protocol lists for its reason. A failure that
//! says not to retry has a cause in the log. No call waits on after its node has applied the end of the wait.

use std::time::Duration;

use fencepost_proto::v1::WatchEventKind;
use tonic::Code;

use super::{CallHistory, Verdict, key, require, state::RequestStatus};
use crate::{
    checks::CheckResult,
    history::{
        Timestamp,
        calls::{Call, CallFailure, Request},
    },
};

/// In the message of a call whose request was queued, and whose node saw no outcome until the deadline.
pub(super) const DEADLINE_IN_QUEUE: &str = "deadline passed while it waited in the queue";

/// Whether the node has ended this waiting call to find out if its caller is frozen.
pub(super) fn is_recalled(call: &Call) -> bool {
    call.failure().is_some_and(is_recall)
}

fn is_recall(failure: &CallFailure) -> bool {
    failure.message.contains("show that it is not frozen")
}

/// A node answers up to 50 ms before the deadline, on a clock with another rate.
const DEADLINE_RESERVE: Duration = Duration::from_millis(100);

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    history.check_calls(|call| {
        if stays_open(history, call) {
            return Some(Err(
                "the call stays open after its node applied the end of the wait".into(),
            ));
        }
        let failure = call.failure().filter(|it| !it.reason.is_empty())?;
        Some(check_status(failure).and_then(|()| check_cause(history, call, failure)))
    })
}

fn check_status(failure: &CallFailure) -> Verdict {
    let has_no_effect = match (failure.reason.as_str(), failure.code) {
        // An `asked_at` that is invalid says nothing about other copies.
        ("INVALID_FIELD", Code::InvalidArgument) => failure.has_no_effect,
        ("REQUEST_ID_REUSED", Code::InvalidArgument)
        | ("REFUSED", Code::FailedPrecondition)
        | ("OVERLOADED", Code::ResourceExhausted)
        | ("NO_LEADER" | "NOT_LEADER" | "STOPPING", Code::Unavailable)
        | ("HISTORY_LOST", Code::OutOfRange) => true,
        ("UNKNOWN_OUTCOME", Code::Unavailable | Code::DeadlineExceeded)
        | ("TOO_OLD", Code::Aborted) => false,
        _ => return Err("no call of a run can fail like this".into()),
    };
    require(
        failure.asks_to_retry_at_once == is_recall(failure),
        "a recall, and no other failure, has a retry_after_ms of 0",
    )?;
    require(
        failure.has_no_effect == has_no_effect,
        "the effect does not fit the reason",
    )
}

fn check_cause(history: &CallHistory<'_>, call: &Call, failure: &CallFailure) -> Verdict {
    let during = history.applied_by(call.sent_at) + 1..=history.applied_at_most(call.closed_at);
    let has_entry = |result: &str, request: &str| {
        during.clone().any(|index| {
            let command = &history.line(index).unwrap().command;
            history.step(index).result == result && command.request_id == request
        })
    };
    let has_cause = match (failure.reason.as_str(), &call.request) {
        ("REQUEST_ID_REUSED", Request::Acquire(sent)) => has_entry("parameters_differ", &key(sent)),
        ("TOO_OLD" | "INVALID_FIELD", Request::Acquire(sent)) => has_entry("too_old", &key(sent)),
        ("REFUSED", Request::Revoke(_)) => has_entry("other_resource", ""),
        ("REFUSED", Request::BeginRevocation(_)) => {
            has_entry("other_resource", "")
                || history.state(history.applied_by(call.sent_at)).level == 0
        }
        // The limit depends on the wall clock of the leader.
        ("INVALID_FIELD", Request::RaiseFloor(_)) => true,
        ("HISTORY_LOST", Request::Watch(sent)) => sent.after.as_ref().is_some_and(|after| {
            after.cluster_id != history.cluster_id
                || after.index >= *during.start()
                || history.has_skipped(Some(call.node), after.index, call.closed_at)
        }),
        (_, Request::Acquire(sent)) if failure.message.contains(DEADLINE_IN_QUEUE) => {
            return require(
                call.deadline.is_none_or(|deadline| {
                    outcome_applied_at(history, call, &key(sent))
                        .is_none_or(|at| at + DEADLINE_RESERVE >= deadline)
                }),
                "the node had applied the end of the wait",
            );
        }
        // The node may lag, so the expiry may be older than the call.
        (_, Request::Acquire(sent)) if is_recalled(call) => {
            let mut events = (1..=*during.end()).flat_map(|index| &history.step(index).events);
            sent.asked_at.is_some()
                && events
                    .any(|it| it.kind() == WatchEventKind::Expired && it.resource == sent.resource)
        }
        ("OVERLOADED" | "NO_LEADER" | "NOT_LEADER" | "STOPPING" | "UNKNOWN_OUTCOME", _) => true,
        _ => false,
    };
    require(has_cause, "the log has no cause for this failure")
}

/// Judges only the calls from before the first fault. Later ones may still wait for the leader's response.
fn stays_open(history: &CallHistory<'_>, call: &Call) -> bool {
    let (circumstances, Request::Acquire(sent)) = (&history.circumstances, &call.request) else {
        return false;
    };
    circumstances.healthy.contains(&call.sent_at)
        && call.sent_at + circumstances.call_time < circumstances.healthy.end
        && outcome_applied_at(history, call, &key(sent)).is_some_and(|at| {
            let limit = at.max(call.sent_at) + circumstances.call_time;
            limit < call.closed_at && !circumstances.is_impaired(call.node, call.sent_at..limit)
        })
}

/// When the node of this call applied the entry that ended the request, or a snapshot with it.
fn outcome_applied_at(history: &CallHistory<'_>, call: &Call, request: &str) -> Option<Timestamp> {
    let (ended, status) = history.model.status(request, u64::MAX)?;
    let audits = history.audits.iter();
    let mut lines = audits
        .filter(|audit| audit.node == call.node)
        .flat_map(|audit| &audit.lines);
    let line = lines.find(|line| line.index >= ended)?;
    (status != RequestStatus::Waiting).then_some(line.seen_at)
}
