//! The deadline of a call, and the timeout of each attempt.

use super::{AttemptError, Attempts};
use crate::base::clock::BootInstant;
use crate::base::error::Cause;
use crate::transport::method::RetryPolicy;
use std::time::Duration;

/// How long a busy machine may need to answer one attempt.
pub(super) const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(100);

impl Attempts {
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
}
