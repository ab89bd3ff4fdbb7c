//! Measures how late the background task attends to one lease, so that a loss can name a stall of this process.

use std::time::Duration;

use crate::base::clock::BootInstant;

/// Timers are this late on any busy machine.
const STALL_MIN: Duration = Duration::from_millis(250);

/// The stalls since the last acknowledged renewal.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Stalls {
    past: Duration,
    /// When the background task should attend to the lease next.
    due: Option<BootInstant>,
}

impl Stalls {
    /// Records that the background task has attended to the lease at `now`, and will do so again at `next`.
    pub(super) fn attend(&mut self, now: BootInstant, next: BootInstant) {
        self.past = self.total(now);
        self.due = Some(next.max(now));
    }

    /// Returns their sum if it is at least half of the time that a lease leaves for its renewal.
    pub(super) fn explaining_a_loss(self, now: BootInstant, lease: Duration) -> Option<Duration> {
        Some(self.total(now)).filter(|total| *total >= lease / 3)
    }

    /// Includes a stall that lasts until now, because the application may run before the background task.
    fn total(self, now: BootInstant) -> Duration {
        let late = self.due.map(|due| now.since(due));
        self.past + late.filter(|late| *late >= STALL_MIN).unwrap_or_default()
    }
}
