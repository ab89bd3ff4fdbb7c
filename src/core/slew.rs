//! Detects that a time daemon slews the clocks of this machine by more than leases tolerate.
//!
//! To correct the wall clock, a daemon changes the rate of `CLOCK_MONOTONIC` and `CLOCK_BOOTTIME` too, by up to 8.3 %
//! with the defaults of chrony. It does not change `CLOCK_MONOTONIC_RAW`, so a comparison shows the slew.
//!
//! Nodes, the client and the commands share this module. It is not part of the stable API.

use std::fmt;
use std::time::{Duration, Instant};

use crate::limits::LEASE_MARGIN_PER_MILLE;

/// The holder's clock and the leader's may each use half of the margin.
const SLEW_MAX: f64 = LEASE_MARGIN_PER_MILLE as f64 / 2_000.0;

/// The shortest time over which the rate is measured.
const WINDOW: Duration = Duration::from_secs(1);

/// The shortest time between two reports.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// A slew beyond the limit, as a fraction of the rate; positive if the clock is fast. It displays as a warning.
#[derive(Debug, Clone, Copy)]
pub struct Slew(f64);

impl fmt::Display for Slew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let direction = if self.0 > 0.0 { "faster" } else { "slower" };
        write!(
            f,
            "the clock of this machine runs {:.2} % {direction} than its hardware, and leases are only measured \
             correctly up to {:.1} %: limit the slewing of the time daemon, in chrony with `maxslewrate 500`",
            self.0.abs() * 100.0,
            SLEW_MAX * 100.0
        )
    }
}

/// A reading of the slewed clock between two of the raw one. A pause between them cannot look like a slew.
#[derive(Debug, Clone, Copy)]
struct ClockReading {
    raw_before: Duration,
    slewed: Instant,
    raw_after: Duration,
}

impl ClockReading {
    #[expect(clippy::disallowed_methods, reason = "only a warning depends on it")]
    fn now() -> Option<Self> {
        Some(Self {
            raw_before: raw_now()?,
            slewed: Instant::now(),
            raw_after: raw_now()?,
        })
    }
}

#[cfg(target_os = "linux")]
fn raw_now() -> Option<Duration> {
    use rustix::time::{ClockId, clock_gettime};
    clock_gettime(ClockId::MonotonicRaw).try_into().ok()
}

#[cfg(not(target_os = "linux"))]
fn raw_now() -> Option<Duration> {
    None
}

/// Measures the average slew between its checks. It detects nothing on other systems than Linux.
#[derive(Debug, Default)]
pub struct SlewDetector {
    window_start: Option<ClockReading>,
    /// On the raw clock.
    next_report: Duration,
}

impl SlewDetector {
    /// Reads the clocks. Returns a slew beyond the limit, at most once a minute.
    pub fn check(&mut self) -> Option<Slew> {
        self.check_at(ClockReading::now()?)
    }

    /// Checks once a second, until the future is dropped.
    pub async fn run(mut self, mut report: impl FnMut(Slew)) -> ! {
        loop {
            if let Some(slew) = self.check() {
                report(slew);
            }
            tokio::time::sleep(WINDOW).await;
        }
    }

    fn check_at(&mut self, now: ClockReading) -> Option<Slew> {
        let start = *self.window_start.get_or_insert(now);
        let slewed = now.slewed.saturating_duration_since(start.slewed);
        if slewed < WINDOW {
            return None;
        }
        self.window_start = Some(now);
        let raw_min = now.raw_before.saturating_sub(start.raw_after);
        let raw_max = now.raw_after.saturating_sub(start.raw_before);
        let raw = slewed.max(raw_min).min(raw_max);
        let slew = slewed.div_duration_f64(raw) - 1.0;
        if slew.abs() <= SLEW_MAX || now.raw_after < self.next_report {
            return None;
        }
        self.next_report = now.raw_after + REPORT_INTERVAL;
        Some(Slew(slew))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// Returns the warnings of 100 s at this rate. Each reading has a pause, in turn before and after its middle.
    fn warnings(rate: f64, pause: Duration) -> Vec<String> {
        let start = ClockReading::now().expect("Linux has a raw clock").slewed;
        let mut detector = SlewDetector::default();
        let slews = (1..50).filter_map(|step| {
            let raw = Duration::from_secs(2) * step;
            detector.check_at(ClockReading {
                raw_before: raw - pause * (step % 2),
                slewed: start + raw.mul_f64(rate),
                raw_after: raw + pause * (1 - step % 2),
            })
        });
        slews.map(|slew| slew.to_string()).collect()
    }

    #[test]
    fn a_slew_beyond_the_limit_is_reported_once_a_minute() {
        for (rate, text) in [
            (1.083, "8.30 % faster"),
            (1.0011, "0.11 % faster"),
            (0.9989, "0.11 % slower"),
        ] {
            let warnings = warnings(rate, Duration::ZERO);
            assert_eq!(warnings.len(), 2, "{rate}");
            assert!(warnings[0].contains(text), "{warnings:?}");
        }
    }

    #[test]
    fn small_slews_and_pauses_are_not_reported() {
        for rate in [0.9991, 1.0, 1.0009] {
            for pause in [Duration::ZERO, Duration::from_millis(700)] {
                assert!(warnings(rate, pause).is_empty(), "{rate}, {pause:?}");
            }
        }
    }
}
