//! Limits how many bytes the callers at one port can make this node hold.
//!
//! Requests that can wait are accepted only while their connection holds less than what is left for the
//! others. So one connection gets at most half of the shared bytes, two get a third each, and a connection
//! that holds little is served immediately, regardless of the others (the dynamic thresholds of Choudhury and
//! Hahne, 1998).

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

/// Limits on the memory held for callers. The total is at most `shared_bytes + connections *
/// connection_bytes`.
#[derive(Clone, Copy, Debug)]
pub struct BudgetLimits {
    /// The memory that all connections share, in addition to `connection_bytes` for each.
    pub shared_bytes: usize,
    /// The memory reserved for each connection, so that callers with few requests in progress are always
    /// served.
    pub connection_bytes: usize,
    /// How long a caller may neither finish a message nor read its response.
    pub stall_timeout: Duration,
    /// The same while more than half of the shared bytes are in use.
    pub stall_timeout_when_low: Duration,
}

/// The memory budget of one port. Clones share it.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Pool>);

#[derive(Debug)]
struct Pool {
    limits: BudgetLimits,
    /// The shared bytes that are in use.
    held: AtomicUsize,
}

impl Budget {
    /// Creates an unused budget.
    #[must_use]
    pub fn new(limits: BudgetLimits) -> Self {
        Budget(Arc::new(Pool {
            limits,
            held: AtomicUsize::new(0),
        }))
    }

    /// Creates the budget of a new connection.
    #[must_use]
    pub fn connection(&self) -> ConnectionBudget {
        ConnectionBudget(Arc::new(ConnectionAccount {
            budget: self.clone(),
            held: AtomicUsize::new(0),
            has_only_own: AtomicBool::new(false),
        }))
    }

    /// Returns whether more than half of the shared bytes are in use.
    pub(super) fn is_low(&self) -> bool {
        self.0.held.load(Ordering::Relaxed) > self.0.limits.shared_bytes / 2
    }
}

/// The memory that one connection holds. Clones share it.
#[derive(Clone, Debug)]
pub struct ConnectionBudget(Arc<ConnectionAccount>);

#[derive(Debug)]
struct ConnectionAccount {
    budget: Budget,
    held: AtomicUsize,
    /// Whether the shared bytes are not for this connection.
    has_only_own: AtomicBool,
}

impl ConnectionBudget {
    /// Creates a budget without limits.
    #[must_use]
    pub fn unlimited() -> Self {
        let limits = BudgetLimits {
            shared_bytes: usize::MAX,
            connection_bytes: 0,
            stall_timeout: Duration::MAX,
            stall_timeout_when_low: Duration::MAX,
        };
        Budget::new(limits).connection()
    }

    /// Keeps the shared bytes from this connection until [`share`](Self::share), because its client is unknown.
    pub(super) fn limit_to_own(&self) {
        self.0.has_only_own.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_only_own(&self) -> bool {
        self.0.has_only_own.load(Ordering::Relaxed)
    }

    /// Lets this connection use the shared bytes.
    pub fn share(&self) {
        self.0.has_only_own.store(false, Ordering::Relaxed);
    }

    /// Reserves `bytes` if they fit.
    #[must_use]
    pub fn try_reserve(&self, bytes: usize, can_wait: bool) -> bool {
        self.reserve(bytes);
        let fits = self.has_room(0, can_wait);
        if !fits {
            self.release(bytes);
        }
        if !fits && !self.has_only_own() {
            tracing::warn!(
                bytes = self.shared_bytes(),
                "the memory for callers is used up: connections that hold much of it are refused"
            );
        }
        fits
    }

    /// Returns whether `bytes` fit into the connection's own bytes or into the shared ones. A request that
    /// can wait must also leave as much to the others as its connection holds.
    #[must_use]
    pub fn has_room(&self, bytes: usize, can_wait: bool) -> bool {
        let held = self.0.held.load(Ordering::Relaxed) + bytes;
        let left = self
            .shared_bytes()
            .checked_sub(self.pool().held.load(Ordering::Relaxed) + bytes);
        let least = if can_wait { self.shared_part(held) } else { 0 };
        let may_share = !self.has_only_own();
        held <= self.pool().limits.connection_bytes
            || (may_share && left.is_some_and(|left| left >= least))
    }

    /// Reserves `bytes` whether they fit or not.
    pub fn reserve(&self, bytes: usize) {
        let before = self.0.held.fetch_add(bytes, Ordering::Relaxed);
        let shared = self.shared_part(before + bytes) - self.shared_part(before);
        self.pool().held.fetch_add(shared, Ordering::Relaxed);
    }

    /// Releases `bytes` that were reserved.
    pub fn release(&self, bytes: usize) {
        let before = self.0.held.fetch_sub(bytes, Ordering::Relaxed);
        let shared = self.shared_part(before) - self.shared_part(before - bytes);
        self.pool().held.fetch_sub(shared, Ordering::Relaxed);
    }

    pub(super) fn stall_timeout(&self) -> Duration {
        let limits = &self.pool().limits;
        if self.0.budget.is_low() && !self.is_within_own(0) {
            limits.stall_timeout_when_low
        } else {
            limits.stall_timeout
        }
    }

    fn is_within_own(&self, more: usize) -> bool {
        self.0.held.load(Ordering::Relaxed) + more <= self.pool().limits.connection_bytes
    }

    fn shared_part(&self, held: usize) -> usize {
        held.saturating_sub(self.pool().limits.connection_bytes)
    }

    fn shared_bytes(&self) -> usize {
        self.pool().limits.shared_bytes
    }

    fn pool(&self) -> &Pool {
        &self.0.budget.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget() -> Budget {
        Budget::new(BudgetLimits {
            shared_bytes: 100,
            connection_bytes: 10,
            stall_timeout: Duration::from_secs(30),
            stall_timeout_when_low: Duration::from_secs(2),
        })
    }

    #[test]
    fn an_unknown_client_has_only_the_bytes_of_its_connection() {
        let connection = budget().connection();
        connection.limit_to_own();
        assert!(connection.has_room(10, true) && !connection.has_room(11, false));
        connection.share();
        assert!(connection.has_room(11, true));
    }

    #[test]
    fn a_connection_with_little_outstanding_is_served_whatever_others_hold() {
        let budget = budget();
        let (greedy, modest) = (budget.connection(), budget.connection());
        assert!(greedy.try_reserve(110, false));
        assert!(!greedy.try_reserve(1, false));
        assert!(modest.try_reserve(10, true));
        assert!(!modest.try_reserve(1, true));
        assert!(!modest.has_room(1, false));
        greedy.release(2);
        assert!(modest.try_reserve(1, true));
    }

    #[test]
    fn requests_that_can_wait_leave_as_much_to_others_as_their_connection_holds() {
        let budget = budget();
        let hold_all = || {
            let connection = budget.connection();
            let taken = (0..)
                .take_while(|_| connection.try_reserve(1, true))
                .count();
            (taken - 10, connection)
        };
        let (first, connection) = hold_all();
        let (second, _other) = hold_all();
        let (third, _another) = hold_all();
        assert_eq!([first, second, third], [50, 25, 12]);
        assert!(!connection.has_room(1, true));
        assert!(connection.has_room(13, false), "requests that cannot wait");
        assert!(!connection.has_room(14, false));
    }

    #[test]
    fn only_connections_that_hold_much_get_less_time_when_memory_is_low() {
        let budget = budget();
        let (greedy, modest) = (budget.connection(), budget.connection());
        greedy.reserve(60);
        assert_eq!(greedy.stall_timeout(), Duration::from_secs(30));
        greedy.reserve(1);
        assert_eq!(greedy.stall_timeout(), Duration::from_secs(2));
        assert_eq!(modest.stall_timeout(), Duration::from_secs(30));
    }

    #[test]
    fn reservations_can_be_released_in_any_parts() {
        let budget = budget();
        let (one, other) = (budget.connection(), budget.connection());
        one.reserve(70);
        other.reserve(5);
        other.reserve(30);
        for _ in 0..7 {
            one.release(10);
            other.release(5);
        }
        assert_eq!(budget.0.held.load(Ordering::Relaxed), 0);
        assert_eq!(one.0.held.load(Ordering::Relaxed), 0);
    }
}
