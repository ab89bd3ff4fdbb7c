//! Detects that a node is overloaded, by measuring its *scheduling delay*, also known as event loop lag.
//!
//! Raft and all calls share one runtime. Suppose that a leader completes 10,000 calls a second, and reads 20,000 at once. Its
//! next heartbeat then waits 2 s behind them, and the followers campaign after at most 0.7 s. The clients retry at the new
//! leader, and overload that one too. To prevent this, a node must notice early that it lacks CPU time, and accept less work.
//!
//! # Why a timer measures the lack of CPU time
//!
//! One task sleeps for 25 ms again and again, and notes how late it wakes up. Once such a *tick* is due, the task needs no
//! disk and no network, but only a thread to run on. So its delay is the time that a task has waited for a CPU, and heartbeats
//! and renewals wait about as long. The cause makes no difference: other tasks may be ahead of it, other processes may occupy
//! the cores, or the kernel may stop the process until its CPU quota is renewed.
//!
//! CPU utilization would not show this. A node that uses a whole core is healthy if its queue is short, and a node that has
//! used up its quota looks almost idle while it cannot run.
//!
//! # States
//!
//! A tick is *late* if its delay is above 25 ms. The longer the delays last, the more the node does about them:
//!
//! | the node is | if | then |
//! |---|---|---|
//! | *delayed* | the pending tick is late already, or two ticks were late within a second | it reads from its clients in rotation (`port::backpressure`), which costs little |
//! | *overloaded* | the delays of those ticks add up to 250 ms within the second | it also runs and forwards fewer calls (`api::admission::fair_queue`), and stops reading a caller's connection on which many calls wait, which costs throughput |
//! | *short of CPU time* | it was overloaded at four of the last ten samples, which it takes once a second | its log and its status warn |
//!
//! For example, a busy node with a quota of 40 ms in each 100 ms has one tick in each period that is about 50 ms late. It is
//! delayed after two periods, and overloaded after five or six. A noisy neighbour that delays two ticks a second by 55 ms
//! each leaves the node enough time for all its work. That node is delayed, but never overloaded.
//!
//! # Invariants
//!
//! - **An overloaded node is also delayed**, so the cheap remedy always applies before or with the costly one.
//! - **One late tick never makes a node overloaded**, however late it is. That also happens on a healthy machine.
//! - **Both states end by themselves, a second after the last late tick that confirmed them.** If they ended with the first
//!   punctual tick, the remedy would switch itself off as soon as it worked. A single late tick confirms nothing: the node is
//!   delayed only until that tick runs.
//!
//! The states only delay or refuse calls that have not started. So a wrong verdict costs throughput or latency, but
//! cannot give a lock to two holders.
//!
//! # Pauses and suspensions
//!
//! A *pause* is a time of over 500 ms between two ticks, and the node logs each one. Its cause is either a lack of CPU time
//! or a *suspension*, in which no thread of the process runs, as after `SIGSTOP`. More CPU time would not help a suspended
//! process, so [`running`] tells the two apart. Here, that affects only the warnings: it chooses the message for a pause, and
//! the first sample after a suspension counts as not overloaded. The late ticks count toward *delayed* and *overloaded* in
//! either case.

mod ticks;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use crate::{
    clock::{self, running},
    telemetry::Counter,
};
use ticks::{DELAY_MAX, DELAYS_MIN, LateTicks, OverloadSamples, PERIOD, TICK};

/// Timers are rounded to milliseconds, so even an idle node has this delay.
const DELAY_NORMAL: Duration = Duration::from_millis(2);

/// A longer time between two ticks is a pause.
const PAUSED_AFTER: Duration = Duration::from_millis(500);

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The remedy for a node that is short of CPU time.
pub(crate) const CPU_ADVICE: &str = "give it more CPU time, at least a quarter of a core and no CPU limit, or reduce its load. \
     With less than a quarter of a core, start all nodes with --heartbeat 200ms --election-min 1s --election-max 2s";

/// Whether one node is delayed, overloaded or short of CPU time. Clones share it.
///
/// A follower has a second one for its leader. That one runs no timer, and learns of an overload from the leader's replies.
#[derive(Clone, Debug)]
pub(crate) struct OverloadDetector(Arc<Times>);

/// In microseconds. Moments count from `start`.
///
/// Relaxed ordering is enough, because no field guards other data. A reader that sees an old value only applies or ends a
/// remedy a moment later.
#[derive(Debug)]
struct Times {
    start: Instant,
    /// When the pending tick becomes late. `u64::MAX` until the timer starts.
    overdue_at: AtomicU64,
    /// Each write of `overloaded_until` also writes this field, but not the reverse. So this is the same moment or a later
    /// one.
    delayed_until: AtomicU64,
    overloaded_until: AtomicU64,
    /// The sum of the delays of all ticks, each without [`DELAY_NORMAL`]. It only grows.
    total_delay: AtomicU64,
    /// The verdict of the newest sample.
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

    /// Runs the timer, and takes a sample at the first tick after each [`PERIOD`]. The next period begins only then, so a
    /// pause of many seconds yields one sample.
    pub(crate) async fn measure(self, pauses: Counter) -> ! {
        let (mut ticks, mut samples) = (LateTicks::default(), OverloadSamples::default());
        let mut gaps = clock::GapDetector::new(clock::now(), PAUSED_AFTER);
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
                    warn_of_pause(gap, running::has_resumed_since(now - gap));
                }
            }
            let is_overloaded = self.is_overloaded(now) && !running::has_resumed_since(start);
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

    /// Makes the node count as delayed and overloaded for a [`PERIOD`].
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
        // The last two columns have the first tick after which the node is delayed, and overloaded.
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
