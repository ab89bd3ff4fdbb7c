//! Who holds the slots of a semaphore, and how many callers wait for one.

use fencepost::{CallerIdentity, Client, Error, LiveGrant};
use fencepost_core::parts::SEMAPHORE_SLOTS_MAX;
use fencepost_core::resource::ResourceName;

use super::list_numbered;
use crate::session::permissions::may_read;

/// A page for all slots, and the queue lock.
const PAGE_SIZE: u32 = 100;

pub(crate) struct Semaphore {
    /// The grants of the slots, sorted by name.
    pub(crate) holders: Vec<LiveGrant>,
    /// The lock for which the waiters queue. The first waiter holds it.
    pub(crate) queue_lock: ResourceName,
    pub(crate) waiting: u32,
}

impl Semaphore {
    /// Returns `None` if no semaphore of this name is in use, or if the caller may not read it.
    pub(super) async fn read(
        client: &Client,
        identity: Option<&CallerIdentity>,
        name: &ResourceName,
    ) -> Result<Option<Self>, Error> {
        let prefix = slots_prefix(name);
        let queue_lock = match ResourceName::new(format!("{prefix}queue")) {
            Ok(queue_lock) if may_read(identity, &prefix) => queue_lock,
            _ => return Ok(None),
        };
        // In this order, a waiter that gets a slot between the reads is not missed.
        let queue = client.inspect(&queue_lock).await?;
        let holders = list_slots(client, name).await?;
        let waiting = queue.queue + u32::from(queue.grant.is_some());
        Ok((waiting > 0 || !holders.is_empty()).then_some(Self {
            holders,
            queue_lock,
            waiting,
        }))
    }

    pub(super) fn busy_resource(&self) -> &ResourceName {
        match self.holders.last() {
            Some(grant) if self.waiting == 0 => &grant.resource,
            _ => &self.queue_lock,
        }
    }
}

pub(crate) fn slots_prefix(name: &ResourceName) -> String {
    format!("{name}/slots/")
}

/// Returns the grants of the slots of the semaphore `name`, sorted by name.
pub(crate) async fn list_slots(
    client: &Client,
    name: &ResourceName,
) -> Result<Vec<LiveGrant>, Error> {
    list_numbered(client, &slots_prefix(name), SEMAPHORE_SLOTS_MAX, PAGE_SIZE).await
}
