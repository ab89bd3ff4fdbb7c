//! ATTACHED: a waiter is not detached while its call is open, and not within 2 s after it was sent. In a healthy cluster,
//! it keeps its position for 2 s after the call has closed, and then loses it.
//!
//! A node that cannot reach the leader must end its waiting calls in time. So only a fault of the node itself, or of its
//! links to the client, explains that a waiter with an open call is detached.

use std::time::Duration;

use fencepost_proto::v1::LeftHow;

use super::{CallHistory, Verdict, require, state::RequestStatus};
use crate::{
    checks::CheckResult,
    history::{Timestamp, audit::AuditLine},
};

/// The promised 2 s, without the time by which a node can end a call before its client does.
const KEPT_MIN: Duration = Duration::from_millis(1_850);

/// The same 2 s, one interval of the reports, and one of the leader's checks.
const KEPT_MAX: Duration = Duration::from_millis(2_650);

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
    let (at, circumstances) = (line.seen_at, &history.circumstances);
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
    // Of several calls, the history does not show which ones have arrived.
    let [call] = current[..] else {
        return Ok(());
    };
    let healthy = &circumstances.healthy;
    if healthy.contains(&call.sent_at) && healthy.contains(&at) {
        return require(call.closed_at.saturating_add(KEPT_MIN) <= at, &why);
    }
    let is_impaired = circumstances.is_impaired(call.node, call.sent_at..at);
    require(
        is_impaired || call.closed_at < history.not_before(line.index),
        &why,
    )
}

/// Looks for a time without calls in which a healthy cluster kept the waiter for too long.
fn check_abandoned(history: &CallHistory<'_>, request: &str) -> Verdict {
    let circumstances = &history.circumstances;
    let calls = || history.copies[request].iter().map(|(call, _)| *call);
    let is_kept = |closed_at: Timestamp| {
        let limit = closed_at.saturating_add(KEPT_MAX + circumstances.call_time);
        circumstances.healthy.contains(&closed_at)
            && circumstances.healthy.contains(&limit)
            && calls().all(|call| call.closed_at <= closed_at || call.sent_at > limit)
            && history
                .state(history.applied_by(limit))
                .waiter(request)
                .is_some()
    };
    require(
        !calls().any(|call| is_kept(call.closed_at)),
        "a waiter without a call stayed in the queue",
    )
}
