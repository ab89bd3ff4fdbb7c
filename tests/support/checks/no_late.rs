//! NO-LATE: a lease that is not renewed expires on time.
//!
//! The check goes through the periods of each lease. A period starts with the entry that set the lease (a grant or
//! a renewal), and ends with the next renewal, the end of the grant, or the end of the log. No period may be longer
//! than the lease, because the lease should have expired before. The timeline only has bounds for both times, so
//! the check uses those that make the period shortest.
//!
//! A lease may live longer than [`MAX_DELAY`] because of:
//! - outages, in which no client got a response: no leader, or a paused machine or test process;
//! - new leaders: each may add the whole lease once. A leader that has restarted, was paused, lagged behind or
//!   installed a snapshot starts the lease when it applies the entry. The history does not show which leaders did.

use std::time::Duration;

use super::{CheckResult, RunHistory};
use crate::history::{Timestamp, applied::LoggedGrant};

/// The guaranteed limit.
const MAX_DELAY: Duration = Duration::from_millis(500);

/// The minimum length of an outage. Clients make over a hundred calls per second, so nothing works if there is no
/// response for this time. Shorter gaps are part of [`MAX_DELAY`].
const MIN_OUTAGE: Duration = Duration::from_millis(100);

/// Nodes use a longer deadline than the holder, because clocks may run at different rates.
const MARGIN_PER_MILLE: u32 = 2;

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let log = &history.applied;
    if let Some(missing) = log.missing_indexes.first() {
        let missing_indexes = log.missing_indexes.len();
        return CheckResult::Unknown(format!(
            "{missing_indexes} entries are in no audit log, the first is {missing}"
        ));
    }
    let (mut checked, mut violations) = (0, Vec::new());
    for grant in &log.grants {
        for period in lease_periods(history, grant) {
            checked += 1;
            violations.extend(check_period(history, grant, &period));
        }
    }
    CheckResult::new(checked, violations)
}

/// The time between two entries that set or ended a lease.
struct LeasePeriod {
    from: u64,
    to: u64,
    lease: Duration,
}

fn lease_periods(history: &RunHistory, grant: &LoggedGrant) -> Vec<LeasePeriod> {
    let log = &history.applied;
    let renewals = log.renewals.get(&grant.token).into_iter().flatten();
    let renewals = renewals.map(|renewal| (renewal.index, renewal.ttl));
    let starts: Vec<(u64, Duration)> = [(grant.index, grant.lease)]
        .into_iter()
        .chain(renewals)
        .collect();
    let end = log
        .ends
        .get(&grant.token)
        .map_or(log.last_index, |end| end.1);
    let ends = starts.iter().skip(1).map(|(index, _)| *index).chain([end]);
    starts
        .iter()
        .zip(ends)
        .map(|(&(from, lease), to)| LeasePeriod { from, to, lease })
        .collect()
}

fn check_period(history: &RunHistory, grant: &LoggedGrant, period: &LeasePeriod) -> Option<String> {
    let (log, timeline) = (&history.applied, &history.timeline);
    let set_at: Timestamp = timeline.not_after(period.from)?;
    let ended_at = timeline.not_before(period.to);
    let lease = period.lease + period.lease * MARGIN_PER_MILLE / 1_000;
    let due = set_at + lease + MAX_DELAY;
    if ended_at <= due {
        return None;
    }
    let terms = (log.term_at(period.from), log.term_at(period.to));
    let later = log
        .terms
        .keys()
        .filter(|term| (terms.0 + 1..=terms.1).contains(*term));
    let leaders = u32::try_from(later.count()).expect("the number of terms fits");
    let outage_time = timeline.outage_time(set_at, ended_at, MIN_OUTAGE);
    let latest = due + outage_time + lease * leaders;
    (ended_at > latest).then(|| {
        format!(
            "{}: token {} was live at {ended_at:?} (entry {}), but its lease of {:?} was set by {set_at:?} (entry {}) and should have ended by {latest:?}, with {outage_time:?} of outages and {leaders} new leaders",
            grant.resource, grant.token, period.to, period.lease, period.from,
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checks::builder::HistoryBuilder, history::Outcome};

    /// Adds a grant every 50 ms, so that there is no outage.
    fn with_load(mut history: HistoryBuilder, from: u64, until: u64) -> HistoryBuilder {
        for at in (from..until).step_by(50) {
            let index = history.next_index();
            let holder = format!("load-{at}");
            history = history
                .grant(&format!("s{at}"), &holder, at, at + 10, index)
                .logged_grant(&format!("s{at}"), &holder, at, index)
                .release(
                    &format!("s{at}"),
                    index,
                    at + 11,
                    at + 12,
                    Outcome::Released,
                )
                .logged_release(&format!("s{at}"), index);
        }
        history
    }

    fn held() -> HistoryBuilder {
        HistoryBuilder::default()
            .grant("r", "a", 0, 10, 1)
            .logged_grant("r", "a", 0, 1)
    }

    fn is_invalid(history: HistoryBuilder) -> bool {
        matches!(check(&history.build()), CheckResult::Invalid(_))
    }

    #[test]
    fn rejects_a_lease_that_expires_late_or_never() {
        assert!(is_invalid(with_load(held(), 20, 1_700)));
        let late = with_load(held(), 20, 1_700).logged_expiry(1, 0);
        assert!(is_invalid(with_load(late, 1_700, 1_800)));
    }

    #[test]
    fn rejects_a_renewal_after_the_lease_should_have_expired() {
        let late = with_load(held(), 20, 1_700).logged_renewal(1);
        assert!(is_invalid(
            with_load(late, 1_700, 1_800).logged_expiry(1, 1)
        ));
    }

    #[test]
    fn rejects_a_queue_grant_that_lives_for_the_whole_ttl() {
        let history =
            with_load(HistoryBuilder::default(), 0, 100).logged_waited_grant("r", "a", 20, 99, 200);
        assert!(is_invalid(with_load(history, 100, 1_100)));
    }

    #[test]
    fn is_unknown_if_entries_are_missing() {
        let missing = r#"{"kind":"entry","term":1,"index":2,"hash":"h"}"#;
        let result =
            check(&HistoryBuilder::default().build_with_audits([missing, missing, missing]));
        assert!(matches!(result, CheckResult::Unknown(_)));
    }

    #[test]
    fn accepts_an_expiry_within_the_bound() {
        let history = with_load(held(), 20, 1_450).logged_expiry(1, 0);
        let result = check(&with_load(history, 1_450, 2_000).build());
        assert!(matches!(result, CheckResult::Valid(_)), "{result}");
    }

    #[test]
    fn allows_for_outages_and_new_leaders() {
        // No responses between 500 and 1,600 ms.
        let history = with_load(with_load(held(), 20, 500), 1_600, 1_900).logged_expiry(1, 0);
        assert!(!is_invalid(with_load(history, 1_900, 2_000)));
        let history = with_load(held(), 20, 500).new_term();
        let history = with_load(history, 500, 2_200).logged_expiry(1, 0);
        assert!(!is_invalid(with_load(history, 2_200, 2_300)));
    }
}
