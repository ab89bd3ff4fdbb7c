//! `Locks.ListContended`: resources with waiters, the longest queue first.

use std::{cmp::Reverse, time::Instant};

use fencepost_core::resource::ResourceName;
use fencepost_issuer::{Machine, Replica};
use fencepost_proto::{failure::Failure, v1};

use crate::{
    api::{
        base::{CallError, validate},
        methods::{Backend, Execution, Method},
    },
    clock,
};

use super::lock_message;

/// How many grants with a prefix are counted. The state machine waits meanwhile, for less than a millisecond.
const COUNTED_GRANTS_MAX: usize = 10_000;

#[derive(Debug)]
pub(in crate::api) struct ListContended;

#[derive(Debug)]
pub(in crate::api) struct ValidatedContended {
    prefix: String,
    page_size: usize,
    /// The queue length and the name of the last resource of the previous page.
    after: Option<(u32, ResourceName)>,
}

impl Method for ListContended {
    type Request = v1::ListContendedRequest;
    type Response = v1::ListContendedResponse;
    type Validated = ValidatedContended;

    fn validate(request: &Self::Request) -> Result<ValidatedContended, Failure> {
        let prefix = validate::prefix(&request.prefix)?;
        let parse = |token: &str| {
            let (queue, name) = token.split_once(':')?;
            Some((queue.parse().ok()?, validate::last_name(name, prefix)?))
        };
        Ok(ValidatedContended {
            prefix: prefix.to_owned(),
            page_size: validate::page_size(request.page_size)?,
            after: validate::page_token(&request.page_token, "prefix", parse)?,
        })
    }

    fn page_size(validated: &Self::Validated) -> usize {
        validated.page_size
    }

    async fn execute(
        backend: &Backend,
        validated: &ValidatedContended,
        Execution { deadline, .. }: Execution<'_>,
    ) -> Result<Self::Response, CallError> {
        let look = |replica: &Replica, now| page(replica, validated, now);
        let (header, page) = backend.node.read_current(deadline, look).await?;
        Ok(v1::ListContendedResponse {
            header: Some(header),
            now_unix_ms: clock::wall_ms(),
            ..page
        })
    }
}

fn page(replica: &Replica, wanted: &ValidatedContended, now: Instant) -> v1::ListContendedResponse {
    let machine = replica.machine();
    let mut counts = count_grants(machine, &wanted.prefix);
    let after = wanted.after.as_ref();
    let after = after.map(|(queue, name)| (Reverse(*queue), name));
    let mut queues = Vec::new();
    for (name, queue) in machine.queue_lens(&wanted.prefix) {
        counts.contended += 1;
        counts.waiters += u64::from(queue);
        if after.is_none_or(|after| (Reverse(queue), name) > after) {
            // They arrive in the order of their names, and numbers are quicker to compare.
            queues.push(((Reverse(queue), counts.contended), name));
        }
    }
    let has_more = queues.len() > wanted.page_size;
    if has_more {
        queues.select_nth_unstable_by_key(wanted.page_size, |(order, _)| *order);
        queues.truncate(wanted.page_size);
    }
    queues.sort_unstable_by_key(|(order, _)| *order);
    let next_page_token = match queues.last() {
        Some(((Reverse(queue), _), name)) if has_more => {
            format!("{queue}:{}", name.percent_encoded())
        }
        _ => String::new(),
    };
    let names = queues.into_iter().map(|(_, name)| name);
    v1::ListContendedResponse {
        locks: names.map(|name| lock_message(replica, name, now)).collect(),
        next_page_token,
        counts: Some(counts),
        ..Default::default()
    }
}

fn count_grants(machine: &Machine, prefix: &str) -> v1::LockCounts {
    let (held, held_is_partial) = if prefix.is_empty() {
        (machine.grants_len(), false)
    } else {
        let held = machine.count_grants(prefix, COUNTED_GRANTS_MAX + 1);
        (held.min(COUNTED_GRANTS_MAX), held > COUNTED_GRANTS_MAX)
    };
    v1::LockCounts {
        held: held as u64,
        held_is_partial,
        ..Default::default()
    }
}
