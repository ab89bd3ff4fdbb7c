//! Who works and who waits on both sides of a shared lock.
//!
//! The cluster knows only ordinary grants. A holder waits for as long as the other side has a grant with a lower token.

use fencepost::{CallerIdentity, Client, Error, LiveGrant, SharedLockNames, Waiter};
use fencepost_core::parts::{SHARED_SLOTS, Side, shared_lock_of};
use fencepost_core::resource::ResourceName;

use super::{CallerRow, CallerTable, Kind, QueuedLock, list_numbered};
use crate::session::permissions::may_read;
use crate::session::shared_lock::SLOTS_PAGE_SIZE;

pub(crate) struct SharedLock {
    name: ResourceName,
    /// The grants of both sides, sorted by token.
    grants: Vec<(Side, LiveGrant)>,
    exclusive: QueuedLock,
    /// The shared callers that have found no free slot.
    slot_waiters: Vec<Waiter>,
}

impl SharedLock {
    /// Returns `None` if no shared lock of this name is in use, or if the caller may not read it.
    pub(super) async fn read(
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
            name: name.clone(),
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

    pub(super) fn table(&self) -> CallerTable<'_> {
        let (name, now) = (&self.name, self.exclusive.now_unix_ms);
        let granted = self
            .grants()
            .map(|(_, grant)| CallerRow::granted(name, grant, self.is_waiting(grant), now));
        let queued = self
            .queued()
            .map(|(side, waiter)| CallerRow::queued(side.as_str(), waiter, now));
        let (kind, rows) = (Kind::SharedLock, granted.chain(queued).collect());
        CallerTable { kind, name, rows }
    }

    /// Prefers the newest grant, which probably ends last.
    pub(super) fn busy_resource(&self) -> &ResourceName {
        let newest = self.grants.last();
        newest.map_or(&self.exclusive.resource, |(_, grant)| &grant.resource)
    }
}

/// Returns whether `grant` belongs to a shared lock, and one of `others` is ahead of it on the other side.
pub(super) fn waits_for_other_side<'a>(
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
