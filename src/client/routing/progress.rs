//! The calls that one node has completed, and what they mean for the timers of its other attempts. Pure: the time is an
//! argument.
//!
//! A timeout should detect a dead node, not a long queue: the copy of a request that only waits would join the same
//! queue. So each completion restarts the timers of all attempts at its node, as an acknowledgment restarts the
//! retransmission timer of TCP (RFC 6298).
//!
//! A node with slow disks, or one that is short of CPU time, completes its calls in clumps. The *gap* is the time that
//! a completed call has seen pass without any completion. After a gap of 600 ms, the next clump is due within 2.4 s,
//! and the node counts as alive until then.

use std::time::Duration;

use crate::base::clock::BootInstant;
use crate::transport::pipeline::excuses;

/// A gap or a queueing delay allows for a silence of this many times its length.
pub(super) const SLOW_FACTOR: u32 = 4;

/// A gap that allows for no more than this shows no clumps.
const CLUMP_INTERVAL_MIN: Duration = Duration::from_millis(500);

/// How long an address counts as that of a load balancer, after another node has answered there.
const BALANCED_FOR: Duration = Duration::from_secs(60);

/// The timer of one attempt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timer {
    pub(crate) sent: BootInstant,
    /// How long the node may be silent.
    pub(crate) timeout: Duration,
    /// The longest silence while the next clump is not yet due.
    pub(crate) silence_max: Duration,
    pub(crate) is_urgent: bool,
}

/// A call that a node has completed just now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Completion {
    pub(crate) sent: BootInstant,
    pub(crate) is_urgent: bool,
    /// It may have waited for a lock, so its duration says nothing about the node.
    pub(crate) has_waited: bool,
    pub(crate) node_id: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    completed_at: Option<BootInstant>,
    /// When the newest completed call of new work was sent, and the newest urgent one. Both only move forward.
    newest_work: Option<BootInstant>,
    newest_urgent: Option<BootInstant>,
    /// When a gap ended, and how much later the next clump is due. The sum of both only moves forward.
    gap: Option<(BootInstant, Duration)>,
    node_id: Option<u64>,
    balanced_until: Option<BootInstant>,
}

impl Progress {
    /// Records a completion. Its gap allows for a silence of at most `silence_max`.
    pub(super) fn record(&mut self, call: Completion, silence_max: Duration, now: BootInstant) {
        let gap = now.since(self.restarted_at(call.sent));
        let allowed = gap.saturating_mul(SLOW_FACTOR).min(silence_max);
        if !call.has_waited && Some(now.plus(allowed)) >= self.clump_due() {
            self.gap = Some((now, allowed));
        }
        self.completed_at = Some(now);
        let newest = match call.is_urgent {
            true => &mut self.newest_urgent,
            false => &mut self.newest_work,
        };
        *newest = Some(call.sent).max(*newest);
        let previous_id = self.node_id.replace(call.node_id);
        if previous_id.is_some_and(|id| id != call.node_id) {
            self.balanced_until = Some(now.plus(BALANCED_FOR));
        }
    }

    fn restarted_at(&self, sent: BootInstant) -> BootInstant {
        self.completed_at.map_or(sent, |at| at.max(sent))
    }

    fn clump_due(&self) -> Option<BootInstant> {
        self.gap.map(|(ended_at, allowed)| ended_at.plus(allowed))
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

    /// Returns whether the node is only slow, if an attempt that was `sent` there has timed out.
    pub(crate) fn is_alive(&self, sent: BootInstant, now: BootInstant) -> bool {
        let has_clumps = self.gap.is_some_and(|(_, it)| it > CLUMP_INTERVAL_MIN);
        self.is_completing_since(sent, now) || (has_clumps && Some(now) < self.clump_due())
    }

    /// Returns whether the node has completed new work that was sent after `time`.
    pub(crate) fn has_completed_work_after(&self, time: BootInstant) -> bool {
        self.newest_work > Some(time)
    }

    /// The same for urgent calls.
    pub(crate) fn has_completed_urgent_after(&self, time: BootInstant) -> bool {
        self.newest_urgent > Some(time)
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
        self.newest_work.max(self.newest_urgent) > Some(later)
            && (timer.is_urgent || self.is_balanced(now))
    }

    /// When `timer` expires, unless the node completes another call.
    pub(crate) fn expiry(&self, timer: Timer, now: BootInstant) -> BootInstant {
        if self.is_stuck(timer, now) {
            return timer.sent.plus(timer.timeout);
        }
        let restarted_at = self.restarted_at(timer.sent);
        let until_clump = self
            .clump_due()
            .map_or(Duration::ZERO, |due| due.since(restarted_at));
        restarted_at.plus(until_clump.min(timer.silence_max).max(timer.timeout))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn at(ms: u64) -> BootInstant {
        BootInstant::from_boot(Duration::from_millis(50_000 + ms))
    }

    fn work(sent: u64) -> Completion {
        Completion {
            sent: at(sent),
            is_urgent: false,
            has_waited: false,
            node_id: 1,
        }
    }

    fn progress(calls: &[(Completion, u64)]) -> Progress {
        let mut progress = Progress::default();
        for (call, now) in calls {
            progress.record(*call, 5 * SECOND, at(*now));
        }
        progress
    }

    /// The expiry of new work and of an urgent attempt.
    fn expiries(progress: &Progress, sent: u64) -> [BootInstant; 2] {
        [false, true].map(|is_urgent| {
            let timer = Timer {
                sent: at(sent),
                timeout: SECOND,
                silence_max: SECOND * if is_urgent { 2 } else { 5 },
                is_urgent,
            };
            progress.expiry(timer, at(sent))
        })
    }

    #[test]
    fn each_completion_restarts_the_timer() {
        assert_eq!(expiries(&progress(&[]), 0), [at(1_000); 2]);
        let calls = [100, 200, 300, 400].map(|now| (work(0), now));
        assert_eq!(expiries(&progress(&calls), 0), [at(1_400); 2]);
    }

    #[test]
    fn a_timer_runs_until_the_next_clump_is_due_but_an_urgent_one_only_briefly() {
        let slow = progress(&[(work(0), 900)]);
        assert_eq!(expiries(&slow, 1_000), [at(4_500), at(3_000)]);
        assert_eq!(expiries(&slow, 4_000), [at(5_000); 2]);
        assert!(slow.is_alive(at(1_000), at(4_499)) && !slow.is_alive(at(1_000), at(4_500)));
        let slower = progress(&[(work(0), 2_000)]);
        assert_eq!(expiries(&slower, 3_000)[0], at(7_000));
    }

    #[test]
    fn a_wait_for_a_lock_is_no_gap() {
        let waiter = Completion {
            has_waited: true,
            ..work(0)
        };
        assert_eq!(expiries(&progress(&[(waiter, 900)]), 1_000), [at(2_000); 2]);
    }

    #[test]
    fn an_overtaken_attempt_ends_in_time_if_it_is_urgent_or_behind_a_load_balancer() {
        for (node_id, new_work) in [(1, 1_900), (2, 1_000)] {
            let later = Completion {
                node_id,
                ..work(890)
            };
            let progress = progress(&[(work(0), 10), (later, 900)]);
            assert_eq!(expiries(&progress, 0), [at(new_work), at(1_000)]);
        }
    }

    #[test]
    fn only_a_recent_completion_during_the_attempt_excuses_it() {
        let progress = progress(&[(work(99), 100)]);
        assert!(progress.is_alive(at(0), at(600)));
        assert!(!progress.is_alive(at(0), at(601)));
        assert!(!progress.is_alive(at(200), at(300)));
    }
}
