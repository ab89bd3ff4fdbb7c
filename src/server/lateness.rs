//! Measures how late a node runs.
//!
//! A node that lacks CPU time does everything late: its tasks wait behind each other, or the kernel stops it until its quota
//! is renewed. A regular timer sees both causes. While the node is late, it takes less work from its callers.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use crate::clock;

/// The interval of the timer. The kernel stops a node with a CPU limit for a part of each 100 ms, and a tick must fall into it.
const TICK: Duration = Duration::from_millis(25);

/// Two ticks within [`LATE_FOR`] that are later than this make the node late. A single one also happens on a healthy machine.
const DELAY_MAX: Duration = Duration::from_millis(25);

/// Timers are rounded to milliseconds, so even an idle node has this delay.
const DELAY_NORMAL: Duration = Duration::from_millis(2);

/// How long a node counts as late. Backpressure removes the delay, and would otherwise end at once.
const LATE_FOR: Duration = Duration::from_secs(1);

/// The remedy for a node that is short of CPU time.
pub(crate) const CPU_ADVICE: &str = "give it more CPU time, at least a quarter of a core and no CPU limit, or reduce its load. \
     With less than a quarter of a core, start all nodes with --heartbeat 200ms --election-min 1s --election-max 2s";

/// How late one node runs. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Lateness(Arc<Times>);

/// In microseconds. Moments count from `start`.
#[derive(Debug)]
struct Times {
    start: Instant,
    /// When the next tick is too late.
    overdue_at: AtomicU64,
    /// Until when a further late tick is a repetition.
    suspect_until: AtomicU64,
    late_until: AtomicU64,
    total: AtomicU64,
    is_short_of_cpu: AtomicBool,
}

impl Lateness {
    pub(crate) fn new() -> Self {
        Lateness(Arc::new(Times {
            start: clock::now(),
            overdue_at: AtomicU64::new(u64::MAX),
            suspect_until: AtomicU64::new(0),
            late_until: AtomicU64::new(0),
            total: AtomicU64::new(0),
            is_short_of_cpu: AtomicBool::new(false),
        }))
    }

    /// Runs the timer.
    pub(crate) async fn measure(self) -> Infallible {
        loop {
            let due = clock::now() + TICK;
            self.expect_tick(due);
            tokio::time::sleep(TICK).await;
            self.record_tick(due, clock::now());
        }
    }

    fn expect_tick(&self, due: Instant) {
        let overdue_at = self.moment(due + DELAY_MAX);
        self.0.overdue_at.store(overdue_at, Ordering::Relaxed);
    }

    fn record_tick(&self, due: Instant, now: Instant) {
        let delay = now.saturating_duration_since(due);
        let excess = micros(delay.saturating_sub(DELAY_NORMAL));
        self.0.total.fetch_add(excess, Ordering::Relaxed);
        if delay > DELAY_MAX {
            let until = self.moment(now + LATE_FOR);
            if self.moment(now) < self.0.suspect_until.swap(until, Ordering::Relaxed) {
                self.record_late(now);
            }
        }
    }

    /// Makes the node count as late for a while.
    pub(crate) fn record_late(&self, now: Instant) {
        let until = self.moment(now + LATE_FOR);
        self.0.late_until.store(until, Ordering::Relaxed);
    }

    /// Whether ticks were late repeatedly, and the last one recently.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        self.moment(now) < self.0.late_until.load(Ordering::Relaxed)
    }

    /// Whether the next tick is late, and still waits behind other tasks.
    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        self.moment(now) > self.0.overdue_at.load(Ordering::Relaxed)
    }

    /// The sum of all delays. Its rate is the share of the time in which a task that was due could not run.
    pub(crate) fn total(&self) -> Duration {
        Duration::from_micros(self.0.total.load(Ordering::Relaxed))
    }

    /// Whether the node has been late for most of several recent seconds. `node::cpu_warnings` decides that.
    pub(crate) fn is_short_of_cpu(&self) -> bool {
        self.0.is_short_of_cpu.load(Ordering::Relaxed)
    }

    pub(crate) fn set_short_of_cpu(&self, is_short: bool) {
        self.0.is_short_of_cpu.store(is_short, Ordering::Relaxed);
    }

    fn moment(&self, time: Instant) -> u64 {
        micros(time.saturating_duration_since(self.0.start))
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_late_for_a_second_after_repeated_late_ticks() {
        let (lateness, start) = (Lateness::new(), clock::now());
        let at = |ms| start + Duration::from_millis(ms);
        for (due, is_late) in [(100, false), (2_000, false), (2_500, true)] {
            lateness.record_tick(at(due), at(due + 72));
            assert_eq!(lateness.is_late(at(due + 1_000)), is_late, "{due}");
            assert!(!lateness.is_late(at(due + 1_100)));
        }
        assert_eq!(lateness.total(), 3 * Duration::from_millis(70));
    }

    #[test]
    fn a_tick_is_overdue_before_its_task_runs() {
        let (lateness, due) = (Lateness::new(), clock::now());
        assert!(!lateness.is_overdue(due + LATE_FOR), "no timer runs");
        lateness.expect_tick(due);
        assert!(!lateness.is_overdue(due + DELAY_MAX / 2));
        assert!(lateness.is_overdue(due + DELAY_MAX * 2));
    }

    #[test]
    fn the_rounding_of_timers_is_no_delay() {
        let (lateness, due) = (Lateness::new(), clock::now());
        let now = due + Duration::from_millis(1);
        lateness.record_tick(due, now);
        assert_eq!(lateness.total(), Duration::ZERO);
    }
}
