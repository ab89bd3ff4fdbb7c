//! The deadline of a call, and the timeout of each attempt, with exponential backoff.
//!
//! A client cannot tell a dead node from a slow one by a single timeout. A short timeout leaves a dead node quickly,
//! but would never let a slow one finish. So each unanswered attempt doubles the timeout of the next, as TCP does with
//! its retransmission timer. With the defaults, attempts get 1, 2 and 4 s, and then the remaining 3 s.

use std::time::Duration;

use crate::base::clock::BootInstant;
use crate::transport::method::RetryPolicy;

/// How long a busy machine may need to answer one attempt.
pub(super) const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(100);

/// Invariant: `started <= wait_deadline <= deadline`. Once the call has begun, only time in the queues of the
/// client moves the two deadlines, and only forward.
#[derive(Debug)]
pub(super) struct Timeouts {
    started: BootInstant,
    /// When the wait in the queue ends. `None` if and only if the call has no wait.
    wait_deadline: Option<BootInstant>,
    /// No attempt lasts beyond it.
    deadline: BootInstant,
    /// No attempt of a scheduled job starts after it. It never moves.
    pub(super) latest: Option<BootInstant>,
    /// The timeout of the call, plus its wait. It is fixed before the first attempt.
    total: Duration,
    /// Limits the timeout before it is doubled. Only calls that retry at the usual pace use it.
    patience: Duration,
    /// The number of attempts that ran out of time. It never decreases, not even in a new round.
    unanswered: u32,
}

impl Timeouts {
    pub(super) fn new(now: BootInstant, timeout: Duration) -> Self {
        Self {
            started: now,
            wait_deadline: None,
            deadline: now.plus(timeout),
            latest: None,
            total: timeout,
            patience: Duration::MAX,
            unanswered: 0,
        }
    }

    /// Adds a wait in the queue to the deadline. Call it at most once.
    pub(super) fn add_wait(&mut self, wait: Duration) {
        // The cluster measures a wait on clocks that may run slow, and allows 0.2 % more.
        let limit = wait.saturating_add(wait / 256);
        self.total = self.total.saturating_add(limit);
        self.deadline = self.deadline.plus(limit);
        self.wait_deadline = (!wait.is_zero()).then(|| self.started.plus(limit));
    }

    pub(super) fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
    }

    /// Returns whether the call has a wait, even if that is over.
    pub(super) fn has_wait(&self) -> bool {
        self.wait_deadline.is_some()
    }

    pub(super) fn elapsed(&self, now: BootInstant) -> Duration {
        now.since(self.started)
    }

    pub(super) fn remaining_wait(&self, now: BootInstant) -> Duration {
        self.wait_deadline
            .map_or(Duration::ZERO, |until| until.since(now))
    }

    pub(super) fn remaining(&self, now: BootInstant) -> Duration {
        self.deadline.since(now)
    }

    pub(super) fn postpone(&mut self, by: Duration) {
        self.deadline = self.deadline.plus(by);
    }

    pub(super) fn postpone_wait(&mut self, by: Duration) {
        if let Some(until) = &mut self.wait_deadline {
            *until = until.plus(by).min(self.deadline);
        }
    }

    /// Returns whether an attempt that begins now can be answered before the deadline.
    pub(super) fn has_time_for_response(&self, now: BootInstant) -> bool {
        self.remaining(now) >= ATTEMPT_TIME_MIN.min(self.total / 4)
    }

    /// The timeout of the next attempt at a node that may need `minimum`, in addition to any wait.
    pub(super) fn next(
        &self,
        retry_policy: RetryPolicy,
        minimum: Duration,
        attempt_timeout: Duration,
        now: BootInstant,
    ) -> Duration {
        let remaining = self.remaining(now);
        let first = match retry_policy {
            // This call cannot be retried after a timeout, so a shorter one would gain nothing.
            RetryPolicy::Never => return remaining,
            RetryPolicy::SlowIdempotent => attempt_timeout.max(self.total / 2),
            RetryPolicy::ReadOnly | RetryPolicy::Idempotent => attempt_timeout.min(self.patience),
        };
        let doubled = first.saturating_mul(1 << self.unanswered.min(10));
        // A call in the queue gets no response until its wait ends.
        let timeout = doubled
            .max(minimum)
            .saturating_add(self.remaining_wait(now));
        timeout.min(remaining)
    }

    /// Doubles the timeout of the next attempt.
    pub(super) fn record_unanswered(&mut self) {
        self.unanswered += 1;
    }
}
