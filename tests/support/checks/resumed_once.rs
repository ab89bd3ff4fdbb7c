//! RESUMED-ONCE: of all requests that resume one ticket, at most one is granted.
//!
//! - Its token is higher than the ticket's, the ticket had not ended before its call, and its entry removes no waiter. FIFO
//!   checks the order of the waiters.
//! - A refusal is true: the ticket had ended in the way that it names, or its revocation was pending. If the request itself
//!   had a grant, the same holds for that one. A refusal is also final: no later entry grants a request for this ticket.
//!
//! No run lasts long enough between the end of a ticket and its last resume for the cluster to forget how it ended.

use std::collections::{BTreeMap, HashMap, HashSet};

use super::{CheckResult, RunHistory};
use crate::history::{Operation, Outcome, applied::EndReason};

/// A grant to a resume.
#[derive(Clone, Copy)]
struct Resumed<'a> {
    op: &'a Operation,
    token: u64,
    index: u64,
}

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let resumes = || {
        history
            .operations
            .iter()
            .filter_map(|op| Some((op.ticket()?, op)))
    };
    let by_request: HashMap<_, _> = resumes().map(|it| (it.1.request_id(), it)).collect();
    let answered = resumes().filter_map(|(ticket, op)| {
        let granted = op.grant()?;
        Some((ticket, op, granted.token, granted.index))
    });
    let logged = history.applied.grants.iter().filter_map(|grant| {
        let (ticket, op) = *by_request.get(&Some(grant.request_id.as_str()))?;
        Some((ticket, op, grant.token, grant.index))
    });
    let mut by_ticket = BTreeMap::<u64, Vec<Resumed>>::new();
    for (ticket, op, token, index) in answered.chain(logged) {
        let grants = by_ticket.entry(ticket).or_default();
        let is_same = |it: &Resumed| (it.op.request_id(), it.token) == (op.request_id(), token);
        if !grants.iter().any(is_same) {
            grants.push(Resumed { op, token, index });
        }
    }
    let departures = history
        .applied
        .events
        .iter()
        .filter(|(_, event)| event.event == "left");
    let departures = departures.map(|(index, _)| *index).collect();
    let mut violations = Vec::new();
    for (ticket, grants) in &by_ticket {
        if let Some(why) = judge_grants(history, *ticket, grants, &departures) {
            let grants = Vec::from_iter(grants.iter().map(|it| (it.token, it.index, it.op)));
            violations.push(format!("ticket {ticket} {why}: {grants:?}"));
        }
    }
    for (ticket, op) in resumes() {
        let grants = by_ticket.get(&ticket).map_or(&[][..], Vec::as_slice);
        if let Outcome::TicketRefused { how, .. } = op.outcome
            && let Some(why) = judge_refusal(history, ticket, grants, op, how)
        {
            violations.push(format!("ticket {ticket} {why}: {op:?}"));
        }
    }
    CheckResult::new(resumes().count(), violations)
}

/// `departures` are the entries in which a waiter left its queue.
fn judge_grants(
    history: &RunHistory,
    ticket: u64,
    grants: &[Resumed],
    departures: &HashSet<u64>,
) -> Option<&'static str> {
    let [grant] = grants else {
        return Some("was resumed more than once");
    };
    let end = history.applied.ends.get(&ticket);
    let ended_by = end.and_then(|(_, index)| history.timeline.not_after(*index));
    if grant.token <= ticket {
        Some("was resumed without a higher token")
    } else if ended_by.is_some_and(|at| at < grant.op.invoked_at) {
        Some("had ended before the call that resumed it")
    } else {
        departures
            .contains(&grant.index)
            .then_some("was resumed at the cost of a waiter")
    }
}

fn judge_refusal(
    history: &RunHistory,
    ticket: u64,
    grants: &[Resumed],
    op: &Operation,
    how: Option<EndReason>,
) -> Option<&'static str> {
    // The client library does not show the index. LIN still checks that the ticket had ended.
    let applied = op.applied_index?;
    if grants.iter().any(|grant| grant.index > applied) {
        return Some("was resumed after a refusal");
    }
    let own = grants
        .iter()
        .find(|grant| grant.op.request_id() == op.request_id());
    let token = own.map_or(ticket, |own| own.token);
    let log = &history.applied;
    let pending = log.pending_revocations.get(&token);
    let end = pending
        .map(|index| (EndReason::Revoked, *index))
        .or(log.ends.get(&token).copied());
    match end.filter(|(_, index)| *index <= applied) {
        None => Some("was refused while its grant was live"),
        Some((reason, _)) => (how != Some(reason)).then_some("was refused with a wrong cause"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::HistoryBuilder;

    /// Its token is 1.
    fn ticket() -> HistoryBuilder {
        HistoryBuilder::default()
            .logged_grant("r", "a", 0, 1)
            .grant("r", "a", 0, 10, 1)
    }

    fn resumed() -> HistoryBuilder {
        let history = ticket().logged_takeover("r", "a", 20, 1, 2);
        history.grant("r", "a", 20, 30, 2).resuming(1)
    }

    fn refuse(history: HistoryBuilder, invoked: u64, how: EndReason) -> HistoryBuilder {
        let refused = Outcome::TicketRefused {
            how: Some(how),
            is_repeat: true,
        };
        history.acquire("r", "a", invoked, 90, refused).resuming(1)
    }

    fn lose_response(history: HistoryBuilder, invoked: u64) -> HistoryBuilder {
        let lost = Outcome::Unknown("lost".into());
        history.acquire("r", "a", invoked, 0, lost).resuming(1)
    }

    #[track_caller]
    fn assert_rejects(history: HistoryBuilder, why: &str) {
        let result = check(&history.build());
        let is_named =
            matches!(&result, CheckResult::Invalid(all) if all.len() == 1 && all[0].contains(why));
        assert!(is_named, "{result}");
    }

    #[test]
    fn accepts_one_grant_a_refusal_and_a_chain() {
        let history = refuse(resumed(), 21, EndReason::Superseded);
        let history = lose_response(history, 22).logged_takeover("r", "a", 100, 2, 3);
        let history = history.grant("r", "a", 100, 110, 3).resuming(2);
        assert_eq!(check(&history.build()), CheckResult::Valid(4));
    }

    #[test]
    fn rejects_a_second_grant_in_a_response_or_in_the_log() {
        let answered = resumed().grant("r", "a", 21, 40, 3).resuming(1);
        assert_rejects(answered, "more than once");
        let logged = lose_response(resumed(), 21).logged_takeover("r", "a", 21, 2, 3);
        assert_rejects(logged, "more than once");
    }

    #[test]
    fn rejects_the_token_of_the_ticket() {
        assert_rejects(
            ticket().grant("r", "a", 20, 30, 1).resuming(1),
            "higher token",
        );
    }

    #[test]
    fn a_ticket_may_end_during_the_call_but_not_before() {
        let resumed_at = |invoked| {
            // The response to `b` shows the release.
            let history = ticket()
                .logged_release("r", 1)
                .logged_grant("s", "b", 20, 3);
            let history = history
                .grant("s", "b", 20, 30, 3)
                .logged_grant("r", "a", invoked, 4);
            history.grant("r", "a", invoked, 50, 4).resuming(1)
        };
        assert_eq!(check(&resumed_at(29).build()), CheckResult::Valid(1));
        assert_rejects(resumed_at(31), "before the call");
    }

    #[test]
    fn rejects_a_resume_that_removes_a_waiter() {
        let events = r#","events":[{"event":"left","resource":"r","holder":"b"},{"event":"granted","resource":"r","holder":"a","token":"2","request_id":"a@20"}]"#;
        assert_rejects(lose_response(ticket().logged(events), 20), "a waiter");
    }

    #[test]
    fn rejects_a_refusal_that_is_not_true() {
        let early = refuse(ticket(), 20, EndReason::Released).logged_release("r", 1);
        assert_rejects(early, "was live");
        assert_rejects(refuse(resumed(), 21, EndReason::Expired), "wrong cause");
    }

    #[test]
    fn rejects_a_refusal_that_is_not_final() {
        let history = lose_response(ticket(), 20).logged_release("r", 1);
        let history = refuse(history, 21, EndReason::Released);
        assert_rejects(history.logged_grant("r", "a", 20, 3), "after a refusal");
    }

    #[test]
    fn a_repeat_is_refused_only_after_the_end_of_its_grant() {
        let granted = || ticket().logged_takeover("r", "a", 20, 1, 2);
        assert_rejects(refuse(granted(), 20, EndReason::Superseded), "was live");
        let history = refuse(granted().logged_release("r", 2), 20, EndReason::Released);
        assert_eq!(check(&history.build()), CheckResult::Valid(1));
    }
}
