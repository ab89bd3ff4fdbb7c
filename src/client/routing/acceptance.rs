//! The permits of requests that may get no response for long: waiters, and those whose callers have left. Pure: the
//! time is an argument.
//!
//! If they freed their room in the [window](super::window) at once, callers with a wait or a short deadline would have
//! no limit. So they keep it until the node has *accepted* them, which its answer to a later `Status` shows.

use std::collections::BTreeMap;
use std::time::Duration;

use fencepost_proto::v1::StatusResponse;

use super::window::{Lane, Permit, Window};
use crate::base::address::Address;
use crate::base::clock::BootInstant;

/// How often the client checks these requests. Most responses come sooner.
pub(crate) const ACCEPT_INTERVAL: Duration = Duration::from_millis(10);

/// How long a request keeps its permit at a node with a backlog, and at any node.
const BACKLOG_ACCEPT_TIME: Duration = Duration::from_millis(500);
const ACCEPT_TIME_MAX: Duration = Duration::from_secs(2);

/// After this time without a check, the runtime of the checking task has probably ended.
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(1);

/// When a request was sent, and a number that makes this unique.
pub(crate) type RequestKey = (BootInstant, u64);

#[derive(Default)]
pub(crate) struct Unaccepted {
    requests: BTreeMap<RequestKey, (Address, Permit)>,
    /// The number of requests that it has ever had.
    count: u64,
    /// Set while a task checks the requests.
    checked_at: Option<BootInstant>,
}

impl Unaccepted {
    pub(crate) fn insert(
        &mut self,
        address: Address,
        permit: Permit,
        sent: BootInstant,
    ) -> RequestKey {
        self.count += 1;
        self.requests.insert((sent, self.count), (address, permit));
        (sent, self.count)
    }

    /// Returns the permit of a request that has a result, if it still has one.
    pub(crate) fn remove(&mut self, key: RequestKey) -> Option<Permit> {
        self.requests.remove(&key).map(|(_, permit)| permit)
    }

    /// Returns whether the caller must start the task that calls [`check`](Self::check).
    pub(crate) fn begin_checks(&mut self, now: BootInstant) -> bool {
        let is_running = self
            .checked_at
            .is_some_and(|at| now.since(at) < CHECK_PAUSE_MAX);
        let must_begin = !is_running && !self.requests.is_empty();
        if must_begin {
            self.checked_at = Some(now);
        }
        must_begin
    }

    /// Frees the permits of requests that are too old. Returns false if no request is left, which ends the task.
    pub(crate) fn check(&mut self, window: &mut Window, now: BootInstant) -> bool {
        while let Some(oldest) = self.requests.first_entry()
            && now.since(oldest.key().0) >= ACCEPT_TIME_MAX
        {
            window.free(oldest.remove().1, now);
        }
        self.checked_at = (!self.requests.is_empty()).then_some(now);
        self.checked_at.is_some()
    }

    /// The nodes with requests that are old enough to ask about.
    pub(crate) fn nodes_to_ask(&self, now: BootInstant) -> Vec<Address> {
        let mut nodes = Vec::new();
        for (_, (address, _)) in self
            .requests
            .range(..(now.minus(ACCEPT_INTERVAL), u64::MAX))
        {
            if !nodes.contains(address) {
                nodes.push(address.clone());
            }
        }
        nodes
    }

    /// Ends the permits of the requests that the node at `address` has accepted, according to a `status` that the
    /// client has `asked` for. Returns whether there were any.
    pub(crate) fn accept(
        &mut self,
        window: &mut Window,
        address: &Address,
        status: &StatusResponse,
        asked: BootInstant,
        now: BootInstant,
    ) -> bool {
        let is_congested = status.header.as_ref().is_some_and(|it| it.congested);
        let accepted = self
            .requests
            .extract_if(..(asked, 0), |(sent, _), (node, _)| {
                let has_had_turn = status.backlog == 0 || now.since(*sent) >= BACKLOG_ACCEPT_TIME;
                status.in_touch && has_had_turn && *node == *address
            });
        let mut has_accepted = false;
        for ((sent, _), (_, permit)) in accepted {
            match permit.lane {
                // A waiter that returns again and again is no progress.
                Lane::Immediate => window.free(permit, now),
                _ => window.complete(permit, now.since(sent), is_congested, now),
            }
            has_accepted = true;
        }
        has_accepted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(50_000 + ms))
    }

    fn node() -> Address {
        "a:1".parse().unwrap()
    }

    fn one_waiter(lane: Lane) -> (Unaccepted, Window) {
        let (mut unaccepted, mut window) = (Unaccepted::default(), Window::new(1));
        unaccepted.insert(node(), window.try_enter(lane, at(0)).unwrap(), at(0));
        (unaccepted, window)
    }

    #[test]
    fn only_a_later_status_of_a_working_node_accepts_a_waiter_and_postpones_other_calls() {
        for (case, lane, in_touch, backlog, asked, in_use, is_progress) in [
            ("healthy", Lane::New, true, 0, 10, 0, true),
            ("no later status", Lane::New, true, 0, 0, 1, false),
            ("an outage", Lane::New, false, 0, 900, 1, false),
            ("a backlog", Lane::New, true, 9, 499, 1, false),
            ("a lasting backlog", Lane::New, true, 9, 500, 0, true),
            (
                "a waiter that returns",
                Lane::Immediate,
                true,
                0,
                10,
                0,
                false,
            ),
        ] {
            let (mut unaccepted, mut window) = one_waiter(lane);
            let status = StatusResponse {
                in_touch,
                backlog,
                ..StatusResponse::default()
            };
            unaccepted.accept(&mut window, &node(), &status, at(asked), at(asked));
            assert_eq!(window.in_use(), in_use, "{case}");
            assert_eq!(window.completed_at() >= at(0), is_progress, "{case}");
        }
    }

    #[test]
    fn a_request_keeps_its_permit_for_at_most_two_seconds() {
        let (mut unaccepted, mut window) = one_waiter(Lane::New);
        assert!(unaccepted.nodes_to_ask(at(9)).is_empty());
        assert_eq!(unaccepted.nodes_to_ask(at(10)), [node()]);
        assert!(unaccepted.check(&mut window, at(1_999)));
        assert!(!unaccepted.check(&mut window, at(2_000)));
        assert!(window.in_use() == 0 && window.completed_at() < at(0));
    }
}
