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

/// A tick that is later than this makes the node late. A commit takes several such delays.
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
    late_until: AtomicU64,
    total: AtomicU64,
    is_short_of_cpu: AtomicBool,
}

impl Lateness {
    pub(crate) fn new() -> Self {
        Lateness(Arc::new(Times {
            start: clock::now(),
            overdue_at: AtomicU64::new(u64::MAX),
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
            self.record_late(now);
        }
    }

    /// Makes the node count as late for a while.
    pub(crate) fn record_late(&self, now: Instant) {
        let until = self.moment(now + LATE_FOR);
        self.0.late_until.store(until, Ordering::Relaxed);
    }

    /// Whether a tick was late recently, or is still waiting behind other tasks.
    pub(crate) fn is_late(&self, now: Instant) -> bool {
        let now = self.moment(now);
        now < self.0.late_until.load(Ordering::Relaxed)
            || now > self.0.overdue_at.load(Ordering::Relaxed)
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
    fn a_node_is_late_from_an_overdue_tick_until_a_second_after_it() {
        let (lateness, start) = (Lateness::new(), clock::now());
        let at = |ms| start + Duration::from_millis(ms);
        assert!(!lateness.is_late(at(100)), "no timer runs");
        lateness.expect_tick(at(100));
        assert!(!lateness.is_late(at(120)));
        assert!(lateness.is_late(at(130)));
        lateness.record_tick(at(100), at(172));
        lateness.expect_tick(at(2_000));
        assert!(lateness.is_late(at(1_100)));
        assert!(!lateness.is_late(at(1_200)));
        assert_eq!(lateness.total(), Duration::from_millis(70));
    }

    #[test]
    fn the_rounding_of_timers_is_no_delay() {
        let (lateness, due) = (Lateness::new(), clock::now());
        let now = due + Duration::from_millis(1);
        lateness.record_tick(due, now);
        assert!(!lateness.is_late(now));
        assert_eq!(lateness.total(), Duration::ZERO);
    }
}
