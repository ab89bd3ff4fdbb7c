//! A clock that includes suspension, for systems whose monotonic clock may not.
//!
//! The wall clock continues while the machine is suspended, so its lead over the monotonic clock grows. This clock adds
//! each such gain to the monotonic clock, and ignores losses. It misses a suspension only if the wall clock is also set
//! back between the same two readings.

use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// A smaller loss is rounding. If it counted, the next reading would gain it again, and this clock would run fast.
const ROUNDING_NS: i128 = 1_000_000;

/// Returns the time since the first call.
#[expect(clippy::disallowed_methods, reason = "this is the client's clock")]
pub(super) fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    static CLOCK: Mutex<CombinedClock> = Mutex::new(CombinedClock::new());
    let mut clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
    let before = START.elapsed();
    let wall_ns = match SystemTime::now().duration_since(SystemTime::UNIX_EPOCH) {
        Ok(since_1970) => nanoseconds(since_1970),
        Err(until_1970) => -nanoseconds(until_1970.duration()),
    };
    clock.advance(before, wall_ns, START.elapsed())
}

fn nanoseconds(duration: Duration) -> i128 {
    duration.as_nanos().cast_signed()
}

struct CombinedClock {
    /// The wall clock minus the monotonic clock.
    lead_ns: Option<i128>,
    /// The time that the monotonic clock has missed.
    missed: Duration,
}

impl CombinedClock {
    const fn new() -> Self {
        Self {
            lead_ns: None,
            missed: Duration::ZERO,
        }
    }

    /// Takes a reading of the wall clock between two of the monotonic clock, so that a pause of the thread looks like
    /// neither a gain nor a loss.
    fn advance(&mut self, before: Duration, wall_ns: i128, after: Duration) -> Duration {
        let (least, most) = (wall_ns - nanoseconds(after), wall_ns - nanoseconds(before));
        let lead = self.lead_ns.get_or_insert(least);
        if least > *lead {
            let gain = u64::try_from(least - *lead).unwrap_or(u64::MAX);
            self.missed = self.missed.saturating_add(Duration::from_nanos(gain));
            *lead = least;
        } else if most + ROUNDING_NS < *lead {
            *lead = least;
        }
        after.saturating_add(self.missed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes readings of the monotonic, the wall and the monotonic clock, in seconds.
    fn seconds<const N: usize>(readings: [(u64, i128, u64); N]) -> [u64; N] {
        let mut clock = CombinedClock::new();
        readings.map(|(before, wall, after)| {
            let [before, after] = [before, after].map(Duration::from_secs);
            clock.advance(before, wall * 1_000_000_000, after).as_secs()
        })
    }

    #[test]
    fn a_suspension_counts_once() {
        let readings = [(0, 100, 0), (1, 101, 1), (2, 702, 2), (3, 703, 3)];
        assert_eq!(seconds(readings), [0, 1, 602, 603]);
    }

    #[test]
    fn a_wall_clock_that_was_set_back_neither_stops_the_clock_nor_hides_a_later_suspension() {
        let readings = [(0, 100, 0), (1, -900, 1), (2, -899, 2), (3, -838, 3)];
        assert_eq!(seconds(readings), [0, 1, 2, 63]);
    }

    #[test]
    fn pauses_within_a_reading_add_nothing() {
        let readings = [(0, 100, 0), (1, 106, 6), (7, 107, 12), (13, 113, 13)];
        assert_eq!(seconds(readings), [0, 6, 12, 13]);
    }

    #[test]
    fn rounding_does_not_add_up() {
        let mut clock = CombinedClock::new();
        for step in 0..1_000 {
            let time = Duration::from_micros(step);
            let wall_ns = nanoseconds(time) - i128::from(step % 2) * 100;
            assert_eq!(clock.advance(time, wall_ns, time), time);
        }
    }

    #[test]
    fn the_real_clocks_give_a_time_that_advances() {
        let readings: Vec<_> = (0..10_000).map(|_| now()).collect();
        assert!(readings.is_sorted());
        assert!(readings[0] < readings[9_999]);
    }
}
