//! ATTACHED: a waiter is not detached while its call is open, and not within 2 s after it was sent. In a healthy cluster,
//! it keeps its position for 2 s after the call has closed, or for 3.5 s after a recall, and then loses it.
//!
//! A node that cannot reach the leader must end its waiting calls in time. So only a fault of the node itself, or of its
//! links to the client, explains that a waiter with an open call is detached.

use std::time::Duration;

use fencepost_proto::v1::LeftHow;

use super::{CallHistory, Verdict, failure::is_recalled, require, state::RequestStatus};
use crate::{
    checks::CheckResult,
    history::{Timestamp, audit::AuditLine, calls::Call},
};

/// The promised 2 s, without the time by which a node can end a call before its client does.
const KEPT_MIN: Duration = Duration::from_millis(1_850);

/// The same 2 s, one interval of the reports, and one of the leader's checks.
const KEPT_MAX: Duration = Duration::from_millis(2_650);

/// A recalled call counts as open for another 1.5 s.
fn counts_until(call: &Call) -> Timestamp {
    let more = Duration::from_millis(1_500) * u32::from(is_recalled(call));
    call.closed_at.saturating_add(more)
}

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let (mut checked, mut violations) = (0, Vec::new());
    for request in history.copies.keys() {
        let verdict = match history.model.status(request, u64::MAX) {
            Some((index, RequestStatus::Left(LeftHow::Detached))) => {
                checked += 1;
                check_detachment(history, request, history.line(index).unwrap())
            }
            _ => Ok(()),
        };
        let verdict = verdict.and_then(|()| check_abandoned(history, request));
        if let Err(why) = verdict {
            violations.push(format!("{why}: {:?}", history.copies[request]));
        }
    }
    CheckResult::new(checked, violations)
}

fn check_detachment(history: &CallHistory<'_>, request: &str, line: &AuditLine) -> Verdict {
    let (at, circumstances) = (
        history.proposed_by(line).min(line.seen_at),
        &history.circumstances,
    );
    let attempt = history
        .state(line.index - 1)
        .waiter(request)
        .unwrap()
        .attempt;
    // Calls with lower attempts no longer count.
    let copies = history.copies[request].iter();
    let current = copies.filter(|(call, sent)| sent.attempt.max(1) >= attempt && call.sent_at < at);
    let current: Vec<_> = current.map(|(call, _)| *call).collect();
    let why = format!("entry {} has detached the waiter at {at:?}", line.index);
    require(
        current
            .first()
            .is_some_and(|call| call.sent_at + KEPT_MIN <= at),
        &why,
    )?;
    // A recent copy may have come too late.
    let calls = reported_calls(history, request, line, at).into_iter();
    for call in calls.filter(|call| call.sent_at + KEPT_MIN <= at) {
        let healthy = &circumstances.healthy;
        let is_explained = match healthy.contains(&call.sent_at) && healthy.contains(&at) {
            true => counts_until(call).saturating_add(KEPT_MIN) <= at,
            false => {
                circumstances.is_impaired(call.node, call.sent_at..line.seen_at)
                    || call.closed_at < at.min(history.not_before(line.index))
            }
        };
        require(is_explained, &why)?;
    }
    Ok(())
}

/// The calls with the highest attempt that was sent before `at`, if all of them are in the log before this entry.
/// Otherwise the history does not show which ones have arrived.
fn reported_calls<'a>(
    history: &CallHistory<'a>,
    request: &str,
    line: &AuditLine,
    at: Timestamp,
) -> Vec<&'a Call> {
    let copies = history.copies[request]
        .iter()
        .filter(|(call, _)| call.sent_at < at);
    let highest = copies.clone().map(|(_, sent)| sent.attempt.max(1)).max();
    let calls = copies.filter(|(_, sent)| Some(sent.attempt.max(1)) == highest);
    let calls: Vec<_> = calls.map(|(call, _)| *call).collect();
    let arrivals = history.entries().filter(|(earlier, step)| {
        earlier.index < line.index
            && step.result == "queued"
            && earlier.command.request_id == request
            && earlier.command.attempt == highest
    });
    match arrivals.count() == calls.len() {
        true => calls,
        false => Vec::new(),
    }
}

/// Looks for a time without calls in which a healthy cluster kept the waiter for too long.
fn check_abandoned(history: &CallHistory<'_>, request: &str) -> Verdict {
    let circumstances = &history.circumstances;
    let calls = || history.copies[request].iter();
    let is_kept = |closed_at: Timestamp| {
        let limit = closed_at.saturating_add(KEPT_MAX + circumstances.call_time);
        // A half-open call does not count after a later attempt.
        let waiter = history.state(history.applied_by(closed_at)).waiter(request);
        let attempt = waiter.map_or(0, |waiter| waiter.attempt);
        let mut current = calls().filter(|(_, sent)| sent.attempt.max(1) >= attempt);
        circumstances.healthy.contains(&closed_at)
            && circumstances.healthy.contains(&limit)
            && current.all(|(call, _)| counts_until(call) <= closed_at || call.sent_at > limit)
            && history
                .state(history.applied_by(limit))
                .waiter(request)
                .is_some()
    };
    require(
        !calls().any(|(call, _)| is_kept(counts_until(call))),
        "a waiter without a call stayed in the queue",
    )
}
