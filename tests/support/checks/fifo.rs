//! FIFO: waiters are granted in the order in which the log queued them, unless they leave the queue.
//!
//! The check replays the queue of each resource from the log. The positions must match the log, and every grant
//! from the queue must go to its head. A holder that queues again with a new request id keeps its place: one entry
//! removes the old request as superseded and queues the new one.
//!
//! Whether a waiter had to leave depends on its calls and on the time: ATTACHED and DEADLINE in
//! [`protocol`](super::protocol) judge that.

use std::collections::BTreeMap;

use super::{CheckResult, RunHistory};
use crate::history::audit::{AuditEvent, token_of};

pub(super) fn check(history: &RunHistory) -> CheckResult {
    let log = &history.applied;
    if let Some(missing) = log.missing_indexes.first() {
        let missing_indexes = log.missing_indexes.len();
        return CheckResult::Unknown(format!(
            "{missing_indexes} entries are in no audit log, the first is {missing}"
        ));
    }
    let mut queues: BTreeMap<&str, Queue> = BTreeMap::new();
    let (mut checked, mut violations) = (0, Vec::new());
    for (index, event) in &log.events {
        let queue = queues.entry(&event.resource).or_default();
        checked += usize::from(event.event == "queued" || event.after_wait == Some(true));
        if let Err(error) = queue.apply(*index, event) {
            violations.push(format!("entry {index}, {}: {error}", event.resource));
        }
    }
    CheckResult::new(checked, violations)
}

/// The holder and the waiters of one resource.
#[derive(Default)]
struct Queue<'a> {
    current_grant: Option<(u64, &'a str)>,
    waiters: Vec<Waiter<'a>>,
    index: u64,
}

struct Waiter<'a> {
    request: &'a str,
    holder: &'a str,
    /// Superseded. The same entry queues its replacement.
    replaced: bool,
}

impl<'a> Queue<'a> {
    fn apply(&mut self, index: u64, event: &'a AuditEvent) -> Result<(), String> {
        if index != self.index {
            self.waiters.retain(|waiter| !waiter.replaced);
            self.index = index;
        }
        match event.event.as_str() {
            "queued" => self.on_queued(event),
            "left" => self.on_left(event),
            "granted" => self.on_granted(event),
            "released" | "expired" | "revoked" | "superseded" => {
                self.current_grant = self
                    .current_grant
                    .filter(|(token, _)| *token != token_of(event));
                // The holder keeps the resource, so its new grant bypasses no waiter.
                if event.event == "superseded" {
                    self.current_grant = Some((token_of(event), &event.holder));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn on_queued(&mut self, event: &'a AuditEvent) -> Result<(), String> {
        let waiter = Waiter {
            request: &event.request_id,
            holder: &event.holder,
            replaced: false,
        };
        let is_own = |waiter: &Waiter| waiter.replaced && waiter.holder == event.holder;
        let position = match self.waiters.iter().position(is_own) {
            Some(position) => {
                self.waiters[position] = waiter;
                position
            }
            None => {
                self.waiters.push(waiter);
                self.waiters.len() - 1
            }
        };
        let reported = event.position as usize;
        if reported == position + 1 {
            return Ok(());
        }
        Err(format!(
            "{} was queued at position {reported} instead of {}",
            event.holder,
            position + 1
        ))
    }

    fn on_left(&mut self, event: &AuditEvent) -> Result<(), String> {
        let found = self
            .waiters
            .iter()
            .position(|waiter| waiter.request == event.request_id && !waiter.replaced);
        let Some(position) = found else {
            return Err(format!(
                "{} left a queue that did not contain it",
                event.holder
            ));
        };
        if event.how == "superseded" {
            self.waiters[position].replaced = true;
        } else {
            self.waiters.remove(position);
        }
        Ok(())
    }

    fn on_granted(&mut self, event: &'a AuditEvent) -> Result<(), String> {
        let (previous, holder) = (self.current_grant, event.holder.as_str());
        self.current_grant = Some((token_of(event), holder));
        let head = self.waiters.first();
        if event.after_wait == Some(true) {
            let is_head = head.is_some_and(|head| head.request == event.request_id);
            let found = self
                .waiters
                .iter()
                .position(|waiter| waiter.request == event.request_id);
            self.waiters
                .retain(|waiter| waiter.request != event.request_id);
            return match found {
                _ if is_head => Ok(()),
                Some(position) => Err(format!(
                    "{holder} was granted from position {}",
                    position + 1
                )),
                None => Err(format!(
                    "{holder} was granted from a queue that did not contain it"
                )),
            };
        }
        let is_own = previous.is_some_and(|(_, holder_before)| holder_before == holder);
        let is_own_head = head.is_some_and(|head| head.replaced && head.holder == holder);
        if is_own || is_own_head || head.is_none() {
            return Ok(());
        }
        let waiting = self.waiters.len();
        Err(format!("{holder} was granted before {waiting} waiters"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::builder::HistoryBuilder;

    /// `a` holds the resource, `b` and `c` wait.
    fn queue() -> HistoryBuilder {
        HistoryBuilder::default()
            .logged_grant("r", "a", 0, 1)
            .logged_queued("r", "b", 10, 1)
            .logged_queued("r", "c", 20, 2)
    }

    fn is_invalid(history: HistoryBuilder) -> bool {
        matches!(check(&history.build()), CheckResult::Invalid(v) if v.len() == 1)
    }

    #[test]
    fn rejects_a_grant_to_the_second_waiter() {
        let history = queue().logged_release("r", 1);
        assert!(is_invalid(
            history.logged_waited_grant("r", "c", 20, 5, 1_000)
        ));
    }

    #[test]
    fn rejects_a_grant_that_bypasses_the_queue() {
        let history = queue().logged_release("r", 1);
        assert!(is_invalid(history.logged_grant("r", "d", 40, 5)));
    }

    #[test]
    fn rejects_a_new_waiter_in_the_middle_of_the_queue() {
        assert!(is_invalid(queue().logged_queued("r", "d", 30, 2)));
    }

    #[test]
    fn rejects_a_queue_grant_to_a_waiter_that_left() {
        let history = queue().logged_left("r", "b", 10, "withdrawn");
        let history = history.logged_release("r", 1);
        assert!(is_invalid(
            history.logged_waited_grant("r", "b", 10, 6, 1_000)
        ));
    }

    #[test]
    fn rejects_leaving_twice() {
        let history = queue().logged_left("r", "b", 10, "detached");
        assert!(is_invalid(history.logged_left("r", "b", 10, "waited_out")));
    }

    #[test]
    fn is_unknown_if_entries_are_missing() {
        let missing = r#"{"kind":"entry","term":1,"index":2,"hash":"h"}"#;
        let result =
            check(&HistoryBuilder::default().build_with_audits([missing, missing, missing]));
        assert!(matches!(result, CheckResult::Unknown(_)));
    }

    #[test]
    fn accepts_waiters_that_are_granted_in_order_or_leave() {
        let history = queue()
            .logged_release("r", 1)
            .logged_waited_grant("r", "b", 10, 5, 1_000)
            .logged_left("r", "c", 20, "waited_out")
            .logged_release("r", 5)
            .logged_grant("r", "d", 40, 8);
        assert_eq!(check(&history.build()), CheckResult::Valid(3));
    }

    #[test]
    fn accepts_repeated_requests_of_a_holder_and_a_waiter() {
        let again = r#","events":[{"event":"left","resource":"r","holder":"b","request_id":"b@10","how":"superseded"},{"event":"queued","resource":"r","holder":"b","request_id":"b@30","position":1}]"#;
        let superseded = r#","events":[{"event":"superseded","resource":"r","holder":"a","token":"1"},{"event":"granted","resource":"r","holder":"a","token":"5","request_id":"a@50"}]"#;
        let history = queue().logged(again).logged(superseded);
        let history = history.logged_release("r", 5);
        let history = history.logged_waited_grant("r", "b", 30, 7, 1_000);
        assert_eq!(check(&history.build()), CheckResult::Valid(4));
    }
}
