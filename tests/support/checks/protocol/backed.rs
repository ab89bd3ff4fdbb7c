//! BACKED: the log backs each deadline that the library reports.
//!
//! - An entry that is already applied has a lease that lasts as long, counted from its proposal.
//! - The deadline would also hold if a late copy of a renewal set the shortest TTL again.
//! - The library does not release the grant, or say that its work has finished, before its last deadline, unless the
//!   application asks for that. This also holds for a revoked grant.
//!
//! MUTEX-LEASE sees a deadline that is too late only if the lease expires, and a rival is granted within the excess.
//! This check sees it in any lease.

use std::{collections::HashMap, time::Duration};

use super::{CallHistory, deadline::with_margin, model::number};
use crate::{
    checks::CheckResult,
    history::{Invocation, Timestamp},
};

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let (mut checked, mut violations) = (0, Vec::new());
    let mut deadlines = HashMap::new();
    for operation in history.operations {
        match operation.invocation {
            Invocation::LeaseCheck { token, until } => {
                checked += 1;
                deadlines.insert(token, until);
                let at = operation.invoked_at;
                let end = backed_until(history, token, at).unwrap_or_default();
                if until > end {
                    violations.push(format!(
                        "at {at:?}, token {token} was reported valid until {until:?}, but the log backs only {end:?}"
                    ));
                }
            }
            Invocation::Release { token } => {
                let until = deadlines
                    .remove(&token)
                    .unwrap_or_default()
                    .min(operation.invoked_at);
                if let Some(at) = released_by(history, token).filter(|at| *at < until) {
                    violations.push(format!(
                        "token {token} was released by {at:?}, but was in use until {until:?}"
                    ));
                }
            }
            _ => {}
        }
    }
    CheckResult::new(checked, violations)
}

/// The latest deadline that a holder may report at this time. It includes the margin for the holder's clock.
fn backed_until(history: &CallHistory<'_>, token: u64, at: Timestamp) -> Option<Timestamp> {
    let end = |index, lease| history.proposed_by(history.line(index).unwrap()) + with_margin(lease);
    let (log, applied) = (history.applied, history.applied_at_most(at));
    let grant = log.grants.iter().find(|grant| grant.token == token)?;
    let renewals = log.renewals.get(&token).into_iter().flatten();
    let renewals = renewals.filter(|renewal| renewal.index <= applied);
    let ends = renewals
        .clone()
        .map(|renewal| end(renewal.index, renewal.ttl));
    let latest = ends.fold(end(grant.index, grant.lease), Duration::max);
    let sent = renewals.filter(|renewal| {
        let command = &history.line(renewal.index).unwrap().command;
        let mut items = command.renewals.iter().flatten();
        // A renewal without a TTL keeps the current one.
        renewal.index <= history.applied_by(at)
            && items.any(|it| {
                number(&it.token) == token && Duration::from_millis(it.ttl_ms) == renewal.ttl
            })
    });
    Some(
        sent.map(|renewal| at + with_margin(renewal.ttl))
            .fold(latest, Duration::min),
    )
}

fn released_by(history: &CallHistory<'_>, token: u64) -> Option<Timestamp> {
    let index = history.model.grants.get(&token)?.stopped_at?;
    Some(history.proposed_by(history.line(index).unwrap()))
}
