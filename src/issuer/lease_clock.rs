//! The lease clock: when leases and waits expire on this node's monotonic clock.
//!
//! Timestamps in the state are for display only. Each node sets a deadline of `now + TTL * 1.002` whenever it
//! applies a grant or a renewal. Only the leader acts on deadlines, by proposing `Expire`. A node applies an
//! entry after the holder sent its request, so the node's deadline is never before the holder's. After an
//! election, the new leader already has all deadlines, so no lease is extended.
//!
//! Waits have deadlines too. A wait starts when its first attempt is applied.

use std::time::{Duration, Instant};

use fencepost_core::grant::Ttl;
use fencepost_core::limits::LEASE_MARGIN_PER_MILLE;
use fencepost_core::token::TokenValue;

use crate::block_map::BlockMap;
use crate::{DueLease, RequestKey};

/// The deadlines of all live grants and waits on this node. `now` is always an argument.
///
/// Deadlines are nanoseconds since the clock's first instant, which takes half the memory of an `Instant`. An
/// earlier `now` counts as that first instant, so leases may end late, never early.
#[derive(Debug, Default)]
pub struct LeaseClock {
    start: Option<Instant>,
    /// Each deadline is stored with the lease's number of renewals at that time. `Expire` contains this number,
    /// so it has no effect if a renewal is applied first.
    leases: Deadlines<TokenValue, u64>,
    waits: Deadlines<RequestKey, ()>,
}

/// Nanoseconds since the clock's start; enough for 584 years.
type Nanos = u64;

impl LeaseClock {
    /// Creates an empty clock.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Creates an empty clock whose first instant is `start`, for leases that began earlier.
    #[must_use]
    pub fn since(start: Instant) -> Self {
        Self {
            start: Some(start),
            ..Self::default()
        }
    }

    /// Starts or restarts a lease at `now`.
    pub fn set(&mut self, token: TokenValue, renewals: u64, lease: Ttl, now: Instant) {
        let at = self.after(lease.as_ms(), now);
        self.leases.set(token, renewals, at);
    }

    /// Removes the lease of an ended grant.
    pub fn clear(&mut self, token: TokenValue) {
        self.leases.clear(&token);
    }

    /// Starts a wait at `now`.
    pub fn set_wait(&mut self, request: RequestKey, wait_ms: u32, now: Instant) {
        let at = self.after(u64::from(wait_ms), now);
        self.waits.set(request, (), at);
    }

    /// Removes a wait that ended.
    pub fn clear_wait(&mut self, request: &RequestKey) {
        self.waits.clear(request);
    }

    /// Returns at most `max` leases that have expired at `now`, earliest deadline first. They remain on the
    /// clock until an applied entry ends or renews them.
    #[must_use]
    pub fn due(&self, now: Instant, max: usize) -> Vec<DueLease> {
        let passed = self.leases.passed(self.nanos(now)).take(max);
        let leases = passed.map(|(token, renewals)| DueLease { token, renewals });
        leases.collect()
    }

    /// Returns at most `max` requests whose waits have elapsed at `now`, earliest deadline first. They
    /// remain on the clock until an applied entry removes them from the queue.
    #[must_use]
    pub fn due_waits(&self, now: Instant, max: usize) -> Vec<RequestKey> {
        let passed = self.waits.passed(self.nanos(now)).take(max);
        passed.map(|(request, ())| request).collect()
    }

    /// Returns when the next lease expires; in the past if one is overdue.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.instant(self.leases.first()?)
    }

    /// Returns when the next wait elapses; in the past if one is overdue.
    #[must_use]
    pub fn next_wait_deadline(&self) -> Option<Instant> {
        self.instant(self.waits.first()?)
    }

    /// Returns the remaining time of a lease: zero if it is overdue, `None` if it does not exist.
    #[must_use]
    pub fn remaining(&self, token: TokenValue, now: Instant) -> Option<Duration> {
        let (at, _) = self.leases.by_key.get(&token)?;
        Some(Duration::from_nanos(at.saturating_sub(self.nanos(now))))
    }

    /// Returns the remaining time of a wait: zero if it is overdue, `None` if it does not exist.
    #[must_use]
    pub fn remaining_wait(&self, request: &RequestKey, now: Instant) -> Option<Duration> {
        let (at, ()) = self.waits.by_key.get(request)?;
        Some(Duration::from_nanos(at.saturating_sub(self.nanos(now))))
    }

    /// Returns the number of leases.
    #[must_use]
    pub fn len(&self) -> usize {
        self.leases.by_key.len()
    }

    /// Whether there are no leases.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.by_key.is_empty()
    }

    /// Returns the number of waits.
    #[must_use]
    pub fn waits_len(&self) -> usize {
        self.waits.by_key.len()
    }

    /// Returns the deadline `ms` milliseconds after `now`, extended by the margin.
    fn after(&mut self, ms: u64, now: Instant) -> Nanos {
        self.start.get_or_insert(now);
        // One per mille of a millisecond is 1,000 ns.
        let duration = ms * (1_000_000 + 1_000 * LEASE_MARGIN_PER_MILLE);
        self.nanos(now).saturating_add(duration)
    }

    fn nanos(&self, now: Instant) -> Nanos {
        let since = self.start.map(|start| now.saturating_duration_since(start));
        Nanos::try_from(since.unwrap_or_default().as_nanos()).unwrap_or(Nanos::MAX)
    }

    fn instant(&self, at: Nanos) -> Option<Instant> {
        Some(self.start? + Duration::from_nanos(at))
    }
}

#[derive(Debug)]
struct Deadlines<K, V> {
    by_key: BlockMap<K, (Nanos, V)>,
    in_order: BlockMap<(Nanos, K), ()>,
}

impl<K, V> Default for Deadlines<K, V> {
    fn default() -> Self {
        Self {
            by_key: BlockMap::default(),
            in_order: BlockMap::default(),
        }
    }
}

impl<K: Ord + Copy, V: Copy> Deadlines<K, V> {
    fn set(&mut self, key: K, computed_for: V, at: Nanos) {
        if let Some((old, _)) = self.by_key.insert(key, (at, computed_for)) {
            self.in_order.remove(&(old, key));
        }
        self.in_order.insert((at, key), ());
    }

    fn clear(&mut self, key: &K) {
        if let Some((old, _)) = self.by_key.remove(key) {
            self.in_order.remove(&(old, *key));
        }
    }

    fn first(&self) -> Option<Nanos> {
        self.in_order.first_key().map(|(at, _)| *at)
    }

    /// Returns the expired entries, earliest deadline first.
    fn passed(&self, now: Nanos) -> impl Iterator<Item = (K, V)> {
        let passed = self.in_order.iter().map(|(deadline, ())| deadline);
        let passed = passed.take_while(move |(at, _)| *at <= now);
        passed.filter_map(|(_, key)| Some((*key, self.by_key.get(key)?.1)))
    }
}
