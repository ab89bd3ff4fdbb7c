//! The latest failure of any attempt, and until when the latest outage has lasted. Pure: the time is an argument.

use std::time::Duration;

use crate::base::clock::BootInstant;
use crate::base::error::Cause;

/// A waiter leaves a node that is silent, or has no leader, within this time.
const WAITER_SILENCE_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct LastFailure {
    /// `None` once a node has completed or accepted a request afterwards.
    current: Option<Cause>,
    /// The latest failure other than a refusal because of load. Such a refusal neither ends nor replaces it.
    outage: Option<Cause>,
    outage_ended_at: Option<BootInstant>,
}

impl LastFailure {
    pub(crate) fn record(&mut self, cause: Cause, is_overload: bool) {
        if !is_overload {
            (self.outage, self.outage_ended_at) = (Some(cause.clone()), None);
        }
        self.current = Some(cause);
    }

    pub(crate) fn end(&mut self, now: BootInstant) {
        self.current = None;
        self.outage_ended_at.get_or_insert(now);
    }

    /// Records the response to a waiter. If that has stayed at its node for long, the cluster has worked meanwhile.
    pub(crate) fn end_with_waiter(&mut self, sent: BootInstant, now: BootInstant) {
        self.end(now.min(sent.plus(WAITER_SILENCE_MAX)));
    }

    pub(crate) fn current(&self) -> Option<&Cause> {
        self.current.as_ref()
    }

    pub(crate) fn is_in_outage(&self) -> bool {
        self.outage.is_some() && self.outage_ended_at.is_none()
    }

    /// The cause of an outage that had not ended before `time`.
    pub(crate) fn outage_since(&self, time: BootInstant) -> Option<&Cause> {
        let has_lasted = self.outage_ended_at.is_none_or(|ended_at| ended_at >= time);
        self.outage.as_ref().filter(|_| has_lasted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_secs(seconds))
    }

    fn in_outage() -> LastFailure {
        let mut failure = LastFailure::default();
        let silence = Cause::NoAnswer {
            address: "a:1".parse().unwrap(),
            waited: Duration::from_secs(1),
        };
        failure.record(silence, false);
        failure
    }

    #[test]
    fn an_overload_does_not_hide_the_outage_before_it() {
        let mut failure = in_outage();
        failure.record(Cause::TooLate, true);
        failure.end(at(20));
        let outage = failure.outage_since(at(19));
        assert!(matches!(outage, Some(Cause::NoAnswer { .. })));
        assert_eq!(failure.outage_since(at(21)), None);
    }

    #[test]
    fn a_long_wait_at_one_node_shows_that_the_outage_has_ended_earlier() {
        for (sent, is_outage) in [(10, false), (58, true)] {
            let mut failure = in_outage();
            failure.end_with_waiter(at(sent), at(61));
            assert_eq!(failure.outage_since(at(60)).is_some(), is_outage);
        }
    }
}
