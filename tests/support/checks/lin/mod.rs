//! LIN: the history of each resource is linearizable. There is a sequential order of all operations, each between its
//! invocation and its completion, in which a model of a fenced mutex with leases and a queue gives the same responses.
//!
//! In this order, a lease can expire only after the TTL has passed since the invocation of the last renewal that may
//! have taken effect. A result does not depend on the order of the applied log, because the history must be consistent
//! for the clients. The log resolves operations without a response, and says which order to try first.
//!
//! The tests run about eight concurrent clients for each resource, so the search ends. The result is *unknown* if it
//! takes too many steps.

mod model;
mod search;
#[cfg(test)]
mod stateright_comparison;
mod timed_actions;

use self::search::{SearchResult, search};
use super::{CheckResult, RunHistory};
use crate::history::Outcome;

/// The maximum number of steps for one resource. A linearizable history needs a few for each action.
const STEPS_MAX: usize = 200_000;

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let is_unknown = |outcome: &Outcome| matches!(outcome, Outcome::Unknown(_));
    let has_unknown = history.operations.iter().any(|op| is_unknown(&op.outcome));
    let log = &history.applied;
    if has_unknown && (log.entries == 0 || !log.missing_indexes.is_empty()) {
        let missing_indexes = log.missing_indexes.len();
        return CheckResult::Unknown(format!(
            "{missing_indexes} entries are in no audit log, so unknown operations cannot be resolved"
        ));
    }
    let (mut checked, mut violations, mut unknown) = (0, Vec::new(), Vec::new());
    for (resource, actions) in timed_actions::by_resource(history) {
        checked += actions.len();
        match search(actions, STEPS_MAX) {
            SearchResult::Linearizable => {}
            SearchResult::NotLinearizable(why) => violations.push(format!("{resource}: {why}")),
            SearchResult::OutOfSteps => unknown.push(resource),
        }
    }
    if violations.is_empty() && !unknown.is_empty() {
        let resources = unknown.join(", ");
        return CheckResult::Unknown(format!("no result after {STEPS_MAX} steps for {resources}"));
    }
    CheckResult::new(checked, violations)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{checks::builder::HistoryBuilder, history::Invocation};

    fn is_invalid(history: HistoryBuilder) -> bool {
        matches!(check(&history.build()), CheckResult::Invalid(_))
    }

    fn lost() -> Outcome {
        Outcome::Unknown("lost".into())
    }

    #[test]
    fn rejects_two_holders_within_a_lease() {
        let history = HistoryBuilder::default().grant("r", "a", 0, 10, 70);
        assert!(is_invalid(history.grant("r", "b", 900, 999, 71)));
    }

    #[test]
    fn rejects_a_grant_before_the_release() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .grant("r", "b", 100, 199, 71)
            .release("r", 70, 200, 210, Outcome::Released);
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_a_grant_during_a_renewed_lease() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .renew("r", 70, 500, 510, Outcome::Renewed)
            .grant("r", "b", 1_100, 1_499, 71);
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_a_grant_during_a_lease_that_a_lost_renewal_extended() {
        let history = HistoryBuilder::default()
            .logged_grant("r", "a", 0, 1)
            .logged_renewal(1)
            .logged_grant("r", "b", 1_100, 3)
            .grant("r", "a", 0, 10, 1)
            .renew("r", 1, 500, 0, lost())
            .grant("r", "b", 1_100, 1_499, 3);
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_a_refusal_after_the_release() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .release("r", 70, 20, 30, Outcome::Released)
            .acquire("r", "b", 40, 50, Outcome::HeldByOther(70));
        assert!(is_invalid(history));
    }

    #[test]
    fn rejects_a_stale_read_and_a_renewal_after_the_release() {
        let history = || HistoryBuilder::default().grant("r", "a", 0, 10, 70);
        let seen = Outcome::Inspected(None);
        assert!(is_invalid(history().op(
            "r",
            Invocation::Inspect,
            20,
            30,
            seen
        )));
        let released = history().release("r", 70, 20, 30, Outcome::Released);
        assert!(is_invalid(released.renew(
            "r",
            70,
            40,
            50,
            Outcome::Renewed
        )));
    }

    #[test]
    fn a_resume_needs_a_ticket_that_is_live_during_its_call() {
        let resumed_at = |invoked| {
            HistoryBuilder::default()
                .grant("r", "a", 0, 10, 70)
                .release("r", 70, 20, 30, Outcome::Released)
                .grant("r", "a", invoked, 50, 71)
                .resuming(70)
        };
        assert!(!is_invalid(resumed_at(25)));
        assert!(is_invalid(resumed_at(35)));
    }

    #[test]
    fn rejects_the_refusal_of_a_live_ticket() {
        let refused_at = |completed| {
            let refused = Outcome::TicketRefused {
                how: None,
                is_repeat: false,
            };
            let history = HistoryBuilder::default().grant("r", "a", 0, 10, 70);
            history
                .acquire("r", "a", 20, completed, refused)
                .resuming(70)
        };
        assert!(is_invalid(refused_at(999)));
        assert!(!is_invalid(refused_at(1_000)));
    }

    #[test]
    fn rejects_a_queue_grant_during_the_lease_of_the_holder() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .grant_after_wait("r", "b", 20, 500, 71);
        assert!(is_invalid(history));
    }

    #[test]
    fn is_unknown_if_the_log_cannot_resolve_unknown_operations() {
        let history = HistoryBuilder::default().acquire("r", "a", 0, 0, lost());
        assert!(matches!(check(&history.build()), CheckResult::Unknown(_)));
    }

    #[test]
    fn accepts_grants_after_expiries_releases_and_lost_responses() {
        let history = HistoryBuilder::default()
            .logged_grant("r", "a", 0, 1)
            .logged_release("r", 1)
            .logged_grant("r", "b", 40, 3)
            .logged_expiry(3, 0)
            .logged_grant("r", "c", 900, 5)
            .grant("r", "a", 0, 10, 1)
            .release("r", 1, 20, 0, lost())
            .acquire("r", "b", 40, 0, lost())
            .acquire("r", "c", 60, 70, Outcome::HeldByOther(3))
            .grant("r", "c", 900, 1_041, 5)
            .op(
                "r",
                Invocation::Inspect,
                1_050,
                1_060,
                Outcome::Inspected(Some(5)),
            );
        assert!(matches!(check(&history.build()), CheckResult::Valid(_)));
    }

    #[test]
    fn accepts_a_queue_that_is_granted_in_order() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .grant_after_wait("r", "b", 20, 110, 71)
            .grant_after_wait("r", "c", 21, 1_200, 72)
            .release("r", 70, 100, 105, Outcome::Released)
            .renew("r", 71, 120, 130, Outcome::Renewed);
        let result = check(&history.build());
        assert!(matches!(result, CheckResult::Valid(_)), "{result}");
    }

    /// All waiting calls are answered at the end, the last one first, so only the log tells the order of the queue.
    #[test]
    fn finds_the_order_of_a_long_queue_in_the_log() {
        let waiters: Vec<String> = (1..=12).map(|n| format!("waiter-{n}")).collect();
        let mut history = HistoryBuilder::default()
            .logged_grant("r", "a", 0, 1)
            .grant("r", "a", 0, 10, 1);
        for (waiter, position) in waiters.iter().zip(1..) {
            history = history.logged_queued("r", waiter, 20, position);
        }
        for (waiter, n) in waiters.iter().zip(1..) {
            let token = history.next_index();
            history = history
                .logged_waited_grant("r", waiter, 20, token, 1_000)
                .grant_after_wait("r", waiter, 20, 20_000 - n, token);
        }
        let result = check(&history.build());
        assert_eq!(result, CheckResult::Valid(25));
    }

    #[test]
    fn accepts_a_renewal_concurrent_with_a_release() {
        let history = HistoryBuilder::default()
            .grant("r", "a", 0, 10, 70)
            .renew("r", 70, 20, 60, Outcome::Renewed)
            .release("r", 70, 20, 60, Outcome::Released);
        assert_eq!(check(&history.build()), CheckResult::Valid(3));
    }
}
