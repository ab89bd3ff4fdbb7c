//! The state of one call over all of its attempts. It does no I/O, and callers pass the time.
//!
//! [`Attempts`] itself answers the question on which safety depends: may the call have had an effect? Each other
//! question has its own part, and no part knows another.
//!
//! | part | question |
//! |---|---|
//! | [`timeouts`] | How long may the call and its next attempt take? |
//! | [`round`] | Which nodes are left to try, and must the call back off first? |
//! | [`priority`] | Is the next attempt urgent, and which lane of the congestion window does it use? |
//! | [`causes`] | Which failure does the error report? |
//! | [`outage_warning`] | Should a waiting call log that the cluster is down? |

mod causes;
mod outage_warning;
mod priority;
mod round;
mod timeouts;

use std::time::Duration;

use self::causes::Causes;
use self::outage_warning::OutageWarning;
use self::priority::Priority;
use self::round::{NodeStatus, Round};
use self::timeouts::Timeouts;
use crate::base::address::Address;
use crate::base::backoff::BackoffReason;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, Error, ErrorKind, NextStep};
use crate::routing::window::Lane;
use crate::transport::method::RetryPolicy;

/// A healthy node may end a waiting call of this age, to see whether its process still runs.
pub(crate) const RECALL_AGE_MIN: Duration = Duration::from_secs(1);

/// How one attempt failed, and what the client does next.
#[derive(Debug)]
pub(crate) struct AttemptError {
    pub(crate) cause: Cause,
    /// The attempt may have taken effect, or may still do so.
    pub(crate) outcome_unknown: bool,
    pub(crate) next: NextStep,
}

/// Invariant: until a response arrives, a write has certainly had no effect unless `is_in_flight` or `outcome_unknown`
/// is set. A dropped acquire relies on this when it skips its withdrawal.
#[derive(Debug)]
pub(crate) struct Attempts {
    pub(crate) operation: &'static str,
    retry_policy: RetryPolicy,
    /// The number of attempts that have begun, including one in flight. It only grows.
    pub(crate) count: u32,
    /// An attempt of the retry loop waits for its response. This stays set if the future of the call is dropped
    /// meanwhile.
    pub(crate) is_in_flight: bool,
    /// A failed attempt, or an earlier call with the same request id, may have taken effect. No later failure resets
    /// this, and it is never set for a read.
    pub(crate) outcome_unknown: bool,
    timeouts: Timeouts,
    pub(crate) round: Round,
    priority: Priority,
    causes: Causes,
    outage_warning: OutageWarning,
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
            count: 0,
            is_in_flight: false,
            outcome_unknown: false,
            timeouts: Timeouts::new(now, timeout),
            round: Round::default(),
            priority: Priority::default(),
            causes: Causes::default(),
            outage_warning: OutageWarning::new(now),
        }
    }

    /// Allows the call to wait in the queue for `wait`, in addition to its timeout.
    pub(crate) fn with_wait(mut self, wait: Duration) -> Self {
        self.timeouts.add_wait(wait);
        self
    }

    /// Gives the first attempt at most this time.
    pub(crate) fn with_patience(mut self, patience: Duration) -> Self {
        self.timeouts.set_patience(patience);
        self
    }

    /// Lets no attempt start after `latest`, however long the call waits in the client.
    pub(crate) fn with_latest(mut self, latest: Option<BootInstant>) -> Self {
        self.timeouts.latest = latest;
        self
    }

    pub(crate) fn with_new_work(mut self, is_new_work: bool) -> Self {
        self.priority.began_as_new_work = is_new_work;
        self
    }

    /// Sets the lane of the first attempt. Without one, the call bypasses the congestion window.
    pub(crate) fn with_lane(mut self, lane: Option<Lane>) -> Self {
        self.priority.first_lane = lane;
        self
    }

    fn may_have_queued(&self) -> bool {
        self.timeouts.has_wait() && self.outcome_unknown
    }

    /// The lane of the next attempt.
    pub(crate) fn lane(&self) -> Option<Lane> {
        self.priority.lane(self.may_have_queued(), self.count > 0)
    }

    /// Returns whether the next attempt is [new work](crate::routing::slow_nodes). A request that may be in a queue is
    /// urgent.
    pub(crate) fn is_new_work(&self) -> bool {
        self.priority.is_new_work(self.may_have_queued())
    }

    pub(crate) fn is_write(&self) -> bool {
        self.retry_policy != RetryPolicy::ReadOnly
    }

    pub(crate) fn remaining_wait(&self, now: BootInstant) -> Duration {
        self.timeouts.remaining_wait(now)
    }

    pub(crate) fn remaining(&self, now: BootInstant) -> Duration {
        self.timeouts.remaining(now)
    }

    pub(crate) fn is_too_late(&self, now: BootInstant) -> bool {
        self.timeouts.latest.is_some_and(|latest| now >= latest)
    }

    /// How long the next attempt may wait for its start.
    pub(crate) fn time_to_start(&self, now: BootInstant) -> Duration {
        let until_latest = self
            .timeouts
            .latest
            .map_or(Duration::MAX, |at| at.since(now));
        self.remaining(now).min(until_latest)
    }

    /// Moves the deadline, because the call has waited in the client while other calls completed.
    pub(crate) fn postpone(&mut self, by: Duration) {
        self.timeouts.postpone(by);
    }

    /// Moves the end of the wait, which begins only when the request reaches the cluster.
    pub(crate) fn postpone_wait(&mut self, by: Duration) {
        if !self.may_have_queued() {
            self.timeouts.postpone_wait(by);
        }
    }

    /// Returns whether another attempt is useful. One that cannot be answered in time would only turn "nothing
    /// happened" into an unknown outcome.
    pub(crate) fn has_time_for_attempt(&self, now: BootInstant) -> bool {
        self.count == 0 || self.outcome_unknown || self.timeouts.has_time_for_response(now)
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
        self.timeouts
            .next(self.retry_policy, minimum, attempt_timeout, now)
    }

    /// Records when an attempt with this `timeout` was `sent`, and that it has failed `now`. Only the retry loop needs
    /// this, before [`record_failure`](Self::record_failure).
    pub(crate) fn record_timing(
        &mut self,
        error: &AttemptError,
        timeout: Duration,
        sent: BootInstant,
        now: BootInstant,
    ) {
        // A node that works on an attempt until its deadline reports that just before the client would give up. Another
        // attempt of the same length would end in the same way.
        let is_reported = matches!(error.cause, Cause::NodeError { .. });
        if is_reported && error.outcome_unknown && now.since(sent) >= timeout / 2 {
            self.timeouts.record_unanswered();
        }
        let is_overload = matches!(error.next, NextStep::BackOff(_));
        self.priority.record_failure(is_overload, now);
        self.outage_warning.record_failure(&error.cause, sent, now);
    }

    /// Records a failed attempt. Returns the kind of error if the failure ends the call.
    pub(crate) fn record_failure(
        &mut self,
        address: Address,
        error: AttemptError,
    ) -> Option<ErrorKind> {
        if matches!(error.cause, Cause::NoAnswer { .. }) {
            self.timeouts.record_unanswered();
        }
        self.outcome_unknown |= error.outcome_unknown && self.is_write();
        self.causes.update_tls_refusals(&address, &error.cause);
        let must_not_repeat = error.outcome_unknown && self.retry_policy == RetryPolicy::Never;
        let is_limit = matches!(
            error.cause,
            Cause::NodeError {
                reason: "LIMIT",
                ..
            }
        );
        let status = match error.next {
            NextStep::Recalled => NodeStatus::Recalling,
            NextStep::TrySameNode => NodeStatus::Usable,
            NextStep::Excused if self.is_new_work() => NodeStatus::Usable,
            NextStep::BackOff(delay) if is_limit && self.operation == "acquire" => {
                NodeStatus::Limited(delay)
            }
            NextStep::BackOff(delay) if !must_not_repeat => NodeStatus::Overloaded(delay),
            _ => NodeStatus::Failed,
        };
        self.round.record_failure(address, status);
        let final_error = match error.next {
            NextStep::Fail(kind) => Some(kind),
            _ => must_not_repeat.then_some(ErrorKind::UnknownOutcome),
        };
        match final_error {
            Some(_) => self.causes.record_final(error.cause, self.round.number()),
            None => self.record_cause(error.cause),
        }
        final_error
    }

    /// The request has a position or a grant. So it stays urgent, and a dropped future must withdraw it.
    pub(crate) fn record_early_grant(&mut self) {
        self.outcome_unknown = true;
        self.priority.record_position();
        self.round.forget_tried();
    }

    /// Records `cause` for the error of this call, unless a more specific recent one is known.
    pub(crate) fn record_cause(&mut self, cause: Cause) {
        self.causes.record(cause, self.round.number());
    }

    pub(crate) fn has_cause(&self) -> bool {
        self.causes.reported().is_some()
    }

    /// Returns why no TLS connection is possible, if that applies to most of the `endpoints` and other `members`.
    pub(crate) fn tls_refusal(&self, endpoints: &[Address], members: &[Address]) -> Option<Cause> {
        self.causes.tls_refusal(endpoints, members)
    }

    /// Starts a new round. Returns why the client backs off before it, and the number of the round that ended.
    pub(crate) fn new_round(&mut self) -> (BackoffReason, u32) {
        self.round.advance(|node| self.causes.refuses_tls(node))
    }

    /// Called after each failed round. Returns whether to log that a call which may wait for hours has failed for
    /// `limit` or longer.
    pub(crate) fn is_warning_due(&mut self, now: BootInstant, limit: Duration) -> bool {
        self.timeouts.has_wait() && self.outage_warning.is_due(now, limit)
    }

    pub(crate) fn error(
        &self,
        kind: ErrorKind,
        leader: Option<Address>,
        now: BootInstant,
    ) -> Error {
        let outcome_unknown = self.outcome_unknown || kind == ErrorKind::UnknownOutcome;
        let count = self.count.max(self.round.number());
        Error::new(self.operation, kind)
            .with_effect(outcome_unknown)
            .with_attempts(count, self.timeouts.elapsed(now))
            .with_cause(self.causes.reported().cloned(), leader)
    }

    /// The error of a call that reached its deadline. It keeps the last cause.
    pub(crate) fn timeout_error(&self, leader: Option<Address>, now: BootInstant) -> Error {
        let kind = if self.outcome_unknown {
            ErrorKind::UnknownOutcome
        } else if self.round.is_overloaded() {
            ErrorKind::Exhausted
        } else {
            ErrorKind::Unavailable
        };
        self.error(kind, leader, now)
    }
}

#[cfg(test)]
mod tests;
