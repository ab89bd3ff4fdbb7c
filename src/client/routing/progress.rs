//! The calls that one node has completed, and what they mean for the timers of its other attempts. Pure: the time is an
//! argument.
//!
//! A timeout should detect a dead node, not a long queue: the copy of a request that only waits would join the same
//! queue. So each completion restarts the timers of all attempts at its node, as an acknowledgment restarts the
//! retransmission timer of TCP (RFC 6298).

use std::time::Duration;

use crate::base::clock::BootInstant;
use crate::transport::pipeline::excuses;

/// How long an address counts as that of a load balancer, after another node has answered there.
const BALANCED_FOR: Duration = Duration::from_secs(60);

/// The timer of one attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timer {
    pub(crate) sent: BootInstant,
    /// How long the node may be silent.
    pub(crate) timeout: Duration,
    pub(crate) is_urgent: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    completed_at: Option<BootInstant>,
    /// When the newest completed call was sent. It only moves forward.
    newest: Option<BootInstant>,
    node_id: Option<u64>,
    balanced_until: Option<BootInstant>,
}

impl Progress {
    /// Records that the node with this id has just completed a call that was `sent` earlier.
    pub(crate) fn record(&mut self, sent: BootInstant, node_id: u64, now: BootInstant) {
        self.completed_at = Some(now);
        self.newest = self.newest.max(Some(sent));
        if self
            .node_id
            .replace(node_id)
            .is_some_and(|id| id != node_id)
        {
            self.balanced_until = Some(now.plus(BALANCED_FOR));
        }
    }

    /// Returns whether the node has completed a call recently, and after the time `sent`.
    pub(crate) fn is_completing_since(&self, sent: BootInstant, now: BootInstant) -> bool {
        self.completed_at.is_some_and(|at| excuses(at, sent, now))
    }

    /// Returns whether the node has completed a call recently. A leader that is cut off fills up too, and completes
    /// none.
    pub(crate) fn is_completing(&self, now: BootInstant) -> bool {
        self.is_completing_since(BootInstant::from_boot(Duration::ZERO), now)
    }

    /// Returns whether the address has led to different nodes lately, as that of a load balancer does.
    pub(crate) fn is_balanced(&self, now: BootInstant) -> bool {
        Some(now) < self.balanced_until
    }

    /// Returns whether calls that were sent well after an attempt have overtaken it, which RACK (RFC 8985) takes for a
    /// loss. Behind a load balancer, its node may then be dead. A release cannot wait until the client has noticed a
    /// load balancer.
    fn is_stuck(&self, timer: Timer, now: BootInstant) -> bool {
        let later = timer.sent.plus(timer.timeout / 2);
        self.newest > Some(later) && (timer.is_urgent || self.is_balanced(now))
    }

    /// When `timer` expires, unless the node completes another call.
    pub(crate) fn expiry(&self, timer: Timer, now: BootInstant) -> BootInstant {
        if self.is_stuck(timer, now) {
            return timer.sent.plus(timer.timeout);
        }
        let restarted_at = self
            .completed_at
            .map_or(timer.sent, |at| at.max(timer.sent));
        restarted_at.plus(timer.timeout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(50_000 + ms))
    }

    /// Each call has the time when it was sent, its node, and the time of its completion.
    fn progress(calls: &[(u64, u64, u64)]) -> Progress {
        let mut progress = Progress::default();
        for (sent, node_id, now) in calls {
            progress.record(at(*sent), *node_id, at(*now));
        }
        progress
    }

    /// The expiry of new work and of an urgent attempt, which were sent at the time 0.
    fn expiries(progress: &Progress) -> [BootInstant; 2] {
        [false, true].map(|is_urgent| {
            let timer = Timer {
                sent: at(0),
                timeout: SECOND,
                is_urgent,
            };
            progress.expiry(timer, at(0))
        })
    }

    #[test]
    fn each_completion_restarts_the_timer() {
        assert_eq!(expiries(&progress(&[])), [at(1_000); 2]);
        let calls = [100, 200, 300, 400].map(|now| (0, 1, now));
        assert_eq!(expiries(&progress(&calls)), [at(1_400); 2]);
    }

    #[test]
    fn an_overtaken_attempt_ends_in_time_if_it_is_urgent_or_behind_a_load_balancer() {
        for (node_id, new_work) in [(1, 1_900), (2, 1_000)] {
            let progress = progress(&[(0, 1, 10), (890, node_id, 900)]);
            assert_eq!(expiries(&progress), [at(new_work), at(1_000)]);
        }
    }

    #[test]
    fn only_a_recent_completion_during_the_attempt_excuses_it() {
        let progress = progress(&[(99, 1, 100)]);
        assert!(progress.is_completing_since(at(0), at(600)));
        assert!(!progress.is_completing_since(at(0), at(601)));
        assert!(!progress.is_completing_since(at(200), at(300)));
    }
}
