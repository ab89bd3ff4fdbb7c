//! Limits the retries of a client's new work, so that they cannot multiply the load of a busy cluster. Pure: the time is
//! an argument.

use std::time::Duration;

use crate::base::clock::BootInstant;

const RETRIES_MAX: u32 = 100;

/// No call completes during an outage, so the budget also gains a retry after each such time.
const REFILL_INTERVAL: Duration = Duration::from_millis(200);

/// The budget is stored as the time at which it is full.
pub(crate) struct RetryBudget {
    full_at: BootInstant,
}

impl RetryBudget {
    pub(crate) fn new() -> Self {
        let full_at = BootInstant::from_boot(Duration::ZERO);
        Self { full_at }
    }

    /// Adds one retry, because a call has completed.
    pub(crate) fn refill(&mut self) {
        self.full_at = self.full_at.minus(REFILL_INTERVAL);
    }

    /// Takes one retry. Returns false if there is none.
    pub(crate) fn take(&mut self, now: BootInstant) -> bool {
        let full_at = self.full_at.max(now).plus(REFILL_INTERVAL);
        let has_retry = full_at.since(now) <= REFILL_INTERVAL * RETRIES_MAX;
        if has_retry {
            self.full_at = full_at;
        }
        has_retry
    }
}
