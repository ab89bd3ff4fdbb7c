//! The callers of one client that wait for the slots of each semaphore.
//!
//! If they alone need all slots, a further caller knows without a call that no slot is spare.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};

use fencepost_core::resource::ResourceName;

/// Has only semaphores with callers.
#[derive(Default)]
pub(crate) struct SlotCallers(Mutex<BTreeMap<ResourceName, Callers>>);

#[derive(Default)]
struct Callers {
    /// The callers that have no slot yet, including those in the queue.
    searching: u32,
    /// The numbers of those that have requested the queue lock, in ascending order.
    queued: VecDeque<u64>,
}

/// A caller that counts until it is dropped.
pub(crate) struct SlotCaller<'a> {
    all: &'a SlotCallers,
    semaphore: &'a ResourceName,
    /// `None` until it joins the queue.
    number: Option<u64>,
}

impl SlotCallers {
    pub(crate) fn enter<'a>(&'a self, semaphore: &'a ResourceName) -> SlotCaller<'a> {
        self.lock().entry(semaphore.clone()).or_default().searching += 1;
        SlotCaller {
            all: self,
            semaphore,
            number: None,
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ResourceName, Callers>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SlotCaller<'_> {
    pub(crate) fn join_queue(&mut self) {
        if let Some(callers) = self.all.lock().get_mut(self.semaphore) {
            self.number = Some(callers.queued.back().map_or(0, |last| last + 1));
            callers.queued.extend(self.number);
        }
    }

    /// Counts the client's callers that have no slot yet, including this one.
    pub(crate) fn searching(&self) -> u32 {
        self.all.lock()[self.semaphore].searching
    }

    /// Counts the client's callers that are in the queue before this one.
    pub(crate) fn ahead(&self) -> u32 {
        let position = self.position(&self.all.lock()[self.semaphore]);
        u32::try_from(position).unwrap_or(u32::MAX)
    }

    /// The end of the queue if the caller has not joined it.
    fn position(&self, callers: &Callers) -> usize {
        let own = self.number.unwrap_or(u64::MAX);
        callers.queued.partition_point(|number| *number < own)
    }
}

impl Drop for SlotCaller<'_> {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        if let Some(callers) = all.get_mut(self.semaphore) {
            let position = self.position(callers);
            callers.queued.remove(position);
            callers.searching -= 1;
            if callers.searching == 0 {
                all.remove(self.semaphore);
            }
        }
    }
}
