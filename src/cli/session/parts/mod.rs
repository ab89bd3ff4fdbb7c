//! Finds the semaphore and the shared lock of a name.
//!
//! The cluster knows only single resources. The parts of a semaphore or a shared lock are resources below its name, so
//! the resource with the name itself is free even while they are held.

mod callers;
mod queued_lock;
mod semaphore;
mod shared_lock;

use fencepost::{CallerIdentity, Client, Error, LiveGrant, SharedLockNames};
use fencepost_core::parts::slot_number;
use fencepost_core::resource::ResourceName;

use super::permissions::may_read;
use super::shared_lock::lock_of;
use semaphore::{is_queue_lock, semaphore_of, slots_prefix};
use shared_lock::waits_for_other_side;

pub(crate) use callers::{CallerRow, CallerState, CallerTable};
pub(crate) use queued_lock::QueuedLock;
pub(crate) use semaphore::{Semaphore, list_slots};
pub(crate) use shared_lock::SharedLock;

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Semaphore,
    SharedLock,
}

impl Kind {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Semaphore => "semaphore",
            Self::SharedLock => "shared lock",
        }
    }
}

/// The semaphore or the shared lock that a resource is a part of.
pub(crate) struct Whole {
    pub(crate) kind: Kind,
    pub(crate) name: ResourceName,
}

impl Whole {
    /// Judges by the name alone.
    pub(crate) fn of(resource: &ResourceName) -> Option<Self> {
        let (kind, name) = match lock_of(resource) {
            Some((name, _)) => (Kind::SharedLock, name),
            None => (Kind::Semaphore, semaphore_of(resource)?),
        };
        Some(Self { kind, name })
    }

    pub(crate) async fn read(
        &self,
        client: &Client,
        identity: Option<&CallerIdentity>,
    ) -> Result<Parts, Error> {
        let (mut parts, name) = (Parts::default(), &self.name);
        match self.kind {
            Kind::Semaphore => parts.semaphore = Semaphore::read(client, identity, name).await?,
            Kind::SharedLock => {
                parts.shared_lock = SharedLock::read(client, identity, name).await?
            }
        }
        Ok(parts)
    }

    /// Names the right that the caller lacks to see all parts, if it lacks one.
    pub(crate) fn unreadable_note(&self, identity: Option<&CallerIdentity>) -> Option<String> {
        let prefix = match self.kind {
            Kind::Semaphore => slots_prefix(&self.name),
            Kind::SharedLock => format!("{}/", self.name),
        };
        (!may_read(identity, &prefix)).then(|| {
            format!(
                "This is a part of a {}. To see who works and who waits, you need `read = [\"{prefix}\"]`.",
                self.kind.as_str()
            )
        })
    }
}

/// Each field is `None` if it is not in use, or if the caller may not read it.
#[derive(Default)]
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

    /// Returns a table for the shared lock and one for the semaphore, if they are in use.
    pub(crate) fn tables(&self) -> impl Iterator<Item = CallerTable<'_>> {
        let shared = self.shared_lock.iter().map(SharedLock::table);
        shared.chain(self.semaphore.iter().map(Semaphore::table))
    }

    /// Returns what the cluster's `parts_in_use` says about the parts that the caller cannot see. A visible part explains
    /// why the cluster reports one, and leaves the others unknown.
    pub(crate) fn others_in_use(&self, parts_in_use: Option<bool>) -> Option<bool> {
        parts_in_use.filter(|_| self.busy_resource().is_none())
    }
}

/// Returns whether the holder of `grant` waits: for a slot of a semaphore, or for one of `others` on the other side of a
/// shared lock.
pub(crate) fn is_waiting<'a>(
    grant: &LiveGrant,
    others: impl Iterator<Item = &'a LiveGrant>,
) -> bool {
    is_queue_lock(&grant.resource) || waits_for_other_side(grant, others)
}

/// Returns whether the caller may read parts of `name`, but not the ordinary lock.
pub(crate) fn may_read_only_parts(identity: Option<&CallerIdentity>, name: &ResourceName) -> bool {
    may_read(identity, &slots_prefix(name)) && !may_read(identity, name.as_str())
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
