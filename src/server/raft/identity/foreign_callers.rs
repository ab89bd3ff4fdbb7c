//! The nodes of other clusters that keep calling this node, and have the address of one of its members as their own.
//!
//! The peer port records their calls, and `bootstrap` reports them.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fencepost_core::grant::ClusterId;
use tokio::time::Instant;

use super::SecretHash;

/// How often a member calls the addresses of all members. Each time costs a DNS lookup and a handshake for each.
pub(in crate::raft) const MEMBER_CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// A node that was started with the wrong data directory calls once and exits, perhaps again and again. It is no second
/// cluster, so one process must call for this long.
const CALLING_TIME_MIN: Duration = Duration::from_secs(10);

/// A caller is forgotten after this time without a call. One call may be lost, and the next one late.
const SILENCE_MAX: Duration = MEMBER_CHECK_INTERVAL.saturating_mul(3);

struct Calls {
    cluster: ClusterId,
    process: SecretHash,
    first: Instant,
    last: Instant,
}

/// By peer address. Only the addresses of members are recorded, which limits the size.
#[derive(Default)]
pub(in crate::raft) struct ForeignCallers(Mutex<BTreeMap<String, Calls>>);

impl ForeignCallers {
    pub(in crate::raft) fn record(
        &self,
        address: &str,
        cluster: ClusterId,
        process: SecretHash,
        now: Instant,
    ) {
        let mut callers = self.recent(now);
        let earlier = callers.get(address).filter(|it| it.process == process);
        let calls = Calls {
            cluster,
            process,
            first: earlier.map_or(now, |calls| calls.first),
            last: now,
        };
        callers.insert(address.to_owned(), calls);
    }

    /// Returns the cluster of each caller that still runs, by its address.
    pub(in crate::raft) fn running(&self, now: Instant) -> BTreeMap<String, ClusterId> {
        self.recent(now)
            .iter()
            .filter(|(_, calls)| calls.last >= calls.first + CALLING_TIME_MIN)
            .map(|(address, calls)| (address.clone(), calls.cluster))
            .collect()
    }

    fn recent(&self, now: Instant) -> MutexGuard<'_, BTreeMap<String, Calls>> {
        let mut callers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        callers.retain(|_, calls| now < calls.last + SILENCE_MAX);
        callers
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a node that has called at these seconds counts at the second `now`.
    fn counts(calls: &[u64], now: u64) -> bool {
        let (callers, start) = (
            ForeignCallers::default(),
            Instant::from_std(crate::clock::now()),
        );
        let at = |second| start + Duration::from_secs(second);
        for second in calls {
            callers.record("node-1:7200", ClusterId::new(1), [1; 32], at(*second));
        }
        !callers.running(at(now)).is_empty()
    }

    #[test]
    fn a_caller_counts_from_its_second_check_until_it_falls_silent() {
        assert!(counts(&[0, 15], 15));
        assert!(counts(&[0, 15], 59));
        assert!(!counts(&[0, 15], 60));
    }

    #[test]
    fn a_node_that_calls_only_when_it_starts_does_not_count() {
        assert!(!counts(&[0, 1], 15));
        assert!(!counts(&[0, 300], 300));
    }

    #[test]
    fn a_node_that_is_restarted_in_a_loop_does_not_count() {
        let (callers, start) = (
            ForeignCallers::default(),
            Instant::from_std(crate::clock::now()),
        );
        for process in 0..5 {
            let now = start + CALLING_TIME_MIN * process.into();
            callers.record("node-1:7200", ClusterId::new(1), [process; 32], now);
            assert!(callers.running(now).is_empty());
        }
    }
}
