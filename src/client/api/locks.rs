//! Reads for people and dashboards: who waits for a lock, and which locks are contended.

use std::time::Duration;

use fencepost_core::grant::Ttl;
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_proto::v1;

use super::Client;
use super::convert::{self, DecodeError, next_page, required};
use crate::base::error::Error;
use crate::base::outcome::LiveGrant;
use crate::transport::method::{Describe, ListContended, ListLocks};

/// A resource with its grant and the length of its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lock {
    /// The resource.
    pub resource: ResourceName,
    /// `None` if the resource is free. With a queue, it is then about to be granted to the first waiter.
    pub grant: Option<LiveGrant>,
    /// The length of the queue.
    pub queue: u32,
}

/// A request in the queue of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Waiter {
    /// The holder that waits.
    pub holder: Holder,
    /// The position in the queue; 1 is next.
    pub position: u32,
    /// When the holder joined the queue, in milliseconds since 1970 on the leader's wall clock. For display only.
    pub queued_at_unix_ms: u64,
    /// The requested TTL.
    pub ttl: Ttl,
    /// The approximate time until its wait ends.
    pub remaining: Duration,
}

/// A lock with one page of its waiters.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockDetails {
    /// The grant, and the length of the whole queue.
    pub lock: Lock,
    /// The waiters, in the order of the queue.
    pub waiters: Vec<Waiter>,
    /// The token of the next page; `None` on the last one.
    pub next: Option<String>,
    /// The leader's wall clock, in milliseconds since 1970. Compute ages from it.
    pub now_unix_ms: u64,
    /// Whether the semaphore or the shared lock of this name has a holder or a waiter, even if the caller may not read
    /// them. `None` from nodes of 0.2.0 and older.
    pub parts_in_use: Option<bool>,
}

/// One page of held locks.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockPage {
    /// The locks, in byte order of their resource names.
    pub locks: Vec<Lock>,
    /// The token of the next page; `None` on the last one.
    pub next: Option<String>,
    /// The leader's wall clock, in milliseconds since 1970. Compute ages from it.
    pub now_unix_ms: u64,
}

/// One page of locks that have waiters.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContendedPage {
    /// The locks: the longest queue first, and then by name.
    pub locks: Vec<Lock>,
    /// The token of the next page; `None` on the last one.
    pub next: Option<String>,
    /// The leader's wall clock, in milliseconds since 1970. Compute ages from it.
    pub now_unix_ms: u64,
    /// The totals of the prefix, not only of this page.
    pub counts: LockCounts,
}

/// Totals of the resources with a prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockCounts {
    /// The live grants.
    pub held: u64,
    /// There are more than `held`: unless the prefix is empty, the leader counts at most 10,000.
    pub held_is_partial: bool,
    /// The resources that have a queue.
    pub contended: u64,
    /// The waiters in these queues.
    pub waiters: u64,
}

impl Client {
    /// Returns the grant of `resource` and its waiters, in pages like those of [`list`](Self::list). Paging skips no
    /// waiter, also while the queue moves. A waiter that has replaced its request may appear on two pages.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn describe(
        &self,
        resource: &ResourceName,
        page_size: u32,
        page_token: Option<&str>,
    ) -> Result<LockDetails, Error> {
        let request = v1::DescribeRequest {
            resource: resource.to_string(),
            page_size,
            page_token: page_token.unwrap_or_default().to_owned(),
        };
        let decode = |response: v1::DescribeResponse| {
            let waiters = response.waiters.into_iter().map(waiter);
            Ok(LockDetails {
                lock: lock(required(response.lock, "lock")?)?,
                waiters: waiters.collect::<Result<_, _>>()?,
                next: next_page(response.next_page_token),
                now_unix_ms: response.now_unix_ms,
                parts_in_use: response.parts_in_use,
            })
        };
        self.call::<Describe, _>(request, decode).await
    }

    /// As [`list`](Self::list), with the length of each queue.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn locks(
        &self,
        prefix: &str,
        page_size: u32,
        page_token: Option<&str>,
    ) -> Result<LockPage, Error> {
        let request = v1::ListLocksRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.unwrap_or_default().to_owned(),
        };
        let decode = |response: v1::ListLocksResponse| {
            Ok(LockPage {
                locks: locks(response.locks)?,
                next: next_page(response.next_page_token),
                now_unix_ms: response.now_unix_ms,
            })
        };
        self.call::<ListLocks, _>(request, decode).await
    }

    /// Lists the resources that begin with `prefix` and have waiters, the longest queue first, in pages like those of
    /// [`list`](Self::list). A resource whose queue changes between two pages may appear on both or on neither.
    ///
    /// # Errors
    ///
    /// A failed call had no effect.
    pub async fn contended(
        &self,
        prefix: &str,
        page_size: u32,
        page_token: Option<&str>,
    ) -> Result<ContendedPage, Error> {
        let request = v1::ListContendedRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page_token.unwrap_or_default().to_owned(),
        };
        let decode = |response: v1::ListContendedResponse| {
            let counts = required(response.counts, "counts")?;
            Ok(ContendedPage {
                locks: locks(response.locks)?,
                next: next_page(response.next_page_token),
                now_unix_ms: response.now_unix_ms,
                counts: LockCounts {
                    held: counts.held,
                    held_is_partial: counts.held_is_partial,
                    contended: counts.contended,
                    waiters: counts.waiters,
                },
            })
        };
        self.call::<ListContended, _>(request, decode).await
    }
}

fn locks(wire: Vec<v1::Lock>) -> Result<Vec<Lock>, DecodeError> {
    wire.into_iter().map(lock).collect()
}

fn lock(wire: v1::Lock) -> Result<Lock, DecodeError> {
    Ok(Lock {
        resource: ResourceName::new(wire.resource)?,
        grant: wire.grant.map(convert::grant).transpose()?,
        queue: wire.queue,
    })
}

fn waiter(wire: v1::Waiter) -> Result<Waiter, DecodeError> {
    Ok(Waiter {
        holder: Holder::new(wire.holder)?,
        position: wire.position,
        queued_at_unix_ms: wire.queued_at_unix_ms,
        ttl: Ttl::from_ms(wire.ttl_ms)?,
        remaining: Duration::from_millis(wire.remaining_ms),
    })
}
