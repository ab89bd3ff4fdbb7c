//! Which retries of a call must be paid from the client's [retry budget](crate::routing::retry_budget).
//!
//! A retry after a timeout or overload adds to the load of a busy cluster, so it needs the budget. A retry during a
//! failover is free, because the client should find the new leader quickly. An empty budget delays a call, but never
//! ends it: shortly before its deadline, the call makes one attempt anyway.

use std::time::Duration;

use super::AttemptError;
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, NextStep};

/// A failover takes less than this. Until then, only timeouts and overload cost a retry from the budget.
pub(super) const FREE_FAILURES_FOR: Duration = Duration::from_secs(1);

/// With this much time left, a call makes one attempt although the budget is empty.
const LAST_ATTEMPT_TIME: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RetryCost {
    /// The next attempt needs a retry from the budget. Each failure decides this again, and paying clears it. Urgent
    /// calls ignore it.
    is_due: bool,
    /// The call has made its one attempt without the budget. Never reset.
    has_skipped_budget: bool,
    /// When the first attempt failed. Set once, and always before `is_due`.
    first_failure: Option<BootInstant>,
}

impl RetryCost {
    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(super) fn record_payment(&mut self) {
        self.is_due = false;
    }

    /// Decides whether the retry after `error` needs the budget.
    pub(super) fn record_failure(
        &mut self,
        error: &AttemptError,
        has_wait: bool,
        now: BootInstant,
    ) {
        let failing_for = now.since(*self.first_failure.get_or_insert(now));
        // A request that joins a queue does not refill the budget, so waiters would return only slowly after an outage.
        let is_outage = failing_for >= FREE_FAILURES_FOR && !has_wait;
        self.is_due = match error.next {
            // An attempt that has only waited in the client has cost the node nothing.
            NextStep::Excused => error.outcome_unknown,
            NextStep::BackOff(_) => true,
            _ => matches!(error.cause, Cause::NoAnswer { .. }) || is_outage,
        };
    }

    /// How long a call that has found the budget empty pauses, up to `delay`. `None` if it makes its last attempt now.
    pub(super) fn pause(&mut self, delay: Duration, remaining: Duration) -> Option<Duration> {
        if self.has_skipped_budget {
            return Some(delay.min(remaining));
        }
        self.has_skipped_budget = remaining <= LAST_ATTEMPT_TIME;
        (!self.has_skipped_budget).then(|| delay.min(remaining.saturating_sub(LAST_ATTEMPT_TIME)))
    }
}
