//! Detects waiters whose callers have disconnected.

use std::{collections::HashMap, time::Instant};

use fencepost_issuer::RequestKey;

use super::timing::DETACHED_AFTER;
use crate::raft::OpenCall;

/// The leader's record of when each waiter was last reported. A new leader starts without records, and treats all
/// waiters as present.
#[derive(Debug, Default)]
pub(crate) struct WaiterLiveness {
    reports: HashMap<RequestKey, WaiterReport>,
}

#[derive(Debug, Clone, Copy)]
struct WaiterReport {
    /// The highest known attempt. Reports with a lower one are outdated, because the caller has retried since.
    attempt: u32,
    at: Instant,
}

impl WaiterLiveness {
    pub(crate) fn report(&mut self, waiters: &[OpenCall], now: Instant) {
        for waiter in waiters {
            self.record(*waiter, now);
        }
    }

    fn record(&mut self, waiter: OpenCall, now: Instant) {
        let attempt = waiter.attempt;
        let latest = WaiterReport { attempt, at: now };
        let report = self.reports.entry(waiter.request).or_insert(latest);
        if attempt >= report.attempt {
            *report = latest;
        }
    }

    /// Returns the waiters that were not reported for [`DETACHED_AFTER`]. A waiter that is new, or has a higher
    /// attempt than before, counts as reported now, because its call has just arrived.
    pub(crate) fn detached(
        &mut self,
        waiters: impl IntoIterator<Item = OpenCall>,
        now: Instant,
    ) -> Vec<OpenCall> {
        let mut detached = Vec::new();
        for waiter in waiters {
            match self.reports.get(&waiter.request) {
                Some(report) if report.attempt >= waiter.attempt => {
                    if is_expired(report.at, now) {
                        detached.push(waiter);
                    }
                }
                Some(_) | None => self.record(waiter, now),
            }
        }
        let detached_count = detached.len();
        // Remove expired reports of requests that are not in a queue. Keep those of detached waiters until they
        // leave the queue; otherwise they would count as new.
        if self.reports.len() > detached_count {
            let kept: std::collections::HashSet<_> =
                detached.iter().map(|waiter| waiter.request).collect();
            self.reports
                .retain(|request, report| !is_expired(report.at, now) || kept.contains(request));
        }
        detached
    }
}

fn is_expired(at: Instant, now: Instant) -> bool {
    now.saturating_duration_since(at) >= DETACHED_AFTER
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::clock;

    fn waiter(n: u8, attempt: u32) -> OpenCall {
        OpenCall {
            request: RequestKey::from_bytes([n; 16]),
            attempt,
        }
    }

    #[test]
    fn a_waiter_is_detached_two_seconds_after_its_last_report() {
        let start = clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        let waiters = [waiter(1, 1), waiter(2, 1)];
        let mut liveness = WaiterLiveness::default();
        assert!(
            liveness.detached(waiters, at(0)).is_empty(),
            "a new leader has no records"
        );
        liveness.report(&[waiter(1, 1)], at(500));
        assert!(liveness.detached(waiters, at(1_999)).is_empty());
        assert_eq!(liveness.detached(waiters, at(2_000)), [waiter(2, 1)]);
        assert_eq!(liveness.detached(waiters, at(2_499)), [waiter(2, 1)]);
        assert_eq!(liveness.detached(waiters, at(2_500)).len(), 2);
        assert_eq!(
            liveness.detached(waiters, at(9_000)).len(),
            2,
            "they stay detached"
        );
    }

    #[test]
    fn a_retry_keeps_the_waiter_attached() {
        let start = clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut liveness = WaiterLiveness::default();
        liveness.detached([waiter(1, 1)], at(0));
        assert!(liveness.detached([waiter(1, 2)], at(2_500)).is_empty());
        // A node that has not noticed the disconnect reports the old attempt. This does not count for the new one.
        liveness.report(&[waiter(1, 1)], at(4_000));
        assert_eq!(liveness.detached([waiter(1, 2)], at(4_500)), [waiter(1, 2)]);
    }

    #[test]
    fn a_report_may_arrive_before_the_waiter_is_known() {
        let start = clock::now();
        let at = |ms| start + Duration::from_millis(ms);
        let mut liveness = WaiterLiveness::default();
        liveness.report(&[waiter(1, 3)], at(0));
        assert!(liveness.detached([waiter(1, 3)], at(1_000)).is_empty());
        assert_eq!(liveness.detached([waiter(1, 3)], at(2_000)), [waiter(1, 3)]);
    }

    #[test]
    fn records_of_waiters_that_left_the_queue_are_removed() {
        let start = clock::now();
        let mut liveness = WaiterLiveness::default();
        liveness.report(&[waiter(1, 1), waiter(2, 1)], start);
        liveness.detached([waiter(2, 1)], start + Duration::from_secs(3));
        assert_eq!(liveness.reports.len(), 1, "one left the queue");
        liveness.detached([], start + Duration::from_secs(3));
        assert!(liveness.reports.is_empty());
    }
}
