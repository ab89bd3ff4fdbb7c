//! The state of one call over all of its attempts: deadline, nodes tried, last failure.

use crate::base::address::Address;
use crate::base::backoff::BackoffReason;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, Error, ErrorKind, NextStep};
use crate::transport::method::RetryPolicy;
use fencepost_proto::failure::Reason;
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a busy machine may need to answer one attempt.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(100);

/// A node that is silent for this long is slow, and its earlier refusal of a TLS connection no longer counts.
const REFUSAL_TIME_MAX: Duration = Duration::from_millis(500);

/// A round that took longer than this was a wait in the queue, and not a failure of all nodes.
const ROUND_TIME_MAX: Duration = Duration::from_secs(10);

/// A healthy node may end a waiting call of this age, to see whether its process still runs.
pub(crate) const RECALL_AGE_MIN: Duration = Duration::from_secs(1);

/// A failover takes less than this. Until then, only timeouts and overload cost a retry from the budget.
const FREE_FAILURES_FOR: Duration = Duration::from_secs(1);

/// With this much time left, a call makes one attempt although the budget is empty.
const LAST_ATTEMPT_TIME: Duration = Duration::from_secs(1);

/// How often a waiting call logs that no node can process it.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// How one attempt failed, and what the client does next.
#[derive(Debug)]
pub(crate) struct AttemptError {
    pub(crate) cause: Cause,
    /// The attempt may have taken effect, or may still do so.
    pub(crate) outcome_unknown: bool,
    pub(crate) next: NextStep,
}

#[derive(Debug)]
pub(crate) struct Attempts {
    pub(crate) operation: &'static str,
    retry_policy: RetryPolicy,
    started: BootInstant,
    deadline: BootInstant,
    /// The limit for the timeout of the first attempt.
    patience: Duration,
    is_new_work: bool,
    /// The next attempt needs a retry from the budget.
    pub(crate) needs_budget: bool,
    has_skipped_budget: bool,
    first_failure: Option<BootInstant>,
    pub(crate) count: u32,
    /// Attempts that timed out. Each doubles the timeout of the next one.
    unanswered: u32,
    pub(crate) rounds: u32,
    pub(crate) tried: Vec<Address>,
    /// The node that reported overload in the last round. The next round prefers another node, unless this is the leader.
    pub(crate) overloaded_node: Option<Address>,
    /// The node that has recalled the last attempt, and gets the next one.
    pub(crate) recalled_by: Option<Address>,
    /// An attempt may have taken effect. No later failure resets this.
    pub(crate) outcome_unknown: bool,
    /// An attempt waits for its response.
    pub(crate) is_in_flight: bool,
    /// The most specific recent failure, and the round in which it happened.
    cause: Option<(u32, Cause)>,
    /// The nodes whose last answer was to refuse a TLS connection, and why.
    tls_refusals: BTreeMap<Address, Cause>,
    backoff: Option<BackoffReason>,
    /// The last round has ended with overload, and no attempt has failed since.
    was_overloaded: bool,
    /// When the wait in the queue ends, if the call waits.
    wait_deadline: Option<BootInstant>,
    /// When the last round ended, and since when all rounds have failed.
    last_round: BootInstant,
    failing_since: BootInstant,
    next_warning: BootInstant,
}

impl Attempts {
    pub(crate) fn new(
        operation: &'static str,
        retry_policy: RetryPolicy,
        now: BootInstant,
        timeout: Duration,
    ) -> Self {
        Self {
            operation,
            retry_policy,
            started: now,
            deadline: now.plus(timeout),
            patience: Duration::MAX,
            is_new_work: false,
            needs_budget: false,
            has_skipped_budget: false,
            first_failure: None,
            count: 0,
            unanswered: 0,
            rounds: 0,
            tried: Vec::new(),
            overloaded_node: None,
            recalled_by: None,
            outcome_unknown: false,
            is_in_flight: false,
            cause: None,
            tls_refusals: BTreeMap::new(),
            backoff: None,
            was_overloaded: false,
            wait_deadline: None,
            last_round: now,
            failing_since: now,
            next_warning: now,
        }
    }

    /// Allows the call to wait in the queue for `wait`, in addition to its timeout.
    pub(crate) fn with_wait(mut self, wait: Duration) -> Self {
        // The cluster measures a wait on clocks that may run slow, and allows 0.2 % more.
        let limit = wait.saturating_add(wait / 256);
        self.deadline = self.deadline.plus(limit);
        self.wait_deadline = (!wait.is_zero()).then(|| self.started.plus(limit));
        self
    }

    /// Gives the first attempt at most this time.
    pub(crate) fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    pub(crate) fn with_new_work(mut self, is_new_work: bool) -> Self {
        self.is_new_work = is_new_work;
        self
    }

    /// Returns whether the next attempt is [new work](crate::routing::slow_nodes). A request that may be in a queue is
    /// urgent.
    pub(crate) fn is_new_work(&self) -> bool {
        self.is_new_work && !(self.wait_deadline.is_some() && self.outcome_unknown)
    }

    pub(crate) fn remaining_wait(&self, now: BootInstant) -> Duration {
        self.wait_deadline
            .map_or(Duration::ZERO, |until| until.since(now))
    }

    pub(crate) fn remaining(&self, now: BootInstant) -> Duration {
        self.deadline.since(now)
    }

    /// Returns whether another attempt is useful. One that cannot be answered in time would only turn "nothing
    /// happened" into an unknown outcome.
    pub(crate) fn has_time_for_attempt(&self, now: BootInstant) -> bool {
        let required = ATTEMPT_TIME_MIN.min(self.deadline.since(self.started) / 4);
        self.count == 0 || self.outcome_unknown || self.remaining(now) >= required
    }

    pub(crate) fn next_timeout(&self, attempt_timeout: Duration, now: BootInstant) -> Duration {
        self.next_timeout_above(Duration::ZERO, attempt_timeout, now)
    }

    /// The timeout of the next attempt at a node that may need `minimum`, in addition to any wait.
    pub(crate) fn next_timeout_above(
        &self,
        minimum: Duration,
        attempt_timeout: Duration,
        now: BootInstant,
    ) -> Duration {
        let remaining = self.remaining(now);
        if self.retry_policy == RetryPolicy::Never {
            // This call cannot be retried after a timeout, so a shorter one would gain nothing.
            return remaining;
        }
        let first = match self.retry_policy {
            RetryPolicy::SlowIdempotent => {
                attempt_timeout.max(self.deadline.since(self.started) / 2)
            }
            _ => attempt_timeout.min(self.patience),
        };
        let doubled = first.saturating_mul(1 << self.unanswered.min(10));
        // A call in the queue gets no response until its wait ends.
        let timeout = doubled
            .max(minimum)
            .saturating_add(self.remaining_wait(now));
        timeout.min(remaining)
    }

    /// Gives the next attempt more time if a node worked on this one until its deadline. A node reports that just before
    /// the client would give up, and another attempt of the same length would end in the same way.
    pub(crate) fn record_duration(
        &mut self,
        error: &AttemptError,
        took: Duration,
        timeout: Duration,
    ) {
        let is_reported = matches!(error.cause, Cause::NodeError { .. });
        if is_reported && error.outcome_unknown && took >= timeout / 2 {
            self.unanswered += 1;
        }
    }

    /// Keeps the time that an attempt has spent in the queue from counting as an outage, if its node has then asked for a
    /// retry.
    pub(crate) fn record_wait(&mut self, cause: &Cause, sent: BootInstant, now: BootInstant) {
        let retry = Reason::UnknownOutcome.name();
        if matches!(cause, Cause::NodeError { reason, .. } if *reason == retry)
            && now.since(sent) >= RECALL_AGE_MIN
        {
            self.failing_since = now;
        }
    }

    /// Decides whether the retry after `error` needs the budget, if it is new work.
    pub(crate) fn record_cost(&mut self, error: &AttemptError, now: BootInstant) {
        let is_timeout = matches!(error.cause, Cause::NoAnswer { .. });
        self.needs_budget = match error.next {
            // An attempt that has only waited in the client has cost the node nothing.
            NextStep::Excused => error.outcome_unknown,
            NextStep::BackOff(_) => true,
            _ => is_timeout,
        };
        let failing_for = now.since(*self.first_failure.get_or_insert(now));
        // A request that joins a queue does not refill the budget, so waiters would return only slowly after an outage.
        self.needs_budget |= failing_for >= FREE_FAILURES_FOR
            && self.wait_deadline.is_none()
            && !matches!(error.next, NextStep::Excused);
    }

    /// How long a call that has found the budget empty pauses, up to `delay`. `None` if it makes its last attempt now.
    pub(crate) fn budget_pause(&mut self, delay: Duration, now: BootInstant) -> Option<Duration> {
        let remaining = self.remaining(now);
        if self.has_skipped_budget {
            return Some(delay.min(remaining));
        }
        self.has_skipped_budget = remaining <= LAST_ATTEMPT_TIME;
        (!self.has_skipped_budget).then(|| delay.min(remaining.saturating_sub(LAST_ATTEMPT_TIME)))
    }

    /// Records a failed attempt. Returns the kind of error if the failure ends the call.
    pub(crate) fn record_failure(
        &mut self,
        address: Address,
        error: AttemptError,
    ) -> Option<ErrorKind> {
        if matches!(error.cause, Cause::NoAnswer { .. }) {
            self.unanswered += 1;
        }
        self.outcome_unknown |= error.outcome_unknown && self.retry_policy != RetryPolicy::ReadOnly;
        match error.cause {
            Cause::TlsFailed { .. } => {
                let cause = error.cause.clone();
                self.tls_refusals.insert(address.clone(), cause);
            }
            // The deadline of the call may have cut the attempt short.
            Cause::NoAnswer { waited, .. } if waited < REFUSAL_TIME_MAX => {}
            _ => {
                self.tls_refusals.remove(&address);
            }
        }
        self.was_overloaded = false;
        match error.next {
            NextStep::Recalled => self.recalled_by = Some(address),
            NextStep::TrySameNode => {}
            NextStep::Excused if self.is_new_work() => {}
            _ => self.tried.push(address),
        }
        let final_error = match error.next {
            NextStep::Fail(kind) => Some(kind),
            _ if error.outcome_unknown && self.retry_policy == RetryPolicy::Never => {
                Some(ErrorKind::UnknownOutcome)
            }
            NextStep::TryNextNode
            | NextStep::TrySameNode
            | NextStep::Excused
            | NextStep::Recalled => None,
            NextStep::BackOff(delay) => {
                self.backoff = Some(BackoffReason::Overloaded(delay));
                None
            }
        };
        if final_error.is_some() {
            // The failure that ends the call replaces every earlier cause.
            self.cause = None;
        }
        self.record_cause(error.cause);
        final_error
    }

    /// Records `cause` for the error of this call, unless a more specific cause from this round or the
    /// previous one is known. A node that gives a reason says more than a node that cannot be reached.
    pub(crate) fn record_cause(&mut self, cause: Cause) {
        let is_more_specific = |(round, previous): &(u32, Cause)| {
            round + 1 >= self.rounds && previous.weight() > cause.weight()
        };
        if !self.cause.as_ref().is_some_and(is_more_specific) {
            self.cause = Some((self.rounds, cause));
        }
    }

    /// Returns why no TLS connection is possible, if that applies to most nodes: the `endpoints`, and the other
    /// `members`. The fault of a minority is no reason to give up: the others may return.
    pub(crate) fn tls_refusal(&self, endpoints: &[Address], members: &[Address]) -> Option<Cause> {
        let refusal = |node: &Address| self.tls_refusals.get(node);
        let count = |nodes: &[Address]| nodes.iter().filter_map(refusal).count();
        let of_all = count(endpoints) + count(members) > endpoints.len().midpoint(members.len());
        // The client may be unable to reach the addresses that the members advertise.
        let of_endpoints = endpoints.len() > 2 && count(endpoints) > endpoints.len() / 2;
        // Their certificates may also lack these addresses, so the members alone prove nothing.
        let cause = endpoints.iter().find_map(refusal)?;
        (of_all || of_endpoints).then(|| cause.clone())
    }

    pub(crate) fn has_cause(&self) -> bool {
        self.cause.is_some()
    }

    pub(crate) fn is_write(&self) -> bool {
        self.retry_policy != RetryPolicy::ReadOnly
    }

    pub(crate) fn must_back_off(&self) -> bool {
        self.backoff.is_some()
    }

    /// Starts a new round. Returns why the client backs off before it, and the number of the round that ended.
    pub(crate) fn new_round(&mut self) -> (BackoffReason, u32) {
        let round = self.rounds;
        self.rounds += 1;
        let reason = self.backoff.take().unwrap_or_else(|| {
            let has_refused = |node| self.tls_refusals.contains_key(node);
            match !self.tried.is_empty() && self.tried.iter().all(has_refused) {
                true => BackoffReason::TlsRefused,
                false => BackoffReason::NoLeader,
            }
        });
        let last = self.tried.pop();
        self.was_overloaded = matches!(reason, BackoffReason::Overloaded(_));
        self.overloaded_node = last.filter(|_| self.was_overloaded);
        self.tried.clear();
        (reason, round)
    }

    /// Called after each failed round. Returns whether to log that a call which may wait for hours has failed for
    /// `limit` or longer.
    pub(crate) fn is_warning_due(&mut self, now: BootInstant, limit: Duration) -> bool {
        if now.since(self.last_round) > ROUND_TIME_MAX {
            self.failing_since = now;
        }
        self.last_round = now;
        let is_due = self.wait_deadline.is_some()
            && now.since(self.failing_since) >= limit
            && now >= self.next_warning;
        if is_due {
            self.next_warning = now.plus(WARNING_INTERVAL);
        }
        is_due
    }

    pub(crate) fn error(
        &self,
        kind: ErrorKind,
        leader: Option<Address>,
        now: BootInstant,
    ) -> Error {
        let outcome_unknown = self.outcome_unknown || kind == ErrorKind::UnknownOutcome;
        Error::new(self.operation, kind)
            .with_effect(outcome_unknown)
            .with_attempts(self.count.max(self.rounds), now.since(self.started))
            .with_cause(self.cause.clone().map(|(_, cause)| cause), leader)
    }

    /// The error of a call that reached its deadline. It keeps the last cause.
    pub(crate) fn timeout_error(&self, leader: Option<Address>, now: BootInstant) -> Error {
        let kind = if self.outcome_unknown {
            ErrorKind::UnknownOutcome
        } else if self.was_overloaded || self.must_back_off() {
            ErrorKind::Exhausted
        } else {
            ErrorKind::Unavailable
        };
        self.error(kind, leader, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: BootInstant = BootInstant::from_boot(Duration::from_secs(50));

    fn address() -> Address {
        "a:1".parse().unwrap()
    }

    fn attempt_error(outcome_unknown: bool, next: NextStep) -> AttemptError {
        let cause = Cause::Forming {
            address: address(),
            why: String::new(),
        };
        AttemptError {
            cause,
            outcome_unknown,
            next,
        }
    }

    fn attempts(retry_policy: RetryPolicy) -> Attempts {
        Attempts::new("acquire", retry_policy, START, Duration::from_secs(10))
    }

    fn fail(attempts: &mut Attempts, node: &Address, cause: Cause) {
        let error = AttemptError {
            cause,
            ..attempt_error(false, NextStep::TryNextNode)
        };
        attempts.record_failure(node.clone(), error);
    }

    fn refuse(attempts: &mut Attempts, node: &Address) {
        let (address, why) = (node.clone(), String::new());
        fail(attempts, node, Cause::TlsFailed { address, why });
    }

    #[test]
    fn a_tls_refusal_needs_most_nodes_and_one_endpoint() {
        let nodes: [Address; 3] = ["a:1", "b:1", "c:1"].map(|node| node.parse().unwrap());
        for (refusing, is_refused) in [(0..1, false), (0..2, true), (1..3, false)] {
            let mut attempts = attempts(RetryPolicy::ReadOnly);
            for node in &nodes[refusing] {
                refuse(&mut attempts, node);
            }
            let refusal = attempts.tls_refusal(&nodes[..1], &nodes[1..]);
            assert_eq!(refusal.is_some(), is_refused);
        }
    }

    #[test]
    fn a_node_that_has_become_slow_no_longer_refuses() {
        let mut attempts = attempts(RetryPolicy::ReadOnly);
        refuse(&mut attempts, &address());
        for (waited, is_refused) in [(ATTEMPT_TIME_MIN, true), (REFUSAL_TIME_MAX, false)] {
            let cause = Cause::NoAnswer {
                address: address(),
                waited,
            };
            fail(&mut attempts, &address(), cause);
            let refusal = attempts.tls_refusal(&[address()], &[]);
            assert_eq!(refusal.is_some(), is_refused);
        }
    }

    #[test]
    fn an_unknown_outcome_stays_unknown_after_later_failures() {
        let mut attempts = attempts(RetryPolicy::Idempotent);
        assert_eq!(
            attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode)),
            None
        );
        assert_eq!(
            attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode)),
            None
        );
        let error = attempts.timeout_error(None, START);
        assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
        assert!(error.can_have_had_effect() && error.may_retry());
    }

    #[test]
    fn no_attempt_is_made_that_is_too_short_to_be_answered() {
        let mut attempts = attempts(RetryPolicy::Idempotent);
        let near_deadline = START.plus(Duration::from_millis(9_950));
        assert!(
            attempts.has_time_for_attempt(near_deadline),
            "the first attempt is always made"
        );
        attempts.count = 1;
        assert!(attempts.has_time_for_attempt(START.plus(Duration::from_millis(9_900))));
        assert!(!attempts.has_time_for_attempt(near_deadline));
        // Once the outcome is unknown, any response helps.
        attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
        assert!(attempts.has_time_for_attempt(near_deadline));
    }

    #[test]
    fn a_call_without_an_effect_reports_that() {
        let mut attempts = attempts(RetryPolicy::Idempotent);
        attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode));
        let error = attempts.timeout_error(None, START);
        assert_eq!(error.kind(), &ErrorKind::Unavailable);
        assert!(!error.can_have_had_effect());
        assert!(error.last_cause().is_some());
    }

    #[test]
    fn a_reason_from_a_node_outweighs_a_failed_connection() {
        let mut attempts = attempts(RetryPolicy::ReadOnly);
        let refused = || AttemptError {
            cause: Cause::Unreachable {
                address: address(),
                detail: "connection refused".to_owned(),
            },
            outcome_unknown: false,
            next: NextStep::TryNextNode,
        };
        attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode));
        for expected_forming in [true, true, false] {
            attempts.record_failure(address(), refused());
            let error = attempts.timeout_error(None, START);
            let forming = matches!(error.last_cause(), Some(Cause::Forming { .. }));
            assert_eq!(forming, expected_forming, "in round {}", attempts.rounds);
            attempts.new_round();
        }
    }

    #[test]
    fn a_waiting_call_warns_every_minute_while_it_fails() {
        let limit = Duration::from_secs(10);
        let warnings = |attempts: &mut Attempts, seconds: std::ops::Range<u64>| -> Vec<u64> {
            let at = |second| START.plus(Duration::from_secs(second));
            seconds
                .filter(|second| attempts.is_warning_due(at(*second), limit))
                .collect()
        };
        let mut waiting = attempts(RetryPolicy::Idempotent).with_wait(limit * 1_000);
        assert_eq!(warnings(&mut waiting, 0..100), [10, 70]);
        // After an hour in the queue, an election of a few seconds is no reason to warn.
        assert!(warnings(&mut waiting, 3_600..3_609).is_empty());
        assert_eq!(warnings(&mut waiting, 3_609..3_620), [3_610]);
        let mut short = attempts(RetryPolicy::Idempotent);
        assert!(warnings(&mut short, 0..100).is_empty());
    }

    #[test]
    fn a_waiter_that_is_recalled_again_and_again_does_not_warn() {
        let limit = Duration::from_secs(10);
        for (reason, took, is_outage) in [
            (Reason::UnknownOutcome, limit / 2, false),
            (Reason::UnknownOutcome, limit / 20, true),
            (Reason::NoLeader, limit / 2, true),
        ] {
            let cause = Cause::NodeError {
                address: address(),
                reason: reason.name(),
                message: String::new(),
            };
            let mut waiting = attempts(RetryPolicy::Idempotent).with_wait(limit * 1_000);
            let warns = (1..30).any(|round| {
                let now = START.plus(took * round);
                waiting.record_wait(&cause, now.minus(took), now);
                waiting.is_warning_due(now, limit)
            });
            assert_eq!(warns, is_outage, "{reason:?} after {took:?}");
        }
    }

    #[test]
    fn a_failover_costs_no_budget_and_an_outage_only_that_of_calls_without_a_wait() {
        for (wait, is_outage_free) in [(Duration::ZERO, false), (ROUND_TIME_MAX, true)] {
            let mut attempts = attempts(RetryPolicy::Idempotent).with_wait(wait);
            let mut is_free = |next, after| {
                attempts.record_cost(&attempt_error(false, next), START.plus(after));
                !attempts.needs_budget
            };
            assert!(is_free(NextStep::TryNextNode, Duration::ZERO));
            assert!(!is_free(NextStep::BackOff(None), Duration::ZERO));
            assert!(is_free(NextStep::TryNextNode, FREE_FAILURES_FOR / 2));
            assert_eq!(
                is_free(NextStep::TryNextNode, FREE_FAILURES_FOR),
                is_outage_free
            );
            assert!(
                is_free(NextStep::Excused, FREE_FAILURES_FOR),
                "it was never sent"
            );
        }
    }

    #[test]
    fn a_request_that_may_be_in_a_queue_is_urgent() {
        for (wait, is_new_work) in [(Duration::ZERO, true), (ROUND_TIME_MAX, false)] {
            let mut attempts = attempts(RetryPolicy::Idempotent)
                .with_new_work(true)
                .with_wait(wait);
            attempts.record_failure(address(), attempt_error(false, NextStep::TryNextNode));
            assert!(attempts.is_new_work());
            attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
            assert_eq!(attempts.is_new_work(), is_new_work);
        }
    }

    #[test]
    fn a_call_makes_one_attempt_without_the_budget_a_second_before_its_deadline() {
        let (mut attempts, ms) = (attempts(RetryPolicy::Idempotent), Duration::from_millis);
        let pauses = [0, 8_900, 9_000, 9_000, 9_900]
            .map(|at| attempts.budget_pause(ms(300), START.plus(ms(at))));
        assert_eq!(
            pauses,
            [Some(300), Some(100), None, Some(300), Some(100)].map(|it| it.map(ms))
        );
    }

    #[test]
    fn a_read_never_has_an_effect() {
        let mut attempts = attempts(RetryPolicy::ReadOnly);
        attempts.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
        assert!(!attempts.timeout_error(None, START).can_have_had_effect());
    }

    #[test]
    fn a_call_that_must_not_be_repeated_fails_when_its_outcome_is_unknown() {
        let mut never = attempts(RetryPolicy::Never);
        assert_eq!(
            never.record_failure(address(), attempt_error(false, NextStep::TryNextNode)),
            None
        );
        let error = never.record_failure(address(), attempt_error(true, NextStep::TryNextNode));
        assert_eq!(error, Some(ErrorKind::UnknownOutcome));
        assert_eq!(
            never.next_timeout(Duration::from_secs(1), START),
            Duration::from_secs(10)
        );
    }

    #[test]
    fn a_slow_call_has_half_of_its_time_for_an_attempt_and_is_repeated() {
        let mut slow = attempts(RetryPolicy::SlowIdempotent);
        let second = Duration::from_secs(1);
        assert_eq!(slow.next_timeout(second, START), 5 * second);
        let unknown = attempt_error(true, NextStep::TryNextNode);
        assert_eq!(slow.record_failure(address(), unknown), None);
        assert_eq!(
            slow.next_timeout(second, START.plus(7 * second)),
            3 * second
        );
    }

    #[test]
    fn each_unanswered_attempt_doubles_the_timeout_up_to_the_deadline() {
        let mut attempts = attempts(RetryPolicy::Idempotent);
        let second = Duration::from_secs(1);
        for expected in [1, 2, 4, 8, 10] {
            assert_eq!(attempts.next_timeout(second, START), second * expected);
            let no_answer = Cause::NoAnswer {
                address: address(),
                waited: second,
            };
            let timed_out = AttemptError {
                cause: no_answer,
                outcome_unknown: true,
                next: NextStep::TryNextNode,
            };
            attempts.record_failure(address(), timed_out);
        }
    }
}
