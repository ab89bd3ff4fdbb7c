//! `Locks.Describe`: the grant of a resource, and its waiters in order.

use std::time::Instant;

use fencepost_core::resource::ResourceName;
use fencepost_issuer::{Replica, Waiter};
use fencepost_proto::{failure::Failure, v1};

use crate::{
    api::{
        base::{CallError, parts, validate},
        methods::{Backend, Execution, Method},
    },
    clock,
};

use super::lock_message;

#[derive(Debug)]
pub(in crate::api) struct Describe;

#[derive(Debug)]
pub(in crate::api) struct ValidatedDescribe {
    resource: ResourceName,
    page_size: usize,
    after: Option<QueueCursor>,
}

/// Where a page of waiters ended. A position would skip waiters when the queue moves. So this refers to waiters by the
/// log index at which their wait started, which is the same on every node.
#[derive(Debug, Clone, Copy)]
struct QueueCursor {
    /// The last waiter of the page, which may leave before the next page is read.
    last: u64,
    /// The lowest index after the page. The index of a waiter never decreases, so all lower ones were listed.
    unlisted_min: u64,
}

impl QueueCursor {
    fn parse(token: &str) -> Option<Self> {
        let (last, unlisted_min) = token.split_once('-')?;
        Some(Self {
            last: last.parse().ok()?,
            unlisted_min: unlisted_min.parse().ok()?,
        })
    }

    fn token(self) -> String {
        format!("{}-{}", self.last, self.unlisted_min)
    }

    fn is_listed(self, index: u64) -> bool {
        index == self.last || index < self.unlisted_min
    }
}

impl Method for Describe {
    type Request = v1::DescribeRequest;
    type Response = v1::DescribeResponse;
    type Validated = ValidatedDescribe;

    fn validate(request: &Self::Request) -> Result<ValidatedDescribe, Failure> {
        Ok(ValidatedDescribe {
            resource: validate::resource("", &request.resource)?,
            page_size: validate::page_size(request.page_size)?,
            after: validate::page_token(&request.page_token, "resource", QueueCursor::parse)?,
        })
    }

    fn page_size(validated: &Self::Validated) -> usize {
        validated.page_size
    }

    async fn execute(
        backend: &Backend,
        validated: &ValidatedDescribe,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let look = |replica: &Replica, now| page(replica, validated, now);
        let (header, page) = backend.node.read_current(deadline, look).await?;
        Ok(v1::DescribeResponse {
            header: Some(header),
            now_unix_ms: clock::wall_ms(),
            ..page
        })
    }
}

fn page(replica: &Replica, wanted: &ValidatedDescribe, now: Instant) -> v1::DescribeResponse {
    let (machine, name) = (replica.machine(), wanted.resource.as_str());
    let waits = machine.waits_for(&wanted.resource);
    let queue: Vec<_> = waits.zip(1..).collect();
    let last_listed = wanted.after.and_then(|after| {
        let mut indexes = queue.iter().map(|((_, index), _)| *index);
        indexes.rposition(|index| after.is_listed(index))
    });
    let unlisted = &queue[last_listed.map_or(0, |last| last + 1)..];
    let (page, rest) = unlisted.split_at(wanted.page_size.min(unlisted.len()));
    let unlisted_min = rest.iter().map(|((_, index), _)| *index).min();
    let next = page.last().zip(unlisted_min);
    let next = next.map(|(&((_, last), _), unlisted_min)| QueueCursor { last, unlisted_min });
    let waiters = page
        .iter()
        .map(|((waiter, _), position)| waiter_message(replica, waiter, *position, now));
    v1::DescribeResponse {
        lock: Some(lock_message(replica, &wanted.resource, now)),
        waiters: waiters.collect(),
        next_page_token: next.map(QueueCursor::token).unwrap_or_default(),
        parts_in_use: Some(
            parts::is_shared_lock_in_use(machine, name)
                || parts::is_semaphore_in_use(machine, name),
        ),
        ..Default::default()
    }
}

fn waiter_message(replica: &Replica, waiter: &Waiter, position: u32, now: Instant) -> v1::Waiter {
    let remaining = replica.clock().remaining_wait(&waiter.request, now);
    v1::Waiter {
        holder: waiter.holder.to_string(),
        position,
        queued_at_unix_ms: waiter.queued_at_ms,
        ttl_ms: waiter.ttl.as_ms(),
        // The deadline has a margin for clocks that differ.
        remaining_ms: clock::whole_ms(remaining.unwrap_or_default()).min(waiter.wait_ms.into()),
    }
}
