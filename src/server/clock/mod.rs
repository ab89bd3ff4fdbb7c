//! Reads the clocks. No other module of the server does.
//!
//! All other code takes the time as an argument. Deadlines use the monotonic clock, so that setting
//! the wall clock does not change them. The wall clock is used for display, and decides
//! where the tokens of a new leader start. Raft's timers use a third clock, `running`.

pub(crate) mod running;

use std::time::{Duration, Instant, SystemTime};

/// Returns the current time of the monotonic clock.
#[expect(
    clippy::disallowed_methods,
    reason = "the only place where the server reads the monotonic clock"
)]
#[must_use]
pub fn now() -> Instant {
    Instant::now()
}

/// Converts a duration to whole milliseconds, as used in messages.
#[must_use]
pub fn whole_ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the wall clock time in milliseconds since 1970, for display. Returns 0 before 1970.
#[must_use]
pub fn wall_ms() -> u64 {
    whole_ms(since_1970())
}

/// Returns the wall clock time in microseconds since 1970. Returns 0 before 1970.
#[must_use]
pub fn wall_us() -> u64 {
    u64::try_from(since_1970().as_micros()).unwrap_or(u64::MAX)
}

#[expect(
    clippy::disallowed_methods,
    reason = "the only place where the server reads the wall clock"
)]
fn since_1970() -> Duration {
    let now = SystemTime::now();
    #[cfg(debug_assertions)]
    let now = shift_for_test(now);
    now.duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
}

/// Shifts the wall clock of this process by a number of seconds, so that tests can give a node a
/// wrong clock. Release builds lack this switch, because it moves the token floor for ever.
#[cfg(debug_assertions)]
fn shift_for_test(now: SystemTime) -> SystemTime {
    static SECONDS: std::sync::LazyLock<i64> = std::sync::LazyLock::new(|| {
        let seconds = std::env::var("FENCEPOST_TEST_CLOCK_SHIFT_SECONDS").ok();
        let Some(seconds) = seconds.and_then(|text| text.parse().ok()) else {
            return 0;
        };
        tracing::warn!(seconds, "the wall clock of this node is shifted for a test");
        seconds
    });
    let shift = Duration::from_secs(SECONDS.unsigned_abs());
    match *SECONDS < 0 {
        true => now - shift,
        false => now + shift,
    }
}

/// Detects that the process was suspended or short of CPU time, because its regular tick is late.
///
/// After such a gap, everything that the process knew about other nodes may be outdated.
#[derive(Debug)]
pub struct GapDetector {
    last: Instant,
    max_gap: Duration,
}

impl GapDetector {
    /// Creates a detector. Ticks must come more often than every `max_gap`.
    #[must_use]
    pub fn new(now: Instant, max_gap: Duration) -> Self {
        GapDetector { last: now, max_gap }
    }

    /// Records a tick. Returns the time since the previous one if it was longer than `max_gap`.
    pub fn tick(&mut self, now: Instant) -> Option<Duration> {
        let gap = now.saturating_duration_since(self.last);
        // If the clock steps back, the next gap is not counted as longer.
        self.last = now;
        (gap > self.max_gap).then_some(gap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_tick_is_a_gap_and_a_step_back_is_none() {
        let start = now();
        let mut detector = GapDetector::new(start, Duration::from_millis(500));
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!(detector.tick(at(500)), None);
        assert_eq!(detector.tick(at(1_600)), Some(Duration::from_millis(1_100)));
        assert_eq!(detector.tick(at(1_500)), None);
        assert_eq!(detector.tick(at(1_700)), None);
    }
}
