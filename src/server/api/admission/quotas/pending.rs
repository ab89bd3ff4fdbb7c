//! The acquires of one caller that the leader has admitted, but not applied yet.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use fencepost_core::{grant::Ttl, resource::ResourceName};
use fencepost_issuer::{Acquire, RequestKey};
use tokio::sync::{self, Notify, futures::Notified};

#[derive(Default)]
pub(super) struct PendingAcquires {
    requests: Mutex<Requests>,
    ended: Notify,
    /// Requests that wait for others do so in order. Only the first one wakes up when a reservation ends.
    turn: sync::Mutex<()>,
}

/// Copies of one request count once.
#[derive(Default)]
pub(super) struct Requests {
    by_key: BTreeMap<Key, Request>,
    queueing: u64,
}

type Key = (ResourceName, RequestKey);

struct Request {
    copies: usize,
    ttl: Ttl,
    waits: bool,
    may_queue: bool,
}

/// Counts one copy of a request as pending until it is dropped.
pub(in crate::api) struct Reservation {
    pending: Arc<PendingAcquires>,
    key: Key,
}

fn key(acquire: &Acquire) -> Key {
    (acquire.resource.clone(), acquire.request)
}

fn lowest_key(resource: &ResourceName) -> Key {
    (resource.clone(), RequestKey::from_bytes([0; 16]))
}

impl Requests {
    pub(super) fn count(&self) -> u64 {
        self.by_key.len() as u64
    }

    /// How many of them are expected to become waiters.
    pub(super) fn queueing(&self) -> u64 {
        self.queueing
    }

    pub(super) fn has_copy(&self, acquire: &Acquire) -> bool {
        let found = self.by_key.get(&key(acquire));
        found.is_some_and(|request| request.ttl == acquire.ttl)
    }

    pub(super) fn has_resource(&self, resource: &ResourceName) -> bool {
        let next = self.by_key.range(lowest_key(resource)..).next();
        next.is_some_and(|((name, _), _)| name == resource)
    }

    /// The request with this key may overtake an earlier one in the log, which must then queue. A request that waits and
    /// is not expected to queue is the only one for its resource.
    fn expect_overtaking(&mut self, key: &Key) {
        if let Some((earlier, request)) = self.by_key.range_mut(lowest_key(&key.0)..).next()
            && earlier.0 == key.0
            && earlier != key
            && request.waits
            && !request.may_queue
        {
            request.may_queue = true;
            self.queueing += 1;
        }
    }
}

impl PendingAcquires {
    pub(super) fn lock(&self) -> MutexGuard<'_, Requests> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn try_turn(&self) -> Option<sync::MutexGuard<'_, ()>> {
        self.turn.try_lock().ok()
    }

    pub(super) async fn turn(&self) -> sync::MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    /// Completes when a reservation has ended after this call, even before the first poll.
    pub(super) fn next_end(&self) -> Notified<'_> {
        self.ended.notified()
    }

    /// `requests` are those from [`lock`](Self::lock).
    pub(super) fn reserve(
        self: &Arc<Self>,
        requests: &mut Requests,
        acquire: &Acquire,
        may_queue: bool,
    ) -> Reservation {
        let key = key(acquire);
        requests.expect_overtaking(&key);
        let request = requests.by_key.entry(key.clone()).or_insert_with(|| {
            requests.queueing += u64::from(may_queue);
            Request {
                copies: 0,
                ttl: acquire.ttl,
                waits: acquire.wait_ms > 0,
                may_queue,
            }
        });
        request.copies += 1;
        let pending = Arc::clone(self);
        Reservation { pending, key }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut requests = self.pending.lock();
        if let Entry::Occupied(mut request) = requests.by_key.entry(self.key.clone()) {
            request.get_mut().copies -= 1;
            if request.get().copies == 0 {
                let ended = request.remove();
                requests.queueing -= u64::from(ended.may_queue);
            }
        }
        drop(requests);
        self.pending.ended.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use fencepost_proto::v1;

    use super::*;
    use crate::api::base::validate;

    #[test]
    fn a_request_that_may_be_overtaken_counts_as_a_waiter() {
        let pending = Arc::new(PendingAcquires::default());
        let reserve = |resource: &str, holder: &str, may_queue| {
            let request = v1::AcquireRequest {
                resource: resource.into(),
                holder: holder.into(),
                request_id: vec![1].into(),
                ttl_ms: 1_000,
                wait_ms: 1_000,
                ..Default::default()
            };
            let acquire = validate::acquire(&request).unwrap();
            pending.reserve(&mut pending.lock(), &acquire, may_queue)
        };
        let first = [reserve("r", "a", false), reserve("r", "a", true)];
        let other_resource = reserve("q", "a", false);
        assert_eq!(pending.lock().queueing(), 0);
        // This one gets the grant.
        drop(reserve("r", "b", true));
        assert_eq!(pending.lock().queueing(), 1);
        drop((first, other_resource));
        assert_eq!(pending.lock().queueing(), 0);
    }
}
