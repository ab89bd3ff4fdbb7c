//! Who works and who waits on both sides of a shared lock.
//!
//! The cluster knows only ordinary grants. A holder waits for as long as the other side has a grant with a lower token.

use fencepost::{CallerIdentity, Client, Error, LiveGrant, SharedLockNames, Waiter};
use fencepost_core::parts::{SHARED_SLOTS, Side, shared_lock_of};
use fencepost_core::resource::{Holder, ResourceName};

use super::{QueuedLock, list_numbered};
use crate::session::permissions::may_read;
use crate::session::shared_lock::SLOTS_PAGE_SIZE;

pub(crate) struct SharedLock {
    /// The grants of both sides, sorted by token.
    grants: Vec<(Side, LiveGrant)>,
    exclusive: QueuedLock,
    /// The shared callers that have found no free slot.
    slot_waiters: Vec<Waiter>,
}

/// A row in the table of a shared lock.
pub(crate) struct SharedCaller<'a> {
    /// `working`, `waiting` or `queued`.
    pub(crate) state: &'static str,
    /// The side, with the number of the slot if the caller has one.
    pub(crate) side: String,
    /// The time since the grant, or since the caller joined the queue.
    pub(crate) age_ms: u64,
    pub(crate) grant: Option<&'a LiveGrant>,
    pub(crate) holder: &'a Holder,
}

impl SharedLock {
    /// Returns `None` if no shared lock of this name is in use, or if the caller may not read it.
    pub(crate) async fn read(
        client: &Client,
        identity: Option<&CallerIdentity>,
        name: &ResourceName,
    ) -> Result<Option<Self>, Error> {
        let names = match SharedLockNames::new(name) {
            Ok(names) if may_read(identity, &names.prefix()) => names,
            _ => return Ok(None),
        };
        // In this order, an exclusive holder never seems to work before it does.
        let exclusive = QueuedLock::read(client, &names.exclusive()).await?;
        let prefix = names.slots_prefix();
        let slots = list_numbered(client, &prefix, SHARED_SLOTS, SLOTS_PAGE_SIZE).await?;
        let mut grants: Vec<_> = slots.into_iter().map(|it| (Side::Shared, it)).collect();
        grants.extend(exclusive.grant.clone().map(|it| (Side::Exclusive, it)));
        grants.sort_by_key(|(_, grant)| grant.token);
        if grants.is_empty() && exclusive.waiters.is_empty() {
            return Ok(None);
        }
        Ok(Some(Self {
            grants,
            exclusive,
            slot_waiters: slot_waiters(client, &names).await?,
        }))
    }

    /// The grants of both sides, sorted by token.
    pub(crate) fn grants(&self) -> impl Iterator<Item = (Side, &LiveGrant)> {
        self.grants.iter().map(|(side, grant)| (*side, grant))
    }

    pub(crate) fn is_waiting(&self, grant: &LiveGrant) -> bool {
        waits_for_other_side(grant, self.grants().map(|(_, other)| other))
    }

    /// The callers that have no grant yet.
    pub(crate) fn queued(&self) -> impl Iterator<Item = (Side, &Waiter)> {
        let exclusive = self.exclusive.waiters.iter();
        let shared = self.slot_waiters.iter().map(|it| (Side::Shared, it));
        exclusive.map(|it| (Side::Exclusive, it)).chain(shared)
    }

    /// The callers with a grant, and then the queued ones.
    pub(crate) fn callers(&self) -> impl Iterator<Item = SharedCaller<'_>> {
        let now = self.exclusive.now_unix_ms;
        let granted = self.grants().map(move |(side, grant)| {
            let slot = grant.resource.as_str().rsplit('/').next();
            SharedCaller {
                state: match self.is_waiting(grant) {
                    true => "waiting",
                    false => "working",
                },
                side: match side {
                    Side::Shared => format!("shared/{}", slot.unwrap_or_default()),
                    Side::Exclusive => side.as_str().to_owned(),
                },
                age_ms: now.saturating_sub(grant.granted_at_unix_ms),
                grant: Some(grant),
                holder: &grant.holder,
            }
        });
        granted.chain(self.queued().map(move |(side, waiter)| SharedCaller {
            state: "queued",
            side: side.as_str().to_owned(),
            age_ms: now.saturating_sub(waiter.queued_at_unix_ms),
            grant: None,
            holder: &waiter.holder,
        }))
    }

    /// Prefers the newest grant, which probably ends last.
    pub(super) fn busy_resource(&self) -> &ResourceName {
        let newest = self.grants.last();
        newest.map_or(&self.exclusive.resource, |(_, grant)| &grant.resource)
    }
}

/// Returns whether `grant` belongs to a shared lock, and one of `others` is ahead of it on the other side.
pub(crate) fn waits_for_other_side<'a>(
    grant: &LiveGrant,
    others: impl Iterator<Item = &'a LiveGrant>,
) -> bool {
    let Some((name, side)) = shared_lock_of(grant.resource.as_str()) else {
        return false;
    };
    others
        .filter(|other| other.token < grant.token)
        .filter_map(|other| shared_lock_of(other.resource.as_str()))
        .any(|(other_name, other_side)| other_name == name && other_side != side)
}

async fn slot_waiters(client: &Client, names: &SharedLockNames) -> Result<Vec<Waiter>, Error> {
    let prefix = names.slots_prefix();
    let contended = client.contended(&prefix, SLOTS_PAGE_SIZE, None).await?;
    let mut waiters: Vec<Waiter> = Vec::new();
    for lock in contended.locks {
        if names.slot_of(&lock.resource).is_some() {
            let slot = QueuedLock::read(client, &lock.resource).await?;
            waiters.extend(slot.waiters);
        }
    }
    waiters.sort_by_key(|waiter| waiter.queued_at_unix_ms);
    Ok(waiters)
}
