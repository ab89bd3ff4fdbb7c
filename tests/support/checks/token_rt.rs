//! TOKEN-RT: a grant has a higher token than all grants that completed before its invocation, for the same resource
//! and in the whole cluster.
//!
//! The check goes through all invocations and completions in time order, and keeps the highest completed token. Each
//! invocation must lead to a higher token. An invocation and a completion at the same time are concurrent, so
//! invocations come first. Grants that only the log contains have an invocation, but no completion.

use std::collections::BTreeMap;

use super::{CheckResult, Grant, RunHistory};
use crate::history::Timestamp;

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let mut by_resource: BTreeMap<&str, Vec<&Grant>> = BTreeMap::new();
    for grant in &history.grants {
        by_resource.entry(&grant.resource).or_default().push(grant);
    }
    let all: Vec<&Grant> = history.grants.iter().collect();
    let mut violations = sweep("the cluster", &all);
    for (resource, grants) in by_resource {
        violations.extend(sweep(resource, &grants));
    }
    CheckResult::new(all.len(), violations)
}

fn sweep(scope: &str, grants: &[&Grant]) -> Vec<String> {
    // (time, is it a completion, index): `false` sorts first, so invocations precede completions.
    let invocations = grants
        .iter()
        .enumerate()
        .filter_map(|(index, g)| Some((g.invoked_at?, false, index)));
    let completions = grants
        .iter()
        .enumerate()
        .filter_map(|(index, g)| Some((g.completed_at?, true, index)));
    let mut order: Vec<(Timestamp, bool, usize)> = invocations.chain(completions).collect();
    order.sort_unstable();

    let mut highest: Option<&Grant> = None;
    let mut violations = Vec::new();
    for (_, is_completion, index) in order {
        let grant = grants[index];
        if is_completion {
            highest = highest
                .filter(|before| before.token >= grant.token)
                .or(Some(grant));
        } else if let Some(before) = highest.filter(|before| grant.token <= before.token) {
            violations.push(format!(
                "{scope}: token {} of {} for {} was requested at {:?}, after token {} of {} for {} was granted at {:?}",
                grant.token, grant.resource, grant.holder, grant.invoked_at.unwrap_or_default(),
                before.token, before.resource, before.holder, before.completed_at.unwrap_or_default(),
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use crate::rng::Rng;

    use super::*;
    use crate::{checks::builder::HistoryBuilder, history::Outcome};

    #[test]
    fn rejects_a_later_lower_token_for_another_resource() {
        let history = HistoryBuilder::default()
            .grant("r1", "a", 0, 10, 70)
            .grant("r2", "b", 11, 20, 60);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(v) if v.len() == 1));
    }

    #[test]
    fn rejects_an_equal_token() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .grant("r", "b", 11, 20, 70);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(v) if v.len() == 2));
    }

    #[test]
    fn rejects_a_grant_that_only_the_log_contains() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .acquire("r", "b", 11, 0, Outcome::Unknown("lost".into()))
            .logged_grant("r", "a", 0, 70)
            .logged_grant("r", "b", 11, 60);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn accepts_concurrent_grants_in_any_order() {
        let history = HistoryBuilder::default()
            .grant("r1", "a", 0, 10, 70)
            .grant("r2", "b", 10, 20, 60)
            .grant("r1", "c", 21, 30, 71);
        assert_eq!(check(&history.build()), CheckResult::Valid(3));
    }

    #[test]
    fn agrees_with_the_naive_definition_on_random_histories() {
        let (mut rng, mut violation_count) = (Rng::new(1), 0);
        for _ in 0..2_000 {
            let grants: Vec<Grant> = (0..rng.below(9)).map(|_| random_grant(&mut rng)).collect();
            let grants: Vec<&Grant> = grants.iter().collect();
            let before = |one: &Grant, other: &Grant| {
                one.completed_at
                    .zip(other.invoked_at)
                    .is_some_and(|(r, s)| r < s)
            };
            let is_violation = |later: &&&Grant| {
                grants
                    .iter()
                    .any(|one| before(one, later) && one.token >= later.token)
            };
            let expected = grants.iter().filter(is_violation).count();
            assert_eq!(sweep("r", &grants).len(), expected, "{grants:?}");
            violation_count += expected;
        }
        assert!(
            violation_count > 1_000,
            "too few random histories have violations: {violation_count}"
        );
    }

    fn random_grant(rng: &mut Rng) -> Grant {
        let invoked_at = rng.percent(90).then(|| rng.millis(0, 60));
        Grant {
            token: 1 + rng.below(12),
            resource: "r".into(),
            holder: "h".into(),
            request_id: "i".into(),
            invoked_at,
            completed_at: invoked_at
                .filter(|_| rng.percent(80))
                .map(|invoked_at| invoked_at + rng.millis(1, 20)),
            known_lease: None,
        }
    }
}
