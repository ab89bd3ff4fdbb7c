//! GRACE: a leader gives waiters more time if their reports could not reach it.
//!
//! - A new leader keeps the waiters of earlier ones for 2 s plus twice `election_max`, and their unclaimed grants for 1.5 s
//!   plus `election_max`.
//! - A leader that was paused or had no quorum keeps all waiters for 2 s afterwards.
//!
//! The leader cannot tell dead waiters from live ones, so the check applies to both. Dead ones are far more frequent.

use std::{ops::Range, time::Duration};

use fencepost_proto::v1::WatchEventKind;

use super::{CallHistory, state::UNCLAIMED_LEASE_MS};
use crate::{
    checks::CheckResult,
    history::{Timestamp, audit::AuditLine},
};

/// The promised times, on a fast clock.
const POSITION_KEPT: Duration = Duration::from_millis(1_980);
const GRANT_KEPT: Duration = Duration::from_millis(1_480);

/// A leader ignores pauses of up to 500 ms.
const PAUSE_MIN: Duration = Duration::from_millis(520);

/// For the leader's periodic check of its quorum.
const CHECK_TIME: Duration = Duration::from_millis(50);

pub(super) const REASONS: [&str; 4] = [INHERITED_WAITER, INHERITED_GRANT, PAUSE, ISOLATION];
const INHERITED_WAITER: &str = "a new leader detaches an earlier waiter";
const INHERITED_GRANT: &str = "a new leader ends the unclaimed grant of an earlier waiter";
const PAUSE: &str = "a leader detaches a waiter after a pause";
const ISOLATION: &str = "a leader detaches a waiter after a time without its quorum";

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let (mut checked, mut violations) = (0, Vec::new());
    for line in &history.lines {
        for (reason, until) in grace_periods(history, line) {
            checked += 1;
            let (index, at) = (line.index, history.proposed_by(line));
            if at < until {
                violations.push(format!(
                    "entry {index}: {reason} by {at:?}, before {until:?}"
                ));
            }
        }
    }
    CheckResult::new(checked, violations)
}

/// The ends of the periods that the leader had to wait for before it proposed this entry.
pub(super) fn grace_periods(
    history: &CallHistory<'_>,
    line: &AuditLine,
) -> Vec<(&'static str, Timestamp)> {
    let Some(&campaign) = history.circumstances.campaigns.get(&line.term) else {
        return Vec::new();
    };
    let (before, election_max) = (
        history.state(line.index - 1),
        history.circumstances.election_max,
    );
    let is_inherited = |request: &str, index: u64| {
        let waiter = history.state(index - 1).waiter(request);
        waiter.is_some_and(|waiter| history.line(waiter.index).unwrap().term < line.term)
    };
    let mut periods = Vec::new();
    if line.command.how == "detached" {
        let mut places = line.command.places.iter().flatten();
        if places.any(|place| is_inherited(&place.request_id, line.index)) {
            periods.push((
                INHERITED_WAITER,
                campaign + 2 * election_max + POSITION_KEPT,
            ));
        }
        periods.extend(after_outages(history, line, campaign));
    }
    let events = history.step(line.index).events.iter();
    for event in events.filter(|event| event.kind() == WatchEventKind::Expired) {
        let live = &before.grants[&event.resource];
        if live.token.term == line.term
            && history.has_steady_proposer(line, campaign)
            && live.message.renewals == 0
            && live.message.ttl_ms >= UNCLAIMED_LEASE_MS
            && is_inherited(
                &history.model.grants[&live.token.value].request,
                live.token.index,
            )
        {
            periods.push((INHERITED_GRANT, campaign + election_max + GRANT_KEPT));
        }
    }
    periods
}

fn after_outages(
    history: &CallHistory<'_>,
    line: &AuditLine,
    campaign: Timestamp,
) -> Vec<(&'static str, Timestamp)> {
    let Some((leader, at)) = history.proposer(line).zip(history.proposed_at(line)) else {
        return Vec::new();
    };
    let circumstances = &history.circumstances;
    let is_noticed = |(node, time): &(u64, Range<Timestamp>), after: Duration| {
        *node == leader && campaign < time.start && time.start + after < time.end.min(at)
    };
    let pauses = circumstances
        .pauses
        .iter()
        .filter(|it| is_noticed(it, PAUSE_MIN));
    let isolations = circumstances.isolations.iter().filter(|it| {
        is_noticed(it, 2 * circumstances.election_max + CHECK_TIME)
            && !circumstances.is_impaired(leader, it.1.clone())
    });
    let pauses = pauses.map(|(_, time)| (PAUSE, time.end + POSITION_KEPT));
    pauses
        .chain(isolations.map(|(_, time)| (ISOLATION, time.end + POSITION_KEPT)))
        .collect()
}
