//! BACKED: the library reports no deadline later than a lease in the log, counted from when its entry was first applied.
//!
//! MUTEX-LEASE sees a deadline that is too late only if the lease expires, and a rival is granted within the excess.
//! This check sees it in any lease.

use std::{collections::HashMap, time::Duration};

use fencepost::limits::LEASE_MARGIN_PER_MILLE;

use super::CallHistory;
use crate::{
    checks::CheckResult,
    history::{Invocation, Timestamp},
};

pub(super) fn check(history: &CallHistory<'_>) -> CheckResult {
    let lease_ends = latest_lease_ends(history);
    let (mut checked, mut violations) = (0, Vec::new());
    for operation in history.operations {
        let Invocation::LeaseCheck { token, until } = operation.invocation else {
            continue;
        };
        checked += 1;
        let end = lease_ends.get(&token).copied().unwrap_or_default();
        if until > end {
            violations.push(format!(
                "token {token} was reported valid until {until:?}, but its leases in the log end by {end:?}"
            ));
        }
    }
    CheckResult::new(checked, violations)
}

/// By token. It includes the margin for the holder's clock.
fn latest_lease_ends(history: &CallHistory<'_>) -> HashMap<u64, Timestamp> {
    let end = |index: u64, lease: Duration| {
        let margin = lease * u32::try_from(LEASE_MARGIN_PER_MILLE).unwrap() / 1_000;
        history.line(index).unwrap().seen_at + lease + margin
    };
    let log = history.applied;
    let ends = log.grants.iter().map(|grant| {
        let renewals = log.renewals.get(&grant.token).into_iter().flatten();
        let ends = renewals.map(|renewal| end(renewal.index, renewal.ttl));
        let latest = ends.fold(end(grant.index, grant.lease), Duration::max);
        (grant.token, latest)
    });
    ends.collect()
}
