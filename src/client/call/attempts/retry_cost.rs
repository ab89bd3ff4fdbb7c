//! Which retries of a call need the retry budget.

use super::{AttemptError, Attempts};
use crate::base::clock::BootInstant;
use crate::base::error::{Cause, NextStep};
use std::time::Duration;

/// A failover takes less than this. Until then, only timeouts and overload cost a retry from the budget.
pub(super) const FREE_FAILURES_FOR: Duration = Duration::from_secs(1);

/// With this much time left, a call makes one attempt although the budget is empty.
const LAST_ATTEMPT_TIME: Duration = Duration::from_secs(1);

impl Attempts {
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
}
