//! NO-EARLY: no lease expires before its end.
//!
//! The timeline gives the latest time at which the expiry can have been applied, and the earliest time for the
//! grant or renewal that set the lease. A grant from the queue has a shorter initial lease, which is in its log
//! entry.

use std::{collections::HashMap, time::Duration};

use super::{CheckResult, RunHistory};
use crate::history::{Invocation, Outcome, Timestamp, applied::LoggedExpiry};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let log = &history.applied;
    let grants: HashMap<u64, _> = log.grants.iter().map(|g| (g.token, g)).collect();
    let renewed = latest_renewals(history);
    let violation = |expiry: &LoggedExpiry| {
        let grant = grants.get(&expiry.token)?;
        let last = log.renewals.get(&expiry.token).and_then(|all| all.last());
        let (index, lease) = last.map_or((grant.index, grant.lease), |last| (last.index, last.ttl));
        let set_at = history.timeline.not_before(index);
        // All acknowledged renewals were applied no later than the last one.
        let set_at = set_at.max(renewed.get(&expiry.token).copied().unwrap_or_default());
        let expired_by = history.timeline.not_after(expiry.index)?;
        (expired_by < set_at + lease).then(|| {
            format!(
                "{}: token {} was expired by {expired_by:?} (entry {}), but its lease of {lease:?} was set after {set_at:?} (entry {index})",
                grant.resource, expiry.token, expiry.index,
            )
        })
    };
    CheckResult::new(
        log.expiries.len(),
        log.expiries.iter().filter_map(violation).collect(),
    )
}

/// The latest invocation of an acknowledged renewal, by token.
fn latest_renewals(history: &RunHistory) -> HashMap<u64, Timestamp> {
    let mut latest: HashMap<u64, Timestamp> = HashMap::new();
    for op in &history.operations {
        if let (Invocation::Renew { token, .. }, Outcome::Renewed) = (&op.invocation, &op.outcome) {
            let invoked_at = latest.entry(*token).or_insert(Duration::ZERO);
            *invoked_at = (*invoked_at).max(op.invoked_at);
        }
    }
    latest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::HistoryBuilder;

    /// `a` gets token 1 at time 0. The response to `b` at `completed` shows that the token has expired.
    fn expired_by(completed: u64, renewed_at: Option<u64>) -> CheckResult {
        let mut history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 1)
            .logged_grant("r", "a", 0, 1);
        if let Some(at) = renewed_at {
            history = history
                .renew("r", 1, at, at + 5, Outcome::Renewed)
                .logged_renewal(1);
        }
        let index = if renewed_at.is_some() { 4 } else { 3 };
        let history = history
            .logged_expiry(1, u64::from(renewed_at.is_some()))
            .logged_grant("s", "b", 20, index)
            .grant("s", "b", 20, completed, index);
        check(&history.build())
    }

    #[test]
    fn rejects_an_expiry_before_the_end_of_the_lease() {
        assert!(matches!(expired_by(999, None), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_an_expiry_too_soon_after_a_renewal() {
        assert!(matches!(
            expired_by(1_499, Some(500)),
            CheckResult::Invalid(_)
        ));
    }

    #[test]
    fn rejects_an_early_expiry_of_a_short_queue_lease() {
        let history = HistoryBuilder::default()
            .grant("q", "z", 700, 710, 1)
            .logged_grant("q", "z", 700, 1)
            .logged_waited_grant("r", "a", 0, 2, 500)
            .logged_expiry(2, 0)
            .logged_grant("s", "b", 1_100, 4)
            .grant("s", "b", 1_100, 1_150, 4);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn accepts_an_expiry_at_the_end_of_the_lease() {
        assert_eq!(expired_by(1_000, None), CheckResult::Valid(1));
        assert_eq!(expired_by(1_500, Some(500)), CheckResult::Valid(1));
    }
}
