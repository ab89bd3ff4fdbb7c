//! The open connections of one port, and which of them closes for a new one.
//!
//! At the connection limit, a new connection replaces another one:
//!
//! 1. one that has had no call in progress for a while, or else
//! 2. one from an address that has more connections than the new one's address, or else
//! 3. one that has no call yet, or whose calls were idle for too long.
//!
//! Among several, connections of the address with the most connections close first, and of those the least
//! recently used one. So a client that opens connections without end replaces its own. Connections of cluster
//! members are never replaced, because a node needs its peers to serve any call.
//!
//! Callers of the JSON API often need a new connection for each renewal, and cannot show that they are alive while they wait.
//! So their request counts as a call only while the node works on it, and is never idle then.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    net::{IpAddr, Ipv6Addr},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::{Duration, Instant},
};

use futures_util::task::AtomicWaker;

use super::ConnectionLoad;
use crate::clock;

/// The maximum number of connections that one search compares, in about 50 us. If there are more, the next
/// search continues where this one ended.
const COMPARED_MAX: usize = 1_024;

/// A connection without calls counts as unused after this time. Before that, it may be about to make its
/// first call.
const UNUSED_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct OpenConnections(Mutex<ConnectionTable>);

#[derive(Debug, Default)]
struct ConnectionTable {
    by_number: BTreeMap<u64, Arc<ConnectionUsage>>,
    next_number: u64,
    next_compared: u64,
    by_address: HashMap<IpAddr, usize>,
}

/// How a connection is used, and how it is closed from outside its task.
#[derive(Debug)]
pub(super) struct ConnectionUsage {
    address: IpAddr,
    number: u64,
    opened: Instant,
    /// When a call last began, ended or passed a message on, in nanoseconds after `opened`. Pings do not
    /// count.
    used_ns: AtomicU64,
    /// Without those in `json_calls`.
    calls: AtomicUsize,
    /// JSON requests that are complete, and have no response yet.
    json_calls: AtomicUsize,
    load: Arc<ConnectionLoad>,
    is_member: AtomicBool,
    has_handshake: AtomicBool,
    closed: AtomicBool,
    /// Something was read since [`OpenConnections::reset_received`].
    has_received: AtomicBool,
    task: AtomicWaker,
}

impl ConnectionUsage {
    fn new(address: IpAddr, number: u64) -> Self {
        ConnectionUsage {
            address,
            number,
            opened: clock::now(),
            used_ns: AtomicU64::new(0),
            calls: AtomicUsize::new(0),
            json_calls: AtomicUsize::new(0),
            load: Arc::default(),
            is_member: AtomicBool::new(false),
            has_handshake: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            has_received: AtomicBool::new(false),
            task: AtomicWaker::new(),
        }
    }

    fn close(&self) {
        self.closed.store(true, Ordering::SeqCst);
        self.task.wake();
    }

    /// Ready when the connection is closed from outside.
    pub(super) fn poll_closed(&self, context: &Context<'_>) -> Poll<()> {
        self.task.register(context.waker());
        match self.closed.load(Ordering::SeqCst) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        }
    }

    fn last_used(&self) -> Instant {
        self.opened + Duration::from_nanos(self.used_ns.load(Ordering::Relaxed))
    }

    pub(super) fn idle_time(&self) -> Duration {
        clock::now().saturating_duration_since(self.last_used())
    }

    pub(super) fn record_use(&self) {
        let after = clock::now().saturating_duration_since(self.opened);
        let after = u64::try_from(after.as_nanos()).unwrap_or(u64::MAX);
        self.used_ns.store(after, Ordering::Relaxed);
    }

    pub(super) fn call_begins(&self) {
        self.calls.fetch_add(1, Ordering::Relaxed);
        self.record_use();
    }

    pub(super) fn call_ends(&self) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
        self.record_use();
    }

    pub(super) fn json_call(&self) -> JsonCall<'_> {
        self.json_calls.fetch_add(1, Ordering::Relaxed);
        JsonCall(self)
    }

    pub(super) fn has_json_calls(&self) -> bool {
        self.json_calls.load(Ordering::Relaxed) > 0
    }

    pub(super) fn load(&self) -> &Arc<ConnectionLoad> {
        &self.load
    }

    /// Excludes the connection from replacement.
    pub(super) fn protect(&self) {
        self.is_member.store(true, Ordering::Relaxed);
    }
}

/// Counts as a call of its connection until it is dropped.
pub(super) struct JsonCall<'a>(&'a ConnectionUsage);

impl Drop for JsonCall<'_> {
    fn drop(&mut self) {
        self.0.record_use();
        self.0.json_calls.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The smallest is replaced first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ReplaceOrder {
    Unused {
        of_address: Reverse<usize>,
        last_used: Instant,
    },
    OverShare {
        of_address: Reverse<usize>,
        has_calls: bool,
        last_used: Instant,
    },
    Idle {
        /// When it was used last, or later if it has a call.
        last_used: Instant,
    },
}

#[derive(Debug)]
pub(super) enum Registration {
    Added(ConnectionSlot),
    /// Another connection closed for it.
    Replaced(ConnectionSlot),
    /// All other connections are needed.
    Rejected,
}

impl OpenConnections {
    fn lock(&self) -> MutexGuard<'_, ConnectionTable> {
        // No code here panics halfway through a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count(&self) -> usize {
        self.lock().by_number.len()
    }

    /// At the limit, this may replace a connection whose calls were idle for `idle_max`.
    pub(super) fn register(
        self: &Arc<Self>,
        address: IpAddr,
        max: usize,
        idle_max: Duration,
    ) -> Registration {
        let mut table = self.lock();
        let full = table.by_number.len() >= max;
        if full {
            let Some(replaced) = table.find_replaceable(address, idle_max) else {
                return Registration::Rejected;
            };
            table.remove(&replaced);
            replaced.close();
        }
        let number = table.next_number;
        table.next_number += 1;
        let usage = Arc::new(ConnectionUsage::new(address, number));
        table.by_number.insert(number, Arc::clone(&usage));
        *table.by_address.entry(address).or_default() += 1;
        let slot = ConnectionSlot {
            connections: Arc::clone(self),
            usage,
        };
        match full {
            true => Registration::Replaced(slot),
            false => Registration::Added(slot),
        }
    }

    fn close_where(&self, ends: impl Fn(&ConnectionUsage) -> bool) {
        let mut table = self.lock();
        let ending: Vec<_> = table
            .by_number
            .values()
            .filter(|usage| ends(usage))
            .cloned()
            .collect();
        for usage in ending {
            table.remove(&usage);
            usage.close();
        }
    }

    pub(super) fn close_without_handshake(&self) {
        self.close_where(|usage| !usage.has_handshake.load(Ordering::Relaxed));
    }

    /// Starts the period for which [`OpenConnections::close_silent`] checks whether something was received.
    pub(super) fn reset_received(&self) {
        for usage in self.lock().by_number.values() {
            usage.has_received.store(false, Ordering::Relaxed);
        }
    }

    pub(super) fn close_silent(&self) {
        self.close_where(|usage| {
            !usage.has_received.load(Ordering::Relaxed) && !usage.has_json_calls()
        });
    }

    pub(super) fn close_all(&self) {
        self.close_where(|_| true);
    }
}

impl ConnectionTable {
    fn remove(&mut self, usage: &ConnectionUsage) {
        if self.by_number.remove(&usage.number).is_none() {
            return;
        }
        if let Some(count) = self.by_address.get_mut(&usage.address) {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&usage.address);
            }
        }
    }

    fn find_replaceable(
        &mut self,
        address: IpAddr,
        idle_max: Duration,
    ) -> Option<Arc<ConnectionUsage>> {
        let now = clock::now();
        let next = self.by_number.range(self.next_compared..);
        let candidates = next.chain(self.by_number.range(..self.next_compared));
        let compared = candidates.take(COMPARED_MAX);
        let last = compared.clone().last().map_or(0, |(number, _)| *number);
        let least = compared
            .filter_map(|(_, usage)| {
                Some((self.replace_order(usage, address, now, idle_max)?, usage))
            })
            .min_by(|(one, _), (other, _)| one.cmp(other))
            .map(|(_, usage)| Arc::clone(usage));
        self.next_compared = last + 1;
        least
    }

    /// Returns `None` if a connection from `address` may not replace this one.
    fn replace_order(
        &self,
        usage: &ConnectionUsage,
        address: IpAddr,
        now: Instant,
        idle_max: Duration,
    ) -> Option<ReplaceOrder> {
        if usage.is_member.load(Ordering::Relaxed) {
            return None;
        }
        let count = |address| self.by_address.get(&address).copied().unwrap_or(0);
        let of_address = Reverse(count(usage.address));
        let last_used = usage.last_used();
        let idle_time = now.saturating_duration_since(last_used);
        let has_json_calls = usage.has_json_calls();
        let has_calls = has_json_calls || usage.calls.load(Ordering::Relaxed) > 0;
        // If any connection may be replaced immediately, members that share an address must not be the first.
        let has_shares = !idle_max.is_zero();
        if !has_calls && idle_time >= UNUSED_AFTER {
            Some(ReplaceOrder::Unused {
                of_address,
                last_used,
            })
        } else if has_shares && of_address.0 > count(address) + 1 {
            Some(ReplaceOrder::OverShare {
                of_address,
                has_calls,
                last_used,
            })
        } else if !has_calls || (idle_time >= idle_max && !has_json_calls) {
            let call_bonus = if has_calls {
                UNUSED_AFTER
            } else {
                Duration::ZERO
            };
            Some(ReplaceOrder::Idle {
                last_used: last_used + call_bonus,
            })
        } else {
            None
        }
    }
}

#[derive(Debug)]
pub(super) struct ConnectionSlot {
    connections: Arc<OpenConnections>,
    usage: Arc<ConnectionUsage>,
}

impl ConnectionSlot {
    /// If not, `context` is woken when the connection is closed from outside.
    pub(super) fn is_closed(&self, context: &Context<'_>) -> bool {
        self.usage.poll_closed(context).is_ready()
    }

    pub(super) fn record_received(&self) {
        self.usage.has_received.store(true, Ordering::Relaxed);
    }

    pub(super) fn complete_handshake(&self) {
        self.usage.has_handshake.store(true, Ordering::Relaxed);
    }

    pub(super) fn usage(&self) -> &Arc<ConnectionUsage> {
        &self.usage
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.connections.lock().remove(&self.usage);
    }
}

/// Returns what identifies a client: an IPv4 address, or the IPv6 network of 64 bits that one machine
/// usually gets.
pub(super) fn client_network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REST_MAX: Duration = Duration::from_secs(3_600);

    /// A port at its limit, with one connection from each address. `addresses` has their last numbers.
    fn full<const N: usize>(addresses: [u8; N]) -> (Arc<OpenConnections>, [ConnectionSlot; N]) {
        let connections = Arc::new(OpenConnections::default());
        let slots = addresses.map(|address| match register(&connections, address, N) {
            Registration::Added(slot) => slot,
            other => panic!("{other:?}"),
        });
        (connections, slots)
    }

    fn register(connections: &Arc<OpenConnections>, address: u8, max: usize) -> Registration {
        connections.register([10, 0, 0, address].into(), max, REST_MAX)
    }

    fn closed(slots: &[ConnectionSlot]) -> Vec<bool> {
        let closed = |slot: &ConnectionSlot| slot.usage.closed.load(Ordering::SeqCst);
        slots.iter().map(closed).collect()
    }

    #[test]
    fn a_connection_without_calls_is_replaced_before_one_with_calls() {
        let (connections, slots) = full([1, 1, 1]);
        slots[0].usage.call_begins();
        slots[2].usage.call_begins();
        slots[2].usage.call_ends();
        assert!(matches!(
            register(&connections, 1, 3),
            Registration::Replaced(_)
        ));
        assert_eq!(closed(&slots), [false, true, false]);
    }

    #[test]
    fn a_connection_whose_calls_were_idle_for_too_long_is_replaced() {
        let (connections, slots) = full([1, 1]);
        for slot in &slots {
            slot.usage.call_begins();
        }
        assert!(matches!(
            register(&connections, 1, 2),
            Registration::Rejected
        ));
        let registration = connections.register([10, 0, 0, 1].into(), 2, Duration::ZERO);
        assert!(matches!(registration, Registration::Replaced(_)));
        assert_eq!(closed(&slots), [true, false]);
    }

    #[test]
    fn the_address_with_the_most_connections_loses_some_until_all_have_as_many() {
        let (connections, slots) = full([1, 1, 1, 1, 2]);
        for slot in &slots {
            slot.usage.call_begins();
        }
        let Registration::Replaced(second) = register(&connections, 2, 5) else {
            panic!("one address has four of five");
        };
        second.usage.call_begins();
        assert_eq!(closed(&slots), [true, false, false, false, false]);
        assert!(matches!(
            register(&connections, 2, 5),
            Registration::Rejected
        ));
        assert!(matches!(
            register(&connections, 1, 5),
            Registration::Rejected
        ));
    }

    #[test]
    fn a_connection_without_calls_is_replaced_for_any_other_client() {
        let (connections, slots) = full([1, 2]);
        assert!(matches!(
            register(&connections, 3, 2),
            Registration::Replaced(_)
        ));
        assert_eq!(closed(&slots), [true, false]);
    }

    #[test]
    fn a_reconnected_member_has_time_for_its_first_call_while_strangers_connect() {
        let (connections, members) = full([1; 8]);
        for member in &members {
            member.usage.protect();
        }
        // Members on one machine have more connections than each of the strangers.
        let register =
            |address| connections.register([10, 0, 0, address].into(), 128, Duration::ZERO);
        let mut slots: Vec<_> = (0..120).map(|number| register(100 + number)).collect();
        let Registration::Replaced(member) = register(1) else {
            panic!("all others are strangers");
        };
        let member = [member];
        slots.extend((0..119).map(|number| register(100 + number)));
        assert_eq!(closed(&member), [false], "while 119 others come");
        member[0].usage.call_begins();
        slots.extend((0..150).map(|number| register(100 + number)));
        assert_eq!(closed(&member), [false], "while its call is under way");
    }

    #[test]
    fn the_connection_of_a_member_is_never_replaced() {
        let (connections, slots) = full([1, 2]);
        slots[0].usage.protect();
        let strangers: Vec<_> = (3..13)
            .map(|address| connections.register([10, 0, 0, address].into(), 2, Duration::ZERO))
            .collect();
        assert!(
            strangers
                .iter()
                .all(|registration| matches!(registration, Registration::Replaced(_)))
        );
        assert_eq!(closed(&slots), [false, true]);
    }

    #[test]
    fn a_client_with_many_addresses_of_one_network_is_one_client() {
        let of = |text: &str| client_network(text.parse().unwrap());
        assert_eq!(of("2001:db8::1"), of("2001:db8::ffff:1"));
        assert_ne!(of("2001:db8::1"), of("2001:db8:0:1::1"));
        assert_eq!(of("::ffff:10.0.0.1"), of("10.0.0.1"));
    }
}
