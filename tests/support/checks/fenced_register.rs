//! FENCED-REGISTER: after the cluster's guard register has admitted a token, it never admits a lower one for the
//! same resource. It rejects no token without a reason, and it knows every token that was issued.

use std::collections::BTreeMap;

use super::{CheckResult, RunHistory};
use crate::history::{Invocation, Operation, Outcome, Timestamp, audit::token_of};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let mut by_resource: BTreeMap<&str, Vec<AdmitCall<'_>>> = BTreeMap::new();
    for op in &history.operations {
        if let Invocation::Admit { token } = op.invocation {
            let calls = by_resource.entry(&op.resource).or_default();
            calls.push(AdmitCall { op, token });
        }
    }
    let checked = by_resource.values().map(Vec::len).sum();
    if checked == 0 {
        return CheckResult::Unknown("no token was presented to the register".into());
    }
    let mut violations = Vec::new();
    for calls in by_resource.values_mut() {
        calls.sort_by_key(|call| call.op.invoked_at);
        violations.extend(admitted_after_higher(calls));
        violations.extend(unjustified_refusals(calls));
    }
    violations.extend(decreasing_marks(history));
    CheckResult::new(checked, violations)
}

struct AdmitCall<'a> {
    op: &'a Operation,
    token: u64,
}

/// Finds tokens that were admitted although a higher one had been admitted before the call.
fn admitted_after_higher(calls: &[AdmitCall<'_>]) -> Vec<String> {
    let mut responses: Vec<(Timestamp, u64)> = calls
        .iter()
        .filter(|call| call.op.outcome == Outcome::Admitted)
        .filter_map(|call| Some((call.op.completed_at?, call.token)))
        .collect();
    responses.sort_unstable();
    let mut admitted = responses.into_iter().peekable();
    let mut highest = 0;
    let mut violations = Vec::new();
    for call in calls {
        while let Some((_, token)) =
            admitted.next_if(|(completed_at, _)| *completed_at < call.op.invoked_at)
        {
            highest = highest.max(token);
        }
        if call.op.outcome == Outcome::Admitted && call.token < highest {
            violations.push(format!(
                "{} was admitted for {} after {highest} had been admitted",
                call.token, call.op.resource
            ));
        }
    }
    violations
}

/// Finds tokens that were rejected although no client had presented the required token, and issued tokens that
/// the register did not know.
fn unjustified_refusals(calls: &[AdmitCall<'_>]) -> Vec<String> {
    let mut violations = Vec::new();
    for call in calls {
        match call.op.outcome {
            Outcome::Stale(required) => {
                let before = calls.iter().take_while(|other| {
                    call.op
                        .completed_at
                        .is_none_or(|completed_at| other.op.invoked_at < completed_at)
                });
                let reason = before
                    .filter(|other| !other.op.has_no_effect())
                    .any(|other| other.token >= required);
                if !reason || call.token >= required {
                    violations.push(format!(
                        "{} was rejected for {}, but no call justifies the required token {required}",
                        call.token, call.op.resource
                    ));
                }
            }
            Outcome::NeverIssued => violations.push(format!(
                "{} was issued for {}, but the register did not know it",
                call.token, call.op.resource
            )),
            _ => {}
        }
    }
    violations
}

/// Finds log entries that did not increase a mark.
fn decreasing_marks(history: &RunHistory) -> Vec<String> {
    let mut marks: BTreeMap<&str, u64> = BTreeMap::new();
    let mut violations = Vec::new();
    let events = history.applied.events.iter();
    for (index, event) in events.filter(|(_, event)| event.event == "admitted") {
        let (mark, token) = (marks.entry(&event.resource).or_default(), token_of(event));
        if token <= *mark {
            violations.push(format!(
                "entry {index} changed the mark of {} from {mark} to {token}",
                event.resource
            ));
        }
        *mark = token;
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::HistoryBuilder;

    trait AdmitCalls {
        fn admit(self, token: u64, invoked: u64, completed: u64, outcome: Outcome) -> Self;
    }

    impl AdmitCalls for HistoryBuilder {
        fn admit(self, token: u64, invoked: u64, completed: u64, outcome: Outcome) -> Self {
            self.op(
                "r",
                Invocation::Admit { token },
                invoked,
                completed,
                outcome,
            )
        }
    }

    fn is_invalid(history: HistoryBuilder) -> bool {
        matches!(check(&history.build()), CheckResult::Invalid(_))
    }

    #[test]
    fn rejects_a_lower_token_after_a_higher_one() {
        let higher = || HistoryBuilder::default().admit(9, 0, 10, Outcome::Admitted);
        assert!(is_invalid(higher().admit(5, 20, 30, Outcome::Admitted)));
        let concurrent = higher().admit(5, 5, 30, Outcome::Admitted);
        assert_eq!(check(&concurrent.build()), CheckResult::Valid(2));
        let other_resource = Invocation::Admit { token: 5 };
        let other_resource = higher().op("s", other_resource, 20, 30, Outcome::Admitted);
        assert_eq!(check(&other_resource.build()), CheckResult::Valid(2));
    }

    #[test]
    fn rejects_an_unjustified_refusal() {
        let stale = |history: HistoryBuilder| history.admit(5, 20, 30, Outcome::Stale(9));
        assert!(is_invalid(stale(HistoryBuilder::default())));
        let failed = Outcome::Failed("no effect".into());
        assert!(is_invalid(stale(
            HistoryBuilder::default().admit(9, 0, 10, failed)
        )));
        assert!(is_invalid(stale(HistoryBuilder::default().admit(
            9,
            40,
            50,
            Outcome::Admitted
        ))));
        // A call without a response may have been admitted.
        let lost = Outcome::Unknown("lost".into());
        let history = stale(HistoryBuilder::default().admit(9, 0, 0, lost));
        assert_eq!(check(&history.build()), CheckResult::Valid(2));
    }

    #[test]
    fn rejects_an_unknown_token_that_was_issued() {
        assert!(is_invalid(HistoryBuilder::default().admit(
            5,
            0,
            10,
            Outcome::NeverIssued
        )));
    }

    #[test]
    fn rejects_a_decreasing_mark() {
        let history = |first: u64, then: u64| {
            HistoryBuilder::default()
                .admit(5, 0, 10, Outcome::Admitted)
                .logged_mark("r", first)
                .logged_mark("r", then)
        };
        assert!(is_invalid(history(9, 5)));
        assert!(is_invalid(history(9, 9)));
        assert_eq!(check(&history(5, 9).build()), CheckResult::Valid(1));
    }

    #[test]
    fn is_unknown_without_presented_tokens() {
        assert!(matches!(
            check(&HistoryBuilder::default().build()),
            CheckResult::Unknown(_)
        ));
    }
}
