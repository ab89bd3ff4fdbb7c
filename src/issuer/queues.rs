//! The queues of waiting requests, first come, first served.
//!
//! A queue exists only while it has waiters. A holder appears at most once in a queue: a newer request of the
//! same holder replaces the old one and keeps its position. The machine decides who is granted.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};

use crate::RequestKey;
use crate::grants::{Request, charged_bytes};

/// A waiting request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waiter {
    /// The requested resource.
    pub resource: ResourceName,
    /// The waiting holder.
    pub holder: Holder,
    /// The key of the request id.
    pub request: RequestKey,
    /// The highest attempt so far.
    pub attempt: u32,
    /// The requested TTL.
    pub ttl: Ttl,
    /// The maximum wait in milliseconds, from the first applied attempt.
    pub wait_ms: u32,
    /// When the holder joined the queue, in milliseconds since 1970 on the leader's wall clock. For display
    /// only.
    pub queued_at_ms: u64,
}

/// A waiter with the index of the first entry that carried its request.
#[derive(Debug)]
pub(super) struct QueuedWaiter {
    pub(super) waiter: Waiter,
    pub(super) first_index: u64,
    ticket: Ticket,
}

impl QueuedWaiter {
    pub(super) fn request(&self) -> Request {
        Request {
            key: self.waiter.request,
            first_index: self.first_index,
            ttl: self.waiter.ttl,
            wait_ms: self.waiter.wait_ms,
            attempt: self.waiter.attempt,
        }
    }
}

/// Orders the waiters of a queue. Tickets are not part of the replicated state, only their order is.
type Ticket = u64;

/// One queue; never empty.
#[derive(Debug, Default)]
struct Queue {
    /// Sorted by ticket, for binary search.
    order: VecDeque<(Ticket, RequestKey)>,
    by_holder: BTreeMap<Holder, RequestKey>,
}

/// All queues.
#[derive(Debug, Default)]
pub(super) struct Queues {
    waiters: BTreeMap<RequestKey, Box<QueuedWaiter>>,
    by_resource: BTreeMap<ResourceName, Queue>,
    /// The resources that have a queue and no live grant.
    free: BTreeSet<ResourceName>,
    next_ticket: Ticket,
    bytes: u64,
}

impl Queues {
    pub(super) fn len(&self) -> usize {
        self.waiters.len()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn len_of(&self, resource: &ResourceName) -> u32 {
        let queue = self.by_resource.get(resource);
        queue.map_or(0, |queue| to_u32(queue.order.len()))
    }

    pub(super) fn get(&self, request: &RequestKey) -> Option<&QueuedWaiter> {
        self.waiters.get(request).map(|queued| &**queued)
    }

    pub(super) fn note_attempt(&mut self, request: &RequestKey, attempt: u32) {
        if let Some(queued) = self.waiters.get_mut(request) {
            queued.waiter.attempt = queued.waiter.attempt.max(attempt);
        }
    }

    pub(super) fn of_holder(
        &self,
        resource: &ResourceName,
        holder: &Holder,
    ) -> Option<&RequestKey> {
        self.by_resource.get(resource)?.by_holder.get(holder)
    }

    pub(super) fn head(&self, resource: &ResourceName) -> Option<&RequestKey> {
        let queue = self.by_resource.get(resource)?;
        queue.order.front().map(|(_, request)| request)
    }

    /// Returns the position of a request, from 1.
    pub(super) fn position(&self, request: &RequestKey) -> Option<u32> {
        let queued = self.waiters.get(request)?;
        let queue = self.by_resource.get(&queued.waiter.resource)?;
        queue.index_of(queued.ticket).map(|at| to_u32(at + 1))
    }

    /// Adds a waiter at the end of its queue. Returns `false` and changes nothing if the request or the
    /// holder already waits there.
    #[must_use]
    pub(super) fn join(&mut self, mut waiter: Waiter, first_index: u64) -> bool {
        let request = waiter.request;
        let waits = self.of_holder(&waiter.resource, &waiter.holder).is_some();
        if waits || self.waiters.contains_key(&request) {
            return false;
        }
        // All waiters for a resource share the text of its name.
        if let Some((name, _)) = self.by_resource.get_key_value(&waiter.resource) {
            waiter.resource = name.clone();
        }
        self.bytes += charged_bytes(&waiter.resource, &waiter.holder);
        let ticket = self.next_ticket;
        self.next_ticket += 1;
        let queue = self.by_resource.entry(waiter.resource.clone());
        let queue = queue.or_default();
        queue.order.push_back((ticket, request));
        queue.by_holder.insert(waiter.holder.clone(), request);
        let queued = QueuedWaiter {
            waiter,
            first_index,
            ticket,
        };
        self.waiters.insert(request, Box::new(queued));
        true
    }

    /// Replaces the request `old` with a newer one of the same holder, in the same position. Returns the old
    /// waiter, or `None` if there is none or it belongs to another holder.
    pub(super) fn take_over(
        &mut self,
        old: &RequestKey,
        mut waiter: Waiter,
        first_index: u64,
    ) -> Option<QueuedWaiter> {
        let queued = self.waiters.get(old)?;
        let fits = queued.waiter.resource == waiter.resource
            && queued.waiter.holder == waiter.holder
            && !self.waiters.contains_key(&waiter.request);
        if !fits {
            return None;
        }
        let ticket = queued.ticket;
        let queue = self.by_resource.get_mut(&waiter.resource)?;
        let at = queue.index_of(ticket)?;
        queue.order[at].1 = waiter.request;
        queue
            .by_holder
            .insert(waiter.holder.clone(), waiter.request);
        let old = self.waiters.remove(old)?;
        waiter.resource.clone_from(&old.waiter.resource);
        waiter.holder.clone_from(&old.waiter.holder);
        waiter.queued_at_ms = old.waiter.queued_at_ms;
        let request = waiter.request;
        let queued = QueuedWaiter {
            waiter,
            first_index,
            ticket,
        };
        self.waiters.insert(request, Box::new(queued));
        Some(*old)
    }

    /// Removes a request. Also removes its queue if it is now empty.
    pub(super) fn leave(&mut self, request: &RequestKey) -> Option<QueuedWaiter> {
        let queued = *self.waiters.remove(request)?;
        self.bytes -= charged_bytes(&queued.waiter.resource, &queued.waiter.holder);
        let resource = &queued.waiter.resource;
        let queue = self.by_resource.get_mut(resource)?;
        if let Some(at) = queue.index_of(queued.ticket) {
            queue.order.remove(at);
        }
        queue.by_holder.remove(&queued.waiter.holder);
        if queue.order.is_empty() {
            self.by_resource.remove(resource);
            self.free.remove(resource);
        }
        Some(queued)
    }

    pub(super) fn set_free(&mut self, resource: &ResourceName) {
        if let Some((name, _)) = self.by_resource.get_key_value(resource) {
            self.free.insert(name.clone());
        }
    }

    pub(super) fn set_taken(&mut self, resource: &ResourceName) {
        self.free.remove(resource);
    }

    /// Returns the resources that have a queue and no live grant, sorted by name.
    pub(super) fn free(&self) -> impl ExactSizeIterator<Item = &ResourceName> {
        self.free.iter()
    }

    /// Returns the length of each queue whose resource starts with `prefix`, sorted by name.
    pub(super) fn lengths<'a, 'b>(
        &'a self,
        prefix: &'b str,
    ) -> impl Iterator<Item = (&'a ResourceName, u32)> + use<'a, 'b> {
        let from_prefix = (Bound::Included(prefix), Bound::Unbounded);
        let queues = self.by_resource.range::<str, _>(from_prefix);
        let matching = queues.take_while(move |(name, _)| name.as_str().starts_with(prefix));
        matching.map(|(name, queue)| (name, to_u32(queue.order.len())))
    }

    pub(super) fn last_resource(&self) -> Option<&ResourceName> {
        self.by_resource.last_key_value().map(|(name, _)| name)
    }

    pub(super) fn waiters_of(
        &self,
        resource: &ResourceName,
    ) -> impl Iterator<Item = &QueuedWaiter> {
        let queue = self.by_resource.get(resource);
        queue.into_iter().flat_map(|queue| self.waiters_in(queue))
    }

    /// Returns all waiters, sorted by resource name and then by position in the queue.
    pub(super) fn iter(&self) -> impl Iterator<Item = &QueuedWaiter> {
        let queues = self.by_resource.values();
        queues.flat_map(|queue| self.waiters_in(queue))
    }

    fn waiters_in<'a>(&'a self, queue: &'a Queue) -> impl Iterator<Item = &'a QueuedWaiter> {
        let requests = queue.order.iter().map(|(_, request)| request);
        requests.filter_map(|request| self.get(request))
    }
}

impl Queue {
    fn index_of(&self, ticket: Ticket) -> Option<usize> {
        self.order.binary_search_by_key(&ticket, |(of, _)| *of).ok()
    }
}

/// Limits keep every queue far below the maximum.
fn to_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiter(resource: &str, holder: &str, request: u8) -> Waiter {
        Waiter {
            resource: ResourceName::new(resource).unwrap(),
            holder: Holder::new(holder).unwrap(),
            request: key(request),
            attempt: 1,
            ttl: Ttl::default(),
            wait_ms: 1,
            queued_at_ms: u64::from(request),
        }
    }

    fn key(request: u8) -> RequestKey {
        RequestKey::from_bytes([request; 16])
    }

    fn order(queues: &Queues) -> Vec<u8> {
        let requests = queues.iter().map(|queued| queued.waiter.request);
        requests.map(|request| request.as_bytes()[0]).collect()
    }

    #[test]
    fn an_empty_queue_has_no_entry() {
        let mut queues = Queues::default();
        let printer = ResourceName::new("printer").unwrap();
        for (holder, request) in [("anna", 1), ("ben", 2), ("cleo", 3)] {
            assert!(queues.join(waiter("printer", holder, request), 1));
        }
        assert!(!queues.join(waiter("printer", "anna", 4), 1));
        assert!(!queues.join(waiter("printer", "dora", 1), 1));
        queues.set_free(&printer);
        assert_eq!(queues.free().len(), 1);
        assert!(queues.leave(&key(2)).is_some());
        assert_eq!(queues.position(&key(3)), Some(2));
        assert!(queues.leave(&key(2)).is_none());
        assert!(queues.leave(&key(1)).is_some() && queues.leave(&key(3)).is_some());
        assert_eq!((queues.len(), queues.len_of(&printer)), (0, 0));
        assert_eq!(queues.bytes(), 0);
        assert!(queues.by_resource.is_empty() && queues.free.is_empty());
    }

    #[test]
    fn a_newer_request_of_the_holder_keeps_the_position() {
        let mut queues = Queues::default();
        for (holder, request) in [("anna", 1), ("ben", 2), ("cleo", 3)] {
            assert!(queues.join(waiter("printer", holder, request), 1));
        }
        let old = queues.take_over(&key(2), waiter("printer", "ben", 4), 9);
        assert_eq!(old.unwrap().waiter.request, key(2));
        assert_eq!(order(&queues), [1, 4, 3]);
        assert_eq!(queues.get(&key(4)).unwrap().waiter.queued_at_ms, 2);
        // The old request belongs to another holder or resource or has left the queue, or the new one already waits.
        for (of, by) in [
            (1, waiter("printer", "ben", 5)),
            (1, waiter("scanner", "anna", 5)),
            (2, waiter("printer", "ben", 5)),
            (1, waiter("printer", "anna", 3)),
        ] {
            assert!(queues.take_over(&key(of), by, 9).is_none());
        }
        assert_eq!(order(&queues), [1, 4, 3]);
    }
}
