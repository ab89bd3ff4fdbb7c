//! Warns if this node runs late, and names the cause: a suspended process or a lack of CPU time.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::suspensions::Suspensions;
use crate::{
    clock::{self, GapDetector},
    lateness::{CPU_ADVICE, Lateness},
    telemetry::Metrics,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A longer time between two checks is a pause.
const GAP_MAX: Duration = Duration::from_millis(500);

/// The length of a sample of the lateness. A pause extends it, and so counts only once.
const SAMPLE: Duration = Duration::from_secs(1);

/// A node is short of CPU time if it was late for most of this many samples among the last [`SAMPLES`].
const LATE_SAMPLES_MIN: u32 = 4;
const SAMPLES: u32 = 10;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct CpuWarnings {
    lateness: Lateness,
    metrics: Arc<Metrics>,
    suspensions: Suspensions,
}

impl CpuWarnings {
    pub(super) fn new(lateness: Lateness, metrics: Arc<Metrics>) -> Self {
        Self {
            lateness,
            metrics,
            suspensions: Suspensions::start(),
        }
    }

    pub(super) async fn run(self) {
        tokio::join!(self.warn_of_pauses(), self.warn_while_short());
    }

    async fn warn_of_pauses(&self) {
        let mut gaps = GapDetector::new(clock::now(), GAP_MAX);
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let now = clock::now();
            let Some(gap) = gaps.tick(now) else { continue };
            self.metrics.pauses.inc();
            let gap_ms = gap.as_millis();
            if self.suspensions.has_resumed(now - gap, now) {
                tracing::warn!(gap_ms, "this process was suspended");
            } else {
                tracing::warn!(gap_ms, "this node has stalled for lack of CPU time");
            }
        }
    }

    async fn warn_while_short(&self) {
        let mut samples = LateSamples::default();
        let mut warned_at: Option<Instant> = None;
        loop {
            let (start, late_before) = (clock::now(), self.lateness.total());
            tokio::time::sleep(SAMPLE).await;
            let (now, late) = (clock::now(), self.lateness.total() - late_before);
            let length = now.saturating_duration_since(start);
            let is_late = late > length / 2 && !self.suspensions.has_resumed(start, now);
            let is_short = samples.record(is_late);
            self.lateness.set_short_of_cpu(is_short);
            if is_short && is_late && warned_at.is_none_or(|at| now >= at + WARNING_INTERVAL) {
                warned_at = Some(now);
                tracing::warn!(
                    late_percent = (100 * late.as_millis() / length.as_millis().max(1)).min(100),
                    advice = CPU_ADVICE,
                    "this node is short of CPU time, and runs late"
                );
            }
        }
    }
}

/// One bit for each sample, the newest in the lowest.
#[derive(Default)]
struct LateSamples(u16);

impl LateSamples {
    /// Returns whether the node is short of CPU time.
    fn record(&mut self, is_late: bool) -> bool {
        self.0 = ((self.0 << 1) | u16::from(is_late)) & ((1 << SAMPLES) - 1);
        self.0.count_ones() >= LATE_SAMPLES_MIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shortage_needs_several_late_seconds_and_ends_by_itself() {
        let mut samples = LateSamples::default();
        let mut rare = (0..100).map(|second| samples.record(second % 10 < 3));
        assert!(!rare.any(|is_short| is_short));
        let mut samples = LateSamples::default();
        let short: Vec<_> = (0..30)
            .filter(|second| samples.record(*second < 5))
            .collect();
        assert_eq!(short, (3..=10).collect::<Vec<_>>());
    }
}
