//! Counts the selected requests in queues. They cannot be revoked, and get new grants later.

use fencepost::{Client, Error};
use fencepost_core::limits::{LIST_PAGE_MAX, WAITERS_MAX};
use fencepost_core::resource::ResourceName;
use futures_util::{StreamExt, stream};

use super::selection::Selection;
use crate::session::page_size;

/// Enough pages for all waiters of a cluster. Queues that keep changing could otherwise extend a list forever.
const PAGES_MAX: usize = (WAITERS_MAX as usize).div_ceil(LIST_PAGE_MAX);

/// Returns the number, which is approximate while the queues move. Makes at most `calls_max` calls at a time.
pub(super) async fn count(
    client: &Client,
    selection: &Selection,
    calls_max: usize,
) -> Result<u64, Error> {
    let prefix = selection.prefix();
    if selection.caller().is_none() {
        return Ok(client.contended(prefix, 1, None).await?.counts.waiters);
    }
    let (mut total, mut token) = (0, None);
    for _ in 0..PAGES_MAX {
        let page = client.contended(prefix, page_size(), token.as_deref());
        let page = page.await?;
        let mut counts = stream::iter(&page.locks)
            .map(|lock| count_in_queue(client, selection, &lock.resource))
            .buffer_unordered(calls_max);
        while let Some(count) = counts.next().await {
            total += count?;
        }
        token.clone_from(&page.next);
        if token.is_none() {
            break;
        }
    }
    Ok(total)
}

async fn count_in_queue(
    client: &Client,
    selection: &Selection,
    resource: &ResourceName,
) -> Result<u64, Error> {
    let (mut total, mut token) = (0, None);
    for _ in 0..PAGES_MAX {
        let page = client.describe(resource, page_size(), token.as_deref());
        let page = page.await?;
        for waiter in &page.waiters {
            total += u64::from(selection.has_holder(&waiter.holder));
        }
        token = page.next;
        if token.is_none() {
            break;
        }
    }
    Ok(total)
}
