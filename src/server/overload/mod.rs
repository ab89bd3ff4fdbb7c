//! Decides whether a node lacks CPU time, and says so in its log.
//!
//! Such a node does everything late: its tasks wait behind each other, or the kernel stops it until its quota is renewed.
//! One regular timer sees both causes. The longer its delays last, the more follows from them:
//!
//! | the node is | if | then |
//! |---|---|---|
//! | *delayed* | the next tick is late, or two were within a second | it reads from its clients in rotation, which costs little |
//! | *late*; the manual says *overloaded* | those ticks add up to a quarter of the second | it also runs and forwards fewer calls |
//! | *short of CPU time* | it was late in four of the last ten seconds | its log and its status warn |
//!
//! Stalls that take a smaller share, as beside a noisy neighbour, leave the node enough time for all its work.

mod suspensions;
mod ticks;

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use crate::{clock, telemetry::Counter};
use suspensions::Suspensions;
use ticks::{DELAY_MAX, DELAYS_MIN, LateTicks, OverloadSamples, PERIOD, TICK};

/// Timers are rounded to milliseconds, so even an idle node has this delay.
const DELAY_NORMAL: Duration = Duration::from_millis(2);

/// A longer time between two ticks is a pause.
const GAP_MAX: Duration = Duration::from_millis(500);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The remedy for a node that is short of CPU time.
pub(crate) const CPU_ADVICE: &str = "give it more CPU time, at least a quarter of a core and no CPU limit, or reduce its load. \
     With less than a quarter of a core, start all nodes with --heartbeat 200ms --election-min 1s --election-max 2s";

/// How late one node runs. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct OverloadDetector(Arc<Times>);

/// In microseconds. Moments count from `start`.
#[derive(Debug)]
struct Times {
    start: Instant,
    /// When the next tick is too late.
    overdue_at: AtomicU64,
    delayed_until: AtomicU64,
    overloaded_until: AtomicU64,
    total_delay: AtomicU64,
    is_short_of_cpu: AtomicBool,
}

impl OverloadDetector {
    pub(crate) fn new() -> Self {
        OverloadDetector(Arc::new(Times {
            start: clock::now(),
            overdue_at: AtomicU64::new(u64::MAX),
            delayed_until: AtomicU64::new(0),
            overloaded_until: AtomicU64::new(0),
            total_delay: AtomicU64::new(0),
            is_short_of_cpu: AtomicBool::new(false),
        }))
    }

    /// Runs the timer, and takes a sample after each [`PERIOD`]. A pause extends its period, and so counts only once.
    pub(crate) async fn measure(self, pauses: Counter) -> Infallible {
        let suspensions = Suspensions::start();
        let (mut ticks, mut samples) = (LateTicks::default(), OverloadSamples::default());
        let mut gaps = clock::GapDetector::new(clock::now(), GAP_MAX);
        let mut next_warning = clock::now();
        loop {
            let (start, total_before) = (clock::now(), self.total_delay());
            let mut now = start;
            while now < start + PERIOD {
                let due = clock::now() + TICK;
                self.expect_tick(due);
                tokio::time::sleep(TICK).await;
                now = clock::now();
                self.record_tick(&mut ticks, due, now);
                if let Some(gap) = gaps.tick(now) {
                    pauses.inc();
                    warn_of_pause(gap, suspensions.has_resumed(now - gap, now));
                }
            }
            let is_overloaded = self.is_overloaded(now) && !suspensions.has_resumed(start, now);
            let is_short = samples.record(is_overloaded);
            self.0.is_short_of_cpu.store(is_short, Ordering::Relaxed);
            if is_short && is_overloaded && now >= next_warning {
                next_warning = now + WARNING_INTERVAL;
                let delays = self.total_delay() - total_before;
                tracing::warn!(
                    late_percent = 100 * delays.as_millis() / (now - start).as_millis(),
                    advice = CPU_ADVICE,
                    "this node is short of CPU time, and runs late"
                );
            }
        }
    }

    fn expect_tick(&self, due: Instant) {
        let overdue_at = self.moment(due + DELAY_MAX);
        self.0.overdue_at.store(overdue_at, Ordering::Relaxed);
    }

    fn record_tick(&self, ticks: &mut LateTicks, due: Instant, now: Instant) {
        let excess = micros(now.saturating_duration_since(due + DELAY_NORMAL));
        self.0.total_delay.fetch_add(excess, Ordering::Relaxed);
        match ticks.record(due, now) {
            Some(delays) if delays >= DELAYS_MIN => self.record_overloaded(now),
            Some(_) => self.record_delayed(now),
            None => {}
        }
    }

    /// Makes the node count as delayed for a [`PERIOD`]. Backpressure removes the delays, and would otherwise end at once.
    pub(crate) fn record_delayed(&self, now: Instant) {
        let until = self.moment(now + PERIOD);
        self.0.delayed_until.store(until, Ordering::Relaxed);
    }

    /// Makes the node count as delayed and late for a [`PERIOD`].
    pub(crate) fn record_overloaded(&self, now: Instant) {
        self.record_delayed(now);
        let until = self.moment(now + PERIOD);
        self.0.overloaded_until.store(until, Ordering::Relaxed);
    }

    pub(crate) fn is_overloaded(&self, now: Instant) -> bool {
        self.moment(now) < self.0.overloaded_until.load(Ordering::Relaxed)
    }

    /// Also true while a late tick still waits behind other tasks.
    pub(crate) fn is_delayed(&self, now: Instant) -> bool {
        let now = self.moment(now);
        now < self.0.delayed_until.load(Ordering::Relaxed)
            || now > self.0.overdue_at.load(Ordering::Relaxed)
    }

    /// The sum of all delays. Its rate is the share of the time in which a task that was due could not run.
    pub(crate) fn total_delay(&self) -> Duration {
        Duration::from_micros(self.0.total_delay.load(Ordering::Relaxed))
    }

    pub(crate) fn is_short_of_cpu(&self) -> bool {
        self.0.is_short_of_cpu.load(Ordering::Relaxed)
    }

    fn moment(&self, time: Instant) -> u64 {
        micros(time.saturating_duration_since(self.0.start))
    }
}

fn warn_of_pause(gap: Duration, was_suspended: bool) {
    let gap_ms = gap.as_millis();
    if was_suspended {
        tracing::warn!(gap_ms, "this process was suspended");
    } else {
        tracing::warn!(gap_ms, "this node has stalled for lack of CPU time");
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_delays_of_a_quarter_of_the_time_make_a_node_overloaded() {
        // The last two columns have the first tick after which the node is delayed, and late.
        for (cause, delay, every, delayed, overloaded) in [
            ("a noisy neighbour", 55, 500, Some(2), None),
            ("longer stalls", 110, 500, Some(2), None),
            ("one stall in each second", 200, 1_000, Some(2), None),
            ("rare pauses", 2_000, 10_000, None, None),
            ("a short queue", 20, 45, None, None),
            ("a CPU limit", 60, 100, Some(2), Some(5)),
            ("a long queue", 200, 225, Some(2), Some(2)),
            ("hardly any CPU time", 2_000, 2_025, Some(2), Some(2)),
        ] {
            let first_tick = |holds: fn(&OverloadDetector, Instant) -> bool| {
                let (overload, mut ticks) = (OverloadDetector::new(), LateTicks::default());
                let at = |ms| overload.0.start + Duration::from_millis(ms);
                (1..100).find(|n| {
                    let now = at(n * every + delay);
                    overload.record_tick(&mut ticks, at(n * every), now);
                    holds(&overload, now)
                })
            };
            assert_eq!(first_tick(OverloadDetector::is_delayed), delayed, "{cause}");
            assert_eq!(
                first_tick(OverloadDetector::is_overloaded),
                overloaded,
                "{cause}"
            );
        }
    }

    #[test]
    fn a_node_stays_overloaded_for_a_second_and_the_rounding_of_timers_is_no_delay() {
        let (overload, mut ticks, start) =
            (OverloadDetector::new(), LateTicks::default(), clock::now());
        let at = |ms| start + Duration::from_millis(ms);
        for (due, now) in [(0, 202), (298, 500), (525, 526)] {
            overload.record_tick(&mut ticks, at(due), at(now));
        }
        assert!(overload.is_overloaded(at(1_499)) && !overload.is_overloaded(at(1_501)));
        assert_eq!(overload.total_delay(), Duration::from_millis(400));
    }

    #[test]
    fn a_node_is_delayed_while_its_tick_is_overdue() {
        let (overload, due) = (OverloadDetector::new(), clock::now());
        assert!(!overload.is_delayed(due + PERIOD), "no timer runs");
        overload.expect_tick(due);
        assert!(!overload.is_delayed(due + DELAY_MAX / 2));
        assert!(overload.is_delayed(due + DELAY_MAX * 2));
    }
}
