//! The state of one call over all of its attempts: deadline, nodes tried, last failure.

mod causes;
mod outage_warning;
mod retry_cost;
mod round;
mod timeouts;

use crate::base::address::Address;
use crate::base::backoff::BackoffReason;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, Error, ErrorKind, NextStep};
use crate::transport::method::RetryPolicy;
use std::collections::BTreeMap;
use std::time::Duration;

/// A node that is silent for this long is slow, and its earlier refusal of a TLS connection no longer counts.
const REFUSAL_TIME_MAX: Duration = Duration::from_millis(500);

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

    pub(crate) fn with_new_work(mut self, is_new_work: bool) -> Self {
        self.is_new_work = is_new_work;
        self
    }

    /// Returns whether the next attempt is [new work](crate::routing::slow_nodes). A request that may be in a queue is
    /// urgent.
    pub(crate) fn is_new_work(&self) -> bool {
        self.is_new_work && !(self.wait_deadline.is_some() && self.outcome_unknown)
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

    pub(crate) fn is_write(&self) -> bool {
        self.retry_policy != RetryPolicy::ReadOnly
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
mod tests;
