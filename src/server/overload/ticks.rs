//! The rules that judge the ticks of the timer. They read no clock.

use std::time::{Duration, Instant};

/// The interval of the timer. The kernel stops a node that has reached its CPU limit for the rest of each 100 ms. The
/// interval must be well below that, so that a tick becomes due while the node is stopped.
pub(super) const TICK: Duration = Duration::from_millis(25);

/// A tick is late if its delay is longer than this.
pub(super) const DELAY_MAX: Duration = Duration::from_millis(25);

/// How long a late tick counts.
pub(super) const PERIOD: Duration = Duration::from_secs(1);

/// The node is overloaded if the delays of its late ticks add up to this within a [`PERIOD`]. For comparison, those of a
/// leader at its CPU limit add up to about half of the period.
pub(super) const DELAYS_MIN: Duration = PERIOD.checked_div(4).unwrap();

/// A node is short of CPU time if it was overloaded in this many samples among the last [`SAMPLES`].
const OVERLOADED_SAMPLES_MIN: u32 = 4;
const SAMPLES: u32 = 10;

/// The recent late ticks, the oldest first: when each was due, and when it came. A new late tick removes those that came a
/// [`PERIOD`] or more before it was due.
#[derive(Default)]
pub(super) struct LateTicks(Vec<(Instant, Instant)>);

impl LateTicks {
    /// Returns the sum of the recent delays, if this tick is late and is not the only one.
    pub(super) fn record(&mut self, due: Instant, now: Instant) -> Option<Duration> {
        if now <= due + DELAY_MAX {
            return None;
        }
        self.0.retain(|(_, came)| due < *came + PERIOD);
        self.0.push((due, now));
        // Only the part of a delay counts that lies within the last period.
        let age = |moment| now.saturating_duration_since(moment).min(PERIOD);
        let delays = self.0.iter().map(|&(due, came)| age(due) - age(came));
        // A single long delay also happens on a healthy machine.
        (self.0.len() > 1).then(|| delays.sum())
    }
}

/// Whether the node was overloaded at each of the last [`SAMPLES`] samples. The lowest bit is the newest.
#[derive(Default)]
pub(super) struct OverloadSamples(u16);

impl OverloadSamples {
    /// Returns whether the node is short of CPU time.
    pub(super) fn record(&mut self, is_overloaded: bool) -> bool {
        self.0 = ((self.0 << 1) | u16::from(is_overloaded)) & ((1 << SAMPLES) - 1);
        self.0.count_ones() >= OVERLOADED_SAMPLES_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_needs_several_overloaded_seconds_and_ends_by_itself() {
        let mut samples = OverloadSamples::default();
        let mut rare = (0..100).map(|second| samples.record(second % 10 < 3));
        assert!(!rare.any(|is_short| is_short));
        let mut samples = OverloadSamples::default();
        let short: Vec<_> = (0..30)
            .filter(|second| samples.record(*second < 5))
            .collect();
        assert_eq!(short, (3..=10).collect::<Vec<_>>());
    }
}
