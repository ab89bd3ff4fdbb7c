//! MUTEX-LEASE: no other holder gets a grant while a lease is valid. In the log, no expiry ignores an earlier
//! renewal.
//!
//! A lease is valid until the latest of these times plus the TTL: the invocation of the acquire, and the
//! invocation of each acknowledged renewal. A renewal counts even if its response arrived after the next grant,
//! because the lease was live when the renewal was applied. The invocation of a release or of `Revoke` ends the
//! lease earlier, but that of `BeginRevocation` does not.
//!
//! The check goes through the grants of a resource in token order. Between a grant and the next one to the same
//! holder, no grant may complete before the lease ends. A monotonic stack finds the earliest completion with one
//! binary search.

use std::collections::{BTreeMap, HashMap};

use super::{CheckResult, Grant, RunHistory};
use crate::history::{Invocation, Outcome, Timestamp, applied::LoggedExpiry};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let valid_until = valid_until(history);
    let mut by_resource: BTreeMap<&str, Vec<&Grant>> = BTreeMap::new();
    for grant in &history.grants {
        by_resource.entry(&grant.resource).or_default().push(grant);
    }
    let mut violations = Vec::new();
    for grants in by_resource.values_mut() {
        grants.sort_by_key(|grant| grant.token);
        violations.extend(overlaps(grants, &valid_until));
    }
    violations.extend(expiries_missing_renewals(history));
    CheckResult::new(
        history.grants.len() + history.applied.expiries.len(),
        violations,
    )
}

/// Returns a function that says until when the holder of a grant may work, if the holder knows that.
pub(super) fn valid_until(history: &RunHistory) -> impl Fn(&Grant) -> Option<Timestamp> {
    let (renewed, released_at) = (renewed_until(history), earliest_end(history));
    move |grant| {
        let own = grant.invoked_at.zip(grant.known_lease);
        let own = own.map(|(invoked_at, ttl)| invoked_at + ttl);
        let deadline = own.max(renewed.get(&grant.token).copied())?;
        let released_at = released_at.get(&grant.token);
        Some(released_at.map_or(deadline, |end| deadline.min(*end)))
    }
}

/// The latest time until which a lease is valid, by token, from renewals and from lease checks.
fn renewed_until(history: &RunHistory) -> HashMap<u64, Timestamp> {
    let mut latest: HashMap<u64, Timestamp> = HashMap::new();
    for op in &history.operations {
        let (token, until) = match (&op.invocation, &op.outcome) {
            (Invocation::Renew { token, ttl }, Outcome::Renewed) => (*token, op.invoked_at + *ttl),
            (Invocation::LeaseCheck { token, until }, _) => (*token, *until),
            _ => continue,
        };
        let deadline = latest.entry(token).or_default();
        *deadline = (*deadline).max(until);
    }
    latest
}

/// The first invocation of a release or revocation, by token.
fn earliest_end(history: &RunHistory) -> HashMap<u64, Timestamp> {
    let mut earliest: HashMap<u64, Timestamp> = HashMap::new();
    for op in &history.operations {
        if let Invocation::Release { token } | Invocation::Revoke { token } = op.invocation {
            let end = earliest.entry(token).or_insert(op.invoked_at);
            *end = (*end).min(op.invoked_at);
        }
    }
    earliest
}

/// Finds grants that completed during the lease of another holder. The grants are those of one resource, in token
/// order.
fn overlaps(grants: &[&Grant], valid_until: impl Fn(&Grant) -> Option<Timestamp>) -> Vec<String> {
    let mut violations = Vec::new();
    let mut next_of_holder: HashMap<&str, usize> = HashMap::new();
    // From bottom to top, positions decrease and completion times increase. A later completion further to the
    // right can never be the earliest of a range.
    let mut stack: Vec<(usize, Timestamp)> = Vec::new();
    for (index, grant) in grants.iter().enumerate().rev() {
        let until = next_of_holder
            .insert(&grant.holder, index)
            .unwrap_or(grants.len());
        // The lowest entry before `until` has the earliest completion in the range.
        let deepest = stack.partition_point(|(position, _)| *position >= until);
        if let (Some((next, completed_at)), Some(end)) = (stack.get(deepest), valid_until(grant))
            && *completed_at < end
        {
            violations.push(format!(
                "{}: token {} of {} was valid until {end:?}, but token {} of {} was granted by {completed_at:?}",
                grant.resource, grant.token, grant.holder, grants[*next].token, grants[*next].holder,
            ));
        }
        if let Some(completed_at) = grant.completed_at {
            while stack
                .last()
                .is_some_and(|(_, later)| *later >= completed_at)
            {
                stack.pop();
            }
            stack.push((index, completed_at));
        }
    }
    violations
}

/// Finds expiries that ended a lease although the leader did not know its last renewals.
fn expiries_missing_renewals(history: &RunHistory) -> impl Iterator<Item = String> + '_ {
    let missed_renewals = |expiry: &&LoggedExpiry| expiry.renewals_seen < expiry.renewals_applied;
    history
        .applied
        .expiries
        .iter()
        .filter(missed_renewals)
        .map(|expiry| {
            format!(
                "entry {} expired token {} after renewal {}, but renewal {} had already been applied",
                expiry.index, expiry.token, expiry.renewals_seen, expiry.renewals_applied,
            )
        })
}

#[cfg(test)]
mod tests {
    use crate::rng::Rng;

    use super::*;
    use crate::{
        checks::builder::{HistoryBuilder, ms},
        history::GrantResponse,
    };

    fn is_invalid(history: HistoryBuilder) -> bool {
        matches!(check(&history.build()), CheckResult::Invalid(_))
    }

    #[test]
    fn rejects_a_grant_within_the_lease() {
        assert!(is_invalid(
            HistoryBuilder::default()
                .grant("r", "a", 0, 10, 70)
                .grant("r", "b", 900, 999, 71)
        ));
    }

    #[test]
    fn rejects_a_grant_within_a_renewed_lease() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .renew("r", 70, 500, 510, Outcome::Renewed)
            .grant("r", "b", 1_400, 1_499, 71);
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_a_grant_during_a_lease_that_the_library_reported() {
        let until = ms(1_300);
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .op(
                "r",
                Invocation::LeaseCheck { token: 70, until },
                900,
                900,
                Outcome::Renewed,
            )
            .grant("r", "b", 1_100, 1_299, 71);
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_a_grant_behind_one_that_only_the_log_contains() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .acquire("r", "b", 20, 0, Outcome::Unknown("lost".into()))
            .grant("r", "c", 30, 40, 72)
            .logged_grant("r", "a", 0, 70)
            .logged_grant("r", "b", 20, 71)
            .logged_grant("r", "c", 30, 72);
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_an_expiry_that_missed_a_renewal() {
        let history = HistoryBuilder::default()
            .logged_grant("r", "a", 0, 70)
            .logged_renewal(70);
        assert!(is_invalid(history.logged_expiry(70, 0)));
    }

    #[test]
    fn accepts_a_grant_after_the_lease_or_a_release() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .grant("r", "b", 900, 1_001, 71)
            .release("r", 71, 1_100, 0, Outcome::Unknown("lost".into()))
            .grant("r", "c", 1_101, 1_105, 72)
            .logged_renewal(72)
            .logged_expiry(72, 1);
        assert_eq!(check(&history.build()), CheckResult::Valid(4));
    }

    #[test]
    fn accepts_a_new_grant_to_the_same_holder_and_its_successor() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .grant("r", "a", 20, 30, 71)
            .release("r", 71, 40, 50, Outcome::Released)
            .grant("r", "b", 60, 70, 72);
        assert_eq!(check(&history.build()), CheckResult::Valid(3));
    }

    #[test]
    fn a_replayed_grant_has_no_known_lease() {
        let replayed = GrantResponse {
            token: 70,
            index: 70,
            start_unknown: true,
            after_wait: false,
        };
        let history = HistoryBuilder::default()
            .acquire("r", "a", 0, 900, Outcome::Granted(replayed))
            .grant("r", "b", 910, 950, 71);
        assert_eq!(check(&history.build()), CheckResult::Valid(2));
    }

    /// The definition, for each pair of grants.
    fn count_overlaps_naively(
        grants: &[&Grant],
        until: impl Fn(&Grant) -> Option<Timestamp>,
    ) -> usize {
        let overlaps = |index: &usize| {
            let grant = grants[*index];
            let later = grants[index + 1..]
                .iter()
                .take_while(|next| next.holder != grant.holder);
            let earliest = later.filter_map(|next| next.completed_at).min();
            earliest
                .zip(until(grant))
                .is_some_and(|(completed_at, end)| completed_at < end)
        };
        (0..grants.len()).filter(overlaps).count()
    }

    #[test]
    fn agrees_with_the_naive_definition_on_random_histories() {
        let (mut rng, mut overlap_count) = (Rng::new(1), 0);
        for _ in 0..2_000 {
            let grants: Vec<Grant> = (1..=rng.below(9))
                .map(|token| random_grant(&mut rng, token))
                .collect();
            let grants: Vec<&Grant> = grants.iter().collect();
            let until = |grant: &Grant| {
                grant
                    .invoked_at
                    .zip(grant.known_lease)
                    .map(|(invoked_at, ttl)| invoked_at + ttl)
            };
            let found = overlaps(&grants, until).len();
            assert_eq!(found, count_overlaps_naively(&grants, until), "{grants:?}");
            overlap_count += found;
        }
        assert!(
            overlap_count > 1_000,
            "too few random histories have overlaps: {overlap_count}"
        );
    }

    fn random_grant(rng: &mut Rng, token: u64) -> Grant {
        let invoked_at = rng.millis(0, 100);
        Grant {
            token,
            resource: "r".into(),
            holder: format!("h{}", rng.below(4)),
            request_id: token.to_string(),
            invoked_at: Some(invoked_at),
            completed_at: rng.percent(80).then(|| invoked_at + rng.millis(1, 20)),
            known_lease: rng.percent(80).then(|| rng.millis(1, 40)),
        }
    }
}
