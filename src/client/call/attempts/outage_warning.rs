//! When a waiting call logs that no node can process it.
//!
//! Other calls report an outage with their error. A call with a wait may retry for hours, so it warns instead, once a
//! minute. Time in the queue is no outage, although it also ends with a failed attempt after an election or a recall.

use std::time::Duration;

use fencepost_proto::failure::Reason;

use super::RECALL_AGE_MIN;
use crate::base::clock::BootInstant;
use crate::base::error::Cause;

/// A round that took longer than this was a wait in the queue, and not a failure of all nodes.
pub(super) const ROUND_TIME_MAX: Duration = Duration::from_secs(10);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// All three times begin at the start of the call, and only move forward.
#[derive(Debug)]
pub(super) struct OutageWarning {
    /// When the last round ended, or the call last found its lane in the window blocked by a failure.
    last_round: BootInstant,
    /// The call has not been seen in a queue since then.
    failing_since: BootInstant,
    /// No warning is due before this time, even if another outage has begun.
    next_warning: BootInstant,
}

impl OutageWarning {
    pub(super) fn new(now: BootInstant) -> Self {
        Self {
            last_round: now,
            failing_since: now,
            next_warning: now,
        }
    }

    /// Keeps the time that an attempt has spent in the queue from counting as an outage, if its node has then asked for
    /// a retry.
    pub(super) fn record_failure(&mut self, cause: &Cause, sent: BootInstant, now: BootInstant) {
        let retry = Reason::UnknownOutcome.name();
        if matches!(cause, Cause::NodeError { reason, .. } if *reason == retry)
            && now.since(sent) >= RECALL_AGE_MIN
        {
            self.failing_since = now;
        }
    }

    /// Records a failed round. Returns whether to warn now, because the outage has lasted for `limit`.
    pub(super) fn is_due(&mut self, now: BootInstant, limit: Duration) -> bool {
        if now.since(self.last_round) > ROUND_TIME_MAX {
            self.failing_since = now;
        }
        self.last_round = now;
        let is_due = now.since(self.failing_since) >= limit && now >= self.next_warning;
        if is_due {
            self.next_warning = now.plus(WARNING_INTERVAL);
        }
        is_due
    }
}
