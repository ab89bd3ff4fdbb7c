//! Who holds the slots of a semaphore, and who waits for one.
//!
//! Waiters queue for one more resource, the queue lock. Its holder is the first waiter, and does not work.

use fencepost::{CallerIdentity, Client, Error, LiveGrant, Waiter};
use fencepost_core::parts::{SEMAPHORE_SLOTS_MAX, slot_number};
use fencepost_core::resource::{Holder, ResourceName};

use super::{CallerRow, CallerTable, Kind, QueuedLock, list_numbered};
use crate::session::permissions::may_read;

/// A page for all slots, and the queue lock.
const PAGE_SIZE: u32 = 100;

/// What follows `NAME/` in the name of the queue lock.
const QUEUE_PART: &str = "slots/queue";

pub(crate) struct Semaphore {
    name: ResourceName,
    /// The grants of the slots, sorted by name.
    pub(crate) holders: Vec<LiveGrant>,
    /// The queue lock, without the callers that have a slot.
    queue: QueuedLock,
}

impl Semaphore {
    /// Returns `None` if no semaphore of this name is in use, or if the caller may not read it.
    pub(super) async fn read(
        client: &Client,
        identity: Option<&CallerIdentity>,
        name: &ResourceName,
    ) -> Result<Option<Self>, Error> {
        let queue_lock = match queue_lock(name) {
            Some(queue_lock) if may_read(identity, &slots_prefix(name)) => queue_lock,
            _ => return Ok(None),
        };
        // In this order, a waiter that gets a slot between the reads is not missed.
        let mut queue = QueuedLock::read(client, &queue_lock).await?;
        let holders = list_slots(client, name).await?;
        // A caller takes its slot before it leaves the queue, under the same holder name.
        let waits = |holder: &Holder| holders.iter().all(|slot| slot.holder != *holder);
        queue.grant = queue.grant.filter(|grant| waits(&grant.holder));
        queue.waiters.retain(|waiter| waits(&waiter.holder));
        let semaphore = Self {
            name: name.clone(),
            holders,
            queue,
        };
        Ok((semaphore.waiting() > 0 || !semaphore.holders.is_empty()).then_some(semaphore))
    }

    /// The grant of the queue lock. It does not say when its holder began to wait, or when it gives up.
    pub(crate) fn first_waiter(&self) -> Option<&LiveGrant> {
        self.queue.grant.as_ref()
    }

    /// The other waiters, in their order.
    pub(crate) fn queued(&self) -> &[Waiter] {
        &self.queue.waiters
    }

    pub(crate) fn waiting(&self) -> usize {
        usize::from(self.first_waiter().is_some()) + self.queued().len()
    }

    pub(super) fn table(&self) -> CallerTable<'_> {
        let (name, now) = (&self.name, self.queue.now_unix_ms);
        let holders = self.holders.iter();
        let mut rows: Vec<_> = holders
            .map(|grant| CallerRow::granted(name, grant, false, now))
            .collect();
        // Slot 2 comes before slot 10.
        rows.sort_by_key(|row| row.part.len());
        let (first, queued) = (self.first_waiter(), self.queued().iter());
        rows.extend(first.map(|grant| CallerRow::granted(name, grant, true, now)));
        rows.extend(queued.map(|waiter| CallerRow::queued(QUEUE_PART, waiter, now)));
        let kind = Kind::Semaphore;
        CallerTable { kind, name, rows }
    }

    pub(super) fn busy_resource(&self) -> &ResourceName {
        match self.holders.last() {
            Some(grant) if self.waiting() == 0 => &grant.resource,
            _ => &self.queue.resource,
        }
    }
}

/// Returns the semaphore of which `resource` is a slot or the queue lock, judging by its name.
pub(super) fn semaphore_of(resource: &ResourceName) -> Option<ResourceName> {
    let (name, slot) = resource.as_str().rsplit_once("/slots/")?;
    let name = ResourceName::new(name).ok()?;
    let is_queue_lock = queue_lock(&name)? == *resource;
    (is_queue_lock || slot_number(slot, SEMAPHORE_SLOTS_MAX).is_some()).then_some(name)
}

pub(super) fn is_queue_lock(resource: &ResourceName) -> bool {
    resource.as_str().ends_with(QUEUE_PART) && semaphore_of(resource).is_some()
}

/// Returns `None` if the name is too long for a semaphore.
fn queue_lock(name: &ResourceName) -> Option<ResourceName> {
    ResourceName::new(format!("{name}/{QUEUE_PART}")).ok()
}

pub(super) fn slots_prefix(name: &ResourceName) -> String {
    format!("{name}/slots/")
}

/// Returns the grants of the slots of the semaphore `name`, sorted by name.
pub(crate) async fn list_slots(
    client: &Client,
    name: &ResourceName,
) -> Result<Vec<LiveGrant>, Error> {
    list_numbered(client, &slots_prefix(name), SEMAPHORE_SLOTS_MAX, PAGE_SIZE).await
}
