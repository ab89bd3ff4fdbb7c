//! HEALTHY: before the first fault, the leader stays the same, and each call gets its answer in time. A waiting call stays
//! open until its wait ends or it is recalled. A watch delivers its events in time, and reports progress.

use std::time::Duration;

use fencepost_proto::v1::{WatchRequest, WatchResponse};
use tonic::Code;

use super::{CallHistory, Verdict, failure::is_recalled, key, require, response::watched_events};
use crate::{
    checks::CheckResult,
    history::calls::{Call, Request, Response},
};

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let healthy = &history.circumstances.healthy;
    let term_at = |time| history.line(history.applied_by(time)).map(|line| line.term);
    if term_at(healthy.start) != term_at(healthy.end) {
        return CheckResult::Invalid(vec![format!("the leader changed within {healthy:?}")]);
    }
    history.check_calls(|call| {
        healthy
            .contains(&call.sent_at)
            .then(|| check_call(history, call))
    })
}

fn check_call(history: &CallHistory<'_>, call: &Call) -> Verdict {
    let circumstances = &history.circumstances;
    let end = call.closed_at.min(circumstances.healthy.end);
    if let Some(failure) = call.failure().filter(|_| call.closed_at == end) {
        let is_available = !matches!(
            failure.code,
            Code::Unavailable | Code::Unknown | Code::Internal
        );
        let answer_by = call.sent_at + circumstances.call_time;
        let had_no_time = call.deadline.is_some_and(|deadline| deadline < answer_by)
            && failure.message.contains("the deadline passed");
        require(
            is_available || had_no_time || is_recalled(call),
            "the call has failed",
        )?;
    }
    let overdue_at = end.saturating_sub(circumstances.call_time);
    if overdue_at <= call.sent_at {
        return Ok(());
    }
    let applied = history.applied_by(overdue_at);
    match (&call.request, call.response()) {
        (Request::Watch(sent), Some(Response::Watch(messages))) => {
            check_watch(history, sent, messages, applied, overdue_at - call.sent_at)
        }
        (Request::Acquire(sent), _) => {
            let (request, mut since) = (key(sent), applied..=history.applied_at_most(end));
            let has_waited = since.any(|index| history.state(index).waiter(&request).is_some());
            require(has_waited, "the answer is late")
        }
        _ => Err("the answer is late".into()),
    }
}

/// The watch must have delivered the events up to the entry `applied`, and the reports of the time `open`.
fn check_watch(
    history: &CallHistory<'_>,
    sent: &WatchRequest,
    messages: &[WatchResponse],
    applied: u64,
    open: Duration,
) -> Verdict {
    let cursor = messages.last().and_then(|message| message.cursor.as_ref());
    let undelivered = cursor.map_or(0, |cursor| cursor.index) + 1..=applied;
    let mut events = undelivered.flat_map(|index| watched_events(history, sent, index));
    require(events.next().is_none(), "an event is late")?;
    let reports = open.as_millis().checked_div(sent.progress_ms.into());
    require(
        messages.len() as u128 > reports.unwrap_or(0),
        "a report of progress is late",
    )
}
