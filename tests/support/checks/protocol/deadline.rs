//! DEADLINE: no lease and no wait ends before its time. A leader that commits entries ends them within 500 ms after their
//! time, and grants a free resource to its first waiter.
//!
//! A lease includes the margin for the rates of the clocks. No wait ends while the lease before it is due.
//!
//! A leader counts from when it applied or loaded the entry. It may be paused or slow at any time, so time alone proves
//! nothing. It is late if it applied an entry after the deadline, then one that was sent 250 ms after that, and then
//! again one that was sent another 250 ms later. A pause restarts this count, because the leader must then confirm its quorum.

use std::{collections::HashMap, time::Duration};

use fencepost_proto::v1::WatchEventKind;

use super::{CallHistory, proposals::ROUNDING};
use crate::{
    checks::CheckResult,
    history::{Timestamp, audit::AuditLine},
};

const ROUND: Duration = Duration::from_millis(250);

/// One clock may be 0.1 % fast, and another one 0.1 % slow. This is not the product's constant, which may be wrong.
pub(super) fn with_margin(lease: Duration) -> Duration {
    lease + lease / 500
}

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let mut violations = early_ends(history);
    violations.extend(
        history
            .lines
            .iter()
            .filter_map(|line| lost_turn(history, line)),
    );
    let leaders = history.calls.iter().filter_map(|call| {
        let leader = call.response()?.header()?.leader.as_ref()?;
        Some((leader.term, leader.node_id))
    });
    let (leaders, sent_after) = (HashMap::<_, _>::from_iter(leaders), earliest_sends(history));
    for audit in history.audits {
        let mut node_id = 0;
        // Each part begins with a start or a snapshot.
        for lines in audit.lines.chunk_by(|_, next| !next.is_load()) {
            node_id = lines[0].node_id.unwrap_or(node_id);
            let mut led =
                (1..lines.len()).filter(|at| leaders.get(&lines[*at].term) == Some(&node_id));
            violations.extend(
                led.find_map(|at| overdue(history, audit.node, &lines[..=at], &sent_after)),
            );
        }
    }
    CheckResult::new(history.lines.len(), violations)
}

fn early_ends(history: &CallHistory<'_>) -> Vec<String> {
    let mut violations = Vec::new();
    for (line, step) in history.entries() {
        let before = history.state(line.index - 1);
        for event in &step.events {
            let (began, length_ms, has_margin) = match event.kind() {
                WatchEventKind::Expired | WatchEventKind::Revoked
                    if line.command.op == "expire" =>
                {
                    let live = &before.grants[&event.resource];
                    (live.leased_at, live.lease_ms(), true)
                }
                WatchEventKind::WaitedOut => {
                    let mut queue = before.queue(&event.resource).iter();
                    let waiter = queue.find(|it| it.holder == event.holder).unwrap();
                    (waiter.index, waiter.wait_ms, false)
                }
                _ => continue,
            };
            let (start, length) = (history.not_before(began), Duration::from_millis(length_ms));
            let (lasted, length) = match history.stamp(line).filter(|_| has_margin) {
                Some((clock, elapsed)) => (
                    elapsed.saturating_sub(clock.elapsed(start)),
                    with_margin(length),
                ),
                None => (
                    history
                        .proposed_at(line)
                        .unwrap_or(line.seen_at)
                        .saturating_sub(start)
                        + ROUNDING,
                    length,
                ),
            };
            if lasted < length {
                violations.push(format!(
"entry {} was proposed {lasted:?} after entry {began}, instead of {length:?}: {event:?}",
line.index
                ));
            }
        }
    }
    violations
}

/// Finds the end of a wait that the leader proposed while it was committing the expiry of that resource's lease.
fn lost_turn(history: &CallHistory<'_>, line: &AuditLine) -> Option<String> {
    let places = line
        .command
        .places
        .as_ref()
        .filter(|_| line.command.how == "waited_out")?;
    let at = history.proposed_at(line)?;
    let is_awaited = |resource: &str| {
        places
            .iter()
            .any(|it| history.model.requests[&it.request_id].resource == resource)
    };
    let mut in_flight = history.applied_at_most(at + ROUNDING) + 1..line.index;
    let expiry = in_flight.find(|index| {
        let (earlier, mut events) = (
            history.line(*index).unwrap(),
            history.step(*index).events.iter(),
        );
        earlier.term == line.term
            && history
                .proposed_at(earlier)
                .is_some_and(|since| since <= at && history.has_steady_proposer(line, since))
            && earlier.command.op == "expire"
            && events.any(|it| is_awaited(&it.resource))
    })?;
    Some(format!(
        "entry {} ends a wait, although the lease of entry {expiry} was due",
        line.index
    ))
}

/// By index: a time before which the entry was not proposed, from the Acquires up to it.
fn earliest_sends(history: &CallHistory<'_>) -> HashMap<u64, Timestamp> {
    let mut latest = Timestamp::ZERO;
    let sends = history.lines.iter().map(|line| {
        let mut copies = history
            .copies
            .get(&line.command.request_id)
            .into_iter()
            .flatten();
        let own = copies.find(|(_, sent)| sent.attempt.max(1) == line.command.attempt.unwrap());
        latest = latest.max(own.map_or(latest, |(call, _)| call.sent_at));
        (line.index, latest)
    });
    sends.collect()
}

/// `lines` begin with a load, and end with an entry that this node has proposed.
fn overdue(
    history: &CallHistory<'_>,
    node: u64,
    lines: &[AuditLine],
    sent_after: &HashMap<u64, Timestamp>,
) -> Option<String> {
    let (load, last) = (&lines[0], lines.last()?);
    let round_before = |later: &AuditLine| {
        let count = lines.partition_point(|line| line.seen_at + ROUND <= sent_after[&later.index]);
        lines[..count]
            .last()
            .filter(|line| line.term == last.term && !line.is_load())
    };
    let first = round_before(round_before(last)?)?;
    let mut pauses = history.circumstances.pauses.iter();
    if pauses.any(|(paused, time)| {
        *paused == node && time.start < last.seen_at && first.seen_at < time.end
    }) {
        return None;
    }
    let is_overdue = |began: u64, length_ms: u64| {
        let applied = lines.get(usize::try_from(began.saturating_sub(load.index)).unwrap());
        let length = Duration::from_millis(length_ms + length_ms / 200);
        applied.is_some_and(|line| {
            line.seen_at + length + history.circumstances.resolution < first.seen_at
        })
    };
    let is_unserved = |resource: &&String| {
        let mut states = (first.index..=last.index).map(|index| history.state(index));
        states.all(|state| !state.grants.contains_key(*resource) && state.queue_len(resource) > 0)
    };
    let state = history.state(last.index);
    let lease = state
        .grants
        .values()
        .find(|it| is_overdue(it.leased_at, it.lease_ms()));
    let queues = state.queues.iter();
    let mut waits = queues.flat_map(|(resource, queue)| queue.iter().map(move |it| (resource, it)));
    let since_first = &lines[usize::try_from(first.index - load.index).unwrap()..];
    let wait = waits.find(|(resource, it)| {
        is_overdue(it.index, it.wait_ms) && stays_held(history, resource, since_first)
    });
    let queue = state.queues.keys().find(is_unserved);
    (lease.is_some() || wait.is_some() || queue.is_some()).then(|| {
        format!(
            "overdue from entry {} to {}: lease {lease:?}, wait {wait:?}, queue of {queue:?}",
            first.index, last.index
        )
    })
}

/// Whether the resource had a lease that was not due, during all these entries. Otherwise the leader ends no wait for it,
/// because the first waiter is about to get it.
fn stays_held(history: &CallHistory<'_>, resource: &str, lines: &[AuditLine]) -> bool {
    lines.windows(2).all(|pair| {
        let live = history.state(pair[0].index).grants.get(resource);
        live.is_some_and(|live| {
            pair[1].seen_at
                < history.not_before(live.leased_at) + Duration::from_millis(live.lease_ms())
        })
    })
}
