//! Finds the semaphore and the shared lock of a name.
//!
//! The cluster knows only single resources. The parts of a semaphore or a shared lock are resources below its name, so
//! the resource with the name itself is free even while they are held.

mod queued_lock;
mod semaphore;
mod shared_lock;

use fencepost::{CallerIdentity, Client, Error, LiveGrant, SharedLockNames};
use fencepost_core::parts::slot_number;
use fencepost_core::resource::ResourceName;

use super::permissions::may_read;

pub(crate) use queued_lock::QueuedLock;
pub(crate) use semaphore::{Semaphore, list_slots, slots_prefix};
pub(crate) use shared_lock::{SharedCaller, SharedLock, waits_for_other_side};

/// Each field is `None` if it is not in use, or if the caller may not read it.
pub(crate) struct Parts {
    pub(crate) semaphore: Option<Semaphore>,
    pub(crate) shared_lock: Option<SharedLock>,
}

impl Parts {
    /// Takes several reads, so the parts of a busy lock can be from different moments.
    pub(crate) async fn read(
        client: &Client,
        identity: Option<&CallerIdentity>,
        name: &ResourceName,
    ) -> Result<Self, Error> {
        let (semaphore, shared_lock) = tokio::try_join!(
            Semaphore::read(client, identity, name),
            SharedLock::read(client, identity, name),
        )?;
        Ok(Self {
            semaphore,
            shared_lock,
        })
    }

    /// Returns a part that has a holder or a waiter, if there is one.
    pub(crate) fn busy_resource(&self) -> Option<&ResourceName> {
        let slot = self.semaphore.as_ref().map(Semaphore::busy_resource);
        slot.or(self.shared_lock.as_ref().map(SharedLock::busy_resource))
    }
}

/// Names the right that the caller lacks to see the parts of `name`, unless the cluster has said that none is in use.
pub(crate) fn unreadable_note(
    identity: Option<&CallerIdentity>,
    name: &ResourceName,
    parts_in_use: Option<bool>,
) -> Option<String> {
    let prefix = SharedLockNames::new(name).ok()?.prefix();
    let kinds = match may_read(identity, &slots_prefix(name)) {
        true => "a shared lock",
        false => "a semaphore or a shared lock",
    };
    let rule = format!("you need `read = [\"{prefix}\"]`");
    match parts_in_use {
        _ if may_read(identity, &prefix) => None,
        Some(false) => None,
        Some(true) => Some(format!(
            "The name is in use as {kinds}. To see its holders, {rule}."
        )),
        None => Some(format!(
            "To see whether {kinds} of this name is in use, {rule}."
        )),
    }
}

/// Returns the grants of the resources that consist of `prefix` and a number below `slots`. Ordinary locks with this
/// prefix may fill further pages.
async fn list_numbered(
    client: &Client,
    prefix: &str,
    slots: u32,
    page_size: u32,
) -> Result<Vec<LiveGrant>, Error> {
    let is_slot = |grant: &LiveGrant| {
        let number = grant.resource.as_str().strip_prefix(prefix);
        number.is_some_and(|number| slot_number(number, slots).is_some())
    };
    let (mut grants, mut next) = (Vec::new(), None);
    loop {
        let page = client.list(prefix, page_size, next.as_deref()).await?;
        grants.extend(page.grants.into_iter().filter(is_slot));
        next = page.next;
        if next.is_none() {
            return Ok(grants);
        }
    }
}
