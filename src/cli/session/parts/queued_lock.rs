//! Reads one resource with its whole queue.

use std::collections::BTreeSet;

use fencepost::{Client, Error, LiveGrant, Waiter};
use fencepost_core::resource::ResourceName;

use crate::session::page_size;

pub(crate) struct QueuedLock {
    pub(crate) resource: ResourceName,
    pub(crate) grant: Option<LiveGrant>,
    pub(crate) waiters: Vec<Waiter>,
    /// The leader's clock. Ages from the clock of this machine could be wrong.
    pub(crate) now_unix_ms: u64,
    /// As in [`fencepost::LockDetails`].
    pub(crate) parts_in_use: Option<bool>,
}

impl QueuedLock {
    pub(crate) async fn read(client: &Client, resource: &ResourceName) -> Result<Self, Error> {
        let first = client.describe(resource, page_size(), None).await?;
        let (mut waiters, mut next) = (first.waiters, first.next);
        while let Some(token) = next {
            let page = client.describe(resource, page_size(), Some(&token)).await?;
            waiters.extend(page.waiters);
            next = page.next;
        }
        // The queue may have moved between the pages.
        let mut listed = BTreeSet::new();
        waiters.retain(|waiter| listed.insert(waiter.holder.clone()));
        for (waiter, position) in waiters.iter_mut().zip(1..) {
            waiter.position = position;
        }
        Ok(Self {
            resource: resource.clone(),
            grant: first.lock.grant,
            waiters,
            now_unix_ms: first.now_unix_ms,
            parts_in_use: first.parts_in_use,
        })
    }
}
