//! The latest failure of any attempt, and until when it has lasted. Pure: the time is an argument.

use crate::base::clock::BootInstant;
use crate::base::error::Cause;

#[derive(Default)]
pub(crate) struct LastFailure {
    cause: Option<Cause>,
    /// The node has refused the attempt because of its load. Any other failure is an *outage*.
    is_overload: bool,
    /// When a node has first completed or accepted a request afterwards.
    ended_at: Option<BootInstant>,
}

impl LastFailure {
    pub(crate) fn record(&mut self, cause: Cause, is_overload: bool) {
        (self.cause, self.is_overload, self.ended_at) = (Some(cause), is_overload, None);
    }

    pub(crate) fn end(&mut self, now: BootInstant) {
        self.ended_at.get_or_insert(now);
    }

    /// The cause, unless the failure has ended.
    pub(crate) fn current(&self) -> Option<&Cause> {
        self.cause.as_ref().filter(|_| self.ended_at.is_none())
    }

    pub(crate) fn is_in_outage(&self) -> bool {
        self.current().is_some() && !self.is_overload
    }

    /// The cause of an outage that had not ended before `time`.
    pub(crate) fn outage_since(&self, time: BootInstant) -> Option<&Cause> {
        let has_lasted = self.ended_at.is_none_or(|ended_at| ended_at >= time);
        self.cause
            .as_ref()
            .filter(|_| has_lasted && !self.is_overload)
    }
}
