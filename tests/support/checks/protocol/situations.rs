//! Counts the hard cases of the protocol, for SOMETIMES.

use std::{cmp::Ordering, collections::BTreeMap, time::Duration};

use fencepost_proto::v1::{
    EndedHow, LeftHow, WatchEventKind, admit_response, renew_outcome, resume_response,
    withdraw_response,
};

use super::{
    CallHistory,
    contact::knows_isolation,
    early::early_grant,
    failure::{DEADLINE_IN_QUEUE, is_recalled},
    fresh::{linearized_at, shows_own_grant},
    grace, key,
    model::number,
    resume_key,
    state::RequestStatus,
};
use crate::history::{
    audit::AuditLine,
    calls::{Call, Request, Response},
};

/// The reads that need a read barrier, by the names of their variants.
const READS: [&str; 8] = [
    "Inspect",
    "List",
    "Describe",
    "ListLocks",
    "ListContended",
    "History",
    "HighWater",
    "Watch",
];

/// Longer than the leader keeps a waiter without a call.
const LONG_WAIT: Duration = Duration::from_millis(2_500);

impl CallHistory<'_> {
    /// How often each situation occurred, including those that did not.
    pub fn situations(&self) -> BTreeMap<String, u64> {
        let mut counts = BTreeMap::new();
        let mut add = |group: &str, situations: &[(&'static str, bool)]| {
            for (situation, has_occurred) in situations {
                *counts.entry((group.to_owned(), *situation)).or_insert(0) +=
                    u64::from(*has_occurred);
            }
        };
        for line in &self.lines {
            add("entries", &self.entry_situations(line));
            add("queues", &self.queue_situations(line));
            add("tickets", &self.resume_entry_situations(line));
            add("revocations", &self.revocation_situations(line));
            let periods = grace::grace_periods(self, line);
            add(
                "queues",
                &grace::REASONS.map(|name| (name, periods.iter().any(|it| it.0 == name))),
            );
        }
        for call in self.calls {
            add("calls", &self.call_situations(call));
            add("waiting calls", &self.wait_situations(call));
            add("reads after a token", &self.after_token_situations(call));
            add("early grants", &self.early_grant_situations(call));
            add("responses", &response_situations(call));
            add("tickets", &self.resume_call_situations(call));
            let raced = self
                .spans_terms(call)
                .then(|| format!("{:?}", call.request));
            let is_read = |name: &str| {
                raced
                    .as_ref()
                    .is_some_and(|it| it.split('(').next() == Some(name))
            };
            add(
                "reads across a change of the leader",
                &READS.map(|name| (name, is_read(name))),
            );
        }
        let named = counts
            .into_iter()
            .map(|((group, name), times)| (format!("{group}: {name}"), times));
        named.collect()
    }

    fn early_grant_situations(&self, call: &Call) -> [(&'static str, bool); 2] {
        let token = early_grant(call).and_then(|(_, granted)| granted.token);
        let is_issued = token.map(|token| self.model.grants.contains_key(&token.value));
        [
            ("one comes true", is_issued == Some(true)),
            ("one is lost with its release", is_issued == Some(false)),
        ]
    }

    fn spans_terms(&self, call: &Call) -> bool {
        let term = |index| self.line(index).map(|line| line.term);
        let answered = linearized_at(self, call).and_then(term);
        answered.is_some() && answered != term(self.applied_by(call.sent_at))
    }

    fn after_token_situations(&self, call: &Call) -> [(&'static str, bool); 3] {
        let header = call.response().and_then(Response::header);
        let is_live = shows_own_grant(self, call);
        let term = |index| self.line(index).map(|line| line.term);
        let is_deposed =
            header.is_some_and(|it| term(it.applied_index) < term(self.applied_by(call.sent_at)));
        [
            ("the token is live", is_live),
            (
                "the token is not live",
                call.request.after_token() > 0 && header.is_some() && !is_live,
            ),
            ("a deposed leader answers", is_live && is_deposed),
        ]
    }

    fn entry_situations(&self, line: &AuditLine) -> [(&'static str, bool); 10] {
        let (step, command) = (self.step(line.index), &line.command);
        let before = self.model.status(&command.request_id, line.index - 1);
        let has_tombstone = matches!(before, Some((_, RequestStatus::Tombstone(_))));
        let is_from_snapshot =
            before.is_some_and(|(since, _)| self.has_skipped(None, since - 1, line.seen_at));
        let has = |kind| step.events.iter().any(|event| event.kind() == kind);
        let has_left = matches!(before, Some((_, RequestStatus::Left(LeftHow::Withdrawn))));
        [
            (
                "a late copy meets a tombstone",
                has_tombstone && step.result == "left",
            ),
            (
                "a later attempt passes a tombstone",
                has_tombstone && step.result != "left",
            ),
            ("a late copy after a withdrawal", has_left),
            (
                "a late copy after the end of its grant",
                step.is_copy && step.result == "ended",
            ),
            (
                "a late copy after a refusal",
                step.is_copy && step.result == "held",
            ),
            (
                "a request id from a snapshot",
                is_from_snapshot && !has_tombstone,
            ),
            (
                "a tombstone from a snapshot",
                is_from_snapshot && has_tombstone,
            ),
            (
                "a waiter replaces its request",
                has(WatchEventKind::PlaceSuperseded),
            ),
            (
                "a queue is served after several expiries",
                command.op == "promote",
            ),
            (
                "an expiry loses to a renewal or a release",
                command.op == "expire" && step.events.is_empty(),
            ),
        ]
    }

    fn queue_situations(&self, line: &AuditLine) -> [(&'static str, bool); 6] {
        let (step, command, before) = (
            self.step(line.index),
            &line.command,
            self.state(line.index - 1),
        );
        let mut places = command.places.iter().flatten();
        let is_overtaken = command.how == "detached"
            && places.any(|it| step.state.waiter(&it.request_id).is_some());
        let known = before.waiter(&command.request_id).filter(|_| step.is_copy);
        let order = known.map(|waiter| command.attempt.cmp(&Some(waiter.attempt)));
        let finds_free = command.op == "acquire"
            && !step.events.is_empty()
            && !before.grants.contains_key(&command.resource);
        let head = before
            .queue(&command.resource)
            .first()
            .filter(|_| finds_free);
        let is_head = head.map(|head| head.holder == command.holder);
        [
            ("a detachment comes after a later attempt", is_overtaken),
            (
                "a waiter returns with the same attempt",
                order == Some(Ordering::Equal),
            ),
            (
                "a copy comes after a later attempt",
                order == Some(Ordering::Less),
            ),
            ("a request comes before a promotion", is_head == Some(false)),
            (
                "the first waiter asks again before its promotion",
                is_head == Some(true),
            ),
            ("a promotion comes too late", step.result == "nothing"),
        ]
    }

    fn revocation_situations(&self, line: &AuditLine) -> [(&'static str, bool); 11] {
        let (step, command, before) = (
            self.step(line.index),
            &line.command,
            self.state(line.index - 1),
        );
        let pending = |token: u64| before.grant(token).filter(|live| live.is_revoked());
        let named = before.grant(number(&command.token));
        let begun = named.filter(|_| command.op == "begin_revocation");
        let mut ends = step
            .events
            .iter()
            .filter(|it| it.kind() == WatchEventKind::Revoked);
        let completed = ends.find_map(|it| pending(it.token?.value));
        let is_completed_by = |op| completed.is_some() && command.op == op;
        let began_at = completed.and_then(|live| self.model.grants[&live.token.value].revoked_at);
        let mut renewals = command.renewals.iter().flatten();
        let own = before.grants.get(&command.resource).filter(|live| {
            live.is_revoked() && live.message.holder == command.holder && !step.is_copy
        });
        [
            (
                "of a working holder",
                begun.is_some() && step.result == "pending",
            ),
            (
                "of an unclaimed grant",
                begun.is_some_and(|it| it.after_wait && it.message.renewals == 0),
            ),
            (
                "of a finished minimum hold",
                begun.is_some_and(|it| it.message.finished),
            ),
            (
                "a renewal comes too late",
                renewals.any(|it| pending(number(&it.token)).is_some()),
            ),
            ("the holder asks again", own.is_some()),
            ("completed by a release", is_completed_by("release")),
            ("completed by a last renewal", is_completed_by("finish")),
            ("completed by an expiry", is_completed_by("expire")),
            ("completed by the operator", is_completed_by("revoke")),
            (
                "completed by a later leader",
                began_at
                    .and_then(|index| self.line(index))
                    .is_some_and(|it| it.term < line.term),
            ),
            (
                "pending in a snapshot",
                began_at.is_some_and(|index| self.has_skipped(None, index - 1, line.seen_at)),
            ),
        ]
    }

    fn resume_entry_situations(&self, line: &AuditLine) -> [(&'static str, bool); 7] {
        let (command, before) = (&line.command, self.state(line.index - 1));
        let ticket = self
            .resumes
            .get(&command.request_id)
            .map(|copies| copies[0].1.token);
        let is = |result| ticket.is_some() && self.step(line.index).result == result;
        let live = ticket.and_then(|token| before.grant(token));
        let sender = ticket.and_then(|token| self.model.grants.get(&token));
        let status = self.model.status(&command.request_id, line.index - 1);
        [
            (
                "a resume with waiters",
                is("granted") && before.queue_len(&command.resource) > 0,
            ),
            (
                "a resumed grant is resumed",
                is("granted") && sender.is_some_and(|it| self.resumes.contains_key(&it.request)),
            ),
            (
                "a ticket of an earlier leader is resumed",
                live.is_some_and(|it| it.token.term < line.term),
            ),
            (
                "a ticket ends after the check, and the resource is free",
                is("granted") && live.is_none(),
            ),
            (
                "a ticket ends after the check, and a rival has the resource",
                is("held"),
            ),
            ("a resume meets a tombstone", is("left")),
            (
                "a later attempt passes a tombstone",
                is("granted") && status.is_some(),
            ),
        ]
    }

    fn resume_call_situations(&self, call: &Call) -> [(&'static str, bool); 9] {
        use resume_response::Outcome::{Granted, Refused};
        let (sent, got) = match (&call.request, call.response()) {
            (Request::Resume(sent), Some(Response::Resume(got))) => (Some(sent), got.outcome),
            _ => (None, None),
        };
        let is_refused = |how| matches!(got, Some(Refused(it)) if it.how() == how);
        let status = sent.and_then(|sent| self.model.status(&resume_key(sent), u64::MAX));
        let was_granted = matches!(status, Some((_, RequestStatus::Granted(_))));
        let is_duplicate = is_refused(EndedHow::Superseded) && !was_granted;
        let end = sent.and_then(|sent| self.model.grants.get(&sent.token)?.end.as_ref());
        let live = sent.and_then(|sent| {
            self.state(self.applied_by(call.closed_at))
                .grant(sent.token)
        });
        let pending = end.and_then(|(index, _)| self.line(*index));
        let pending = pending.filter(|line| is_duplicate && call.sent_at < line.seen_at);
        let has_left = pending.is_some_and(|line| {
            let mut calls = self
                .resumes
                .get(&line.command.request_id)
                .into_iter()
                .flatten();
            calls.all(|(call, _)| call.closed_at < line.seen_at)
        });
        [
            ("a duplicate comes during the commit", pending.is_some()),
            (
                "a duplicate waits for a resume whose caller has left",
                has_left,
            ),
            (
                "a duplicate across a change of the leader",
                is_duplicate && self.spans_terms(call),
            ),
            (
                "a retry gets its grant again",
                matches!(got, Some(Granted(it)) if it.replayed),
            ),
            (
                "a retry after the end of its grant",
                was_granted && matches!(got, Some(Refused(_))),
            ),
            (
                "a released ticket is refused",
                !was_granted && is_refused(EndedHow::Released),
            ),
            (
                "a revoked ticket is refused",
                !was_granted && is_refused(EndedHow::Revoked),
            ),
            (
                "a ticket is refused while its revocation is pending",
                is_refused(EndedHow::Revoked) && live.is_some(),
            ),
            (
                "an expired ticket is refused",
                !was_granted && is_refused(EndedHow::Expired),
            ),
        ]
    }

    fn wait_situations(&self, call: &Call) -> [(&'static str, bool); 5] {
        let copies = match &call.request {
            Request::Acquire(sent) => &self.copies[&key(sent)][..],
            _ => &[],
        };
        let overlap = copies.iter().find(|(later, _)| {
            call.sent_at < later.sent_at && later.sent_at + LONG_WAIT < call.closed_at
        });
        let is_same_node = overlap.map(|(later, _)| later.node == call.node);
        let says = |text| call.failure().is_some_and(|it| it.message.contains(text));
        [
            (
                "half-open after a retry at the same node",
                is_same_node == Some(true),
            ),
            (
                "half-open after a retry at another node",
                is_same_node == Some(false),
            ),
            ("recalled after an abandoned grant", is_recalled(call)),
            (
                "unacknowledged in the queue",
                says("leader while the call waited"),
            ),
            (
                "unacknowledged on the way to the queue",
                says("leader while the call entered"),
            ),
        ]
    }

    fn call_situations(&self, call: &Call) -> [(&'static str, bool); 10] {
        let has_waited_long = match &call.request {
            Request::Acquire(sent) if call.closed_at - call.sent_at > LONG_WAIT => {
                let state = self.state(self.applied_by(call.sent_at + LONG_WAIT));
                state.waiter(&key(sent)).is_some()
            }
            _ => false,
        };
        let fails = |reason| call.failure().is_some_and(|it| it.reason == reason);
        let is_later_page = !call.request.page_token().is_empty() && call.response().is_some();
        let is_queue = matches!(call.request, Request::Describe(_));
        [
            ("a waiter stays connected for 2.5 s", has_waited_long),
            (
                "a deadline passes in the queue",
                call.failure()
                    .is_some_and(|it| it.message.contains(DEADLINE_IN_QUEUE)),
            ),
            (
                "before the first fault",
                self.circumstances.healthy.contains(&call.sent_at),
            ),
            (
                "at a node that is isolated for 2 s",
                knows_isolation(self, call, call.sent_at),
            ),
            ("a later page of a list", is_later_page && !is_queue),
            ("a later page of a queue", is_later_page && is_queue),
            (
                "a request id with other parameters",
                fails("REQUEST_ID_REUSED"),
            ),
            ("a request that is too old", fails("TOO_OLD")),
            ("a revocation for another resource", fails("REFUSED")),
            ("a cursor that a node lacks", fails("HISTORY_LOST")),
        ]
    }
}

fn response_situations(call: &Call) -> [(&'static str, bool); 8] {
    use renew_outcome::Outcome::Renewed;
    use withdraw_response::Outcome::{Granted, Stale};
    let response = call.response();
    let withdrawal = match response {
        Some(Response::Withdraw(got)) => got.outcome.as_ref(),
        _ => None,
    };
    let (is_once, admission) = match (&call.request, response) {
        (Request::Admit(sent), Some(Response::Admit(got))) => (sent.once, got.outcome.as_ref()),
        _ => (false, None),
    };
    let is_used = matches!(admission, Some(admit_response::Outcome::Stale(it)) if it.required == it.presented + 1);
    let is_mixed = matches!(response, Some(Response::Renew(got)) if {
        let renewed = got.outcomes.iter().filter(|it| matches!(it.outcome, Some(Renewed(_))));
        (1..got.outcomes.len()).contains(&renewed.count())
    });
    let is_partial =
        matches!(response, Some(Response::History(got)) if got.complete_since_unix_ms > 0);
    [
        (
            "a withdrawal comes after the grant",
            matches!(withdrawal, Some(Granted(_))),
        ),
        (
            "a withdrawal comes after a later attempt",
            matches!(withdrawal, Some(Stale(_))),
        ),
        ("only some renewals of a call succeed", is_mixed),
        ("a token for one use comes again", is_once && is_used),
        (
            "a token was never issued",
            matches!(admission, Some(admit_response::Outcome::Ahead(_))),
        ),
        (
            "a token is reported",
            matches!(response, Some(Response::Report(_))),
        ),
        (
            "an operator raises the floor",
            matches!(response, Some(Response::RaiseFloor(_))),
        ),
        ("the past grants begin at a snapshot", is_partial),
    ]
}
