//! HONEST: an operation with a definite refusal or error never took effect.
//!
//! Acquires are identified in the log by their request id. Renewals and releases have no id, so they are counted
//! for each token: the log must not contain more than the operations that may have had an effect.

use std::collections::{HashMap, HashSet};

use super::{CheckResult, RunHistory};
use crate::history::Invocation;

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let definite = history
        .operations
        .iter()
        .filter(|op| op.has_no_effect())
        .count();
    let log = &history.applied;
    let renewal_counts = log
        .renewals
        .iter()
        .map(|(token, all)| (*token, all.len() as u64));
    let renewals: HashMap<u64, u64> = renewal_counts.collect();
    let mut violations = granted_after_refusal(history);
    violations.extend(excess_effects(
        history,
        "renewals",
        &renewals,
        |invocation| match invocation {
            Invocation::Renew { token, .. } => Some(*token),
            _ => None,
        },
    ));
    violations.extend(excess_effects(
        history,
        "releases",
        &log.releases,
        |invocation| match invocation {
            Invocation::Release { token } => Some(*token),
            _ => None,
        },
    ));
    CheckResult::new(definite, violations)
}

fn granted_after_refusal(history: &RunHistory) -> Vec<String> {
    let granted: HashSet<(&str, &str)> = history
        .applied
        .grants
        .iter()
        .map(|g| (g.resource.as_str(), g.request_id.as_str()))
        .collect();
    let refused = history.operations.iter().filter(|op| op.has_no_effect());
    refused
        .filter(|op| {
            op.request_id()
                .is_some_and(|id| granted.contains(&(op.resource.as_str(), id)))
        })
        .map(|op| {
            format!(
                "client {} got {:?} for {}, but the log contains a grant: {:?}",
                op.client_id, op.outcome, op.resource, op.invocation
            )
        })
        .collect()
}

/// Considers only tokens that recorded clients used, because other clients may act on the cluster too.
fn excess_effects(
    history: &RunHistory,
    what: &str,
    applied: &HashMap<u64, u64>,
    token_of: impl Fn(&Invocation) -> Option<u64>,
) -> Vec<String> {
    let mut possible: HashMap<u64, u64> = HashMap::new();
    for op in &history.operations {
        if let Some(token) = token_of(&op.invocation) {
            *possible.entry(token).or_default() += u64::from(!op.has_no_effect());
        }
    }
    possible
        .iter()
        .map(|(token, requested)| (token, *requested, applied.get(token).copied().unwrap_or(0)))
        .filter(|(_, requested, applied)| applied > requested)
        .map(|(token, requested, applied)| {
            format!(
                "token {token}: {applied} {what} were applied, but only {requested} operations can have had an effect"
            )
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checks::builder::HistoryBuilder, history::Outcome};

    fn refused() -> Outcome {
        Outcome::Refused("held".into())
    }

    #[test]
    fn rejects_a_refused_acquire_that_was_granted() {
        let history = HistoryBuilder::default()
            .acquire("r", "a", 0, 10, refused())
            .logged_grant("r", "a", 0, 1);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_an_error_without_effect_that_was_granted() {
        let failed = Outcome::Failed("unavailable, no effect".into());
        let history = HistoryBuilder::default()
            .acquire("r", "a", 0, 10, failed)
            .logged_grant("r", "a", 0, 1);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_a_refused_resume_that_was_granted_unless_it_is_a_repeat() {
        let result = |is_repeat| {
            let refused = Outcome::TicketRefused {
                how: None,
                is_repeat,
            };
            let history = HistoryBuilder::default().logged_grant("r", "a", 0, 2);
            check(
                &history
                    .acquire("r", "a", 0, 10, refused)
                    .resuming(1)
                    .build(),
            )
        };
        assert!(matches!(result(false), CheckResult::Invalid(_)));
        assert!(matches!(result(true), CheckResult::Valid(_)));
    }

    #[test]
    fn rejects_a_refused_renewal_that_was_applied() {
        let history = HistoryBuilder::default()
            .renew("r", 1, 0, 10, refused())
            .logged_renewal(1);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn rejects_a_refused_release_that_was_applied() {
        let history = HistoryBuilder::default()
            .release("r", 1, 0, 10, refused())
            .logged_release("r", 1);
        assert!(matches!(check(&history.build()), CheckResult::Invalid(_)));
    }

    #[test]
    fn accepts_refusals_without_effect_and_unknown_operations_with_one() {
        let unknown = || Outcome::Unknown("lost".into());
        let history = HistoryBuilder::default()
            .acquire("r", "a", 0, 10, refused())
            .acquire("r", "b", 0, 0, unknown())
            .logged_grant("r", "b", 0, 2)
            .renew("r", 2, 20, 0, unknown())
            .logged_renewal(2)
            .release("r", 2, 30, 0, unknown())
            .logged_release("r", 2);
        assert_eq!(check(&history.build()), CheckResult::Valid(1));
    }
}
