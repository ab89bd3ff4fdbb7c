//! When a waiting call logs that no node can process it.

use super::{Attempts, RECALL_AGE_MIN};
use crate::base::clock::BootInstant;
use crate::base::error::Cause;
use fencepost_proto::failure::Reason;
use std::time::Duration;

/// A round that took longer than this was a wait in the queue, and not a failure of all nodes.
pub(super) const ROUND_TIME_MAX: Duration = Duration::from_secs(10);

/// How often a waiting call logs that no node can process it.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

impl Attempts {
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
}
