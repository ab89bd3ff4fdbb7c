//! Decides whether a request is within the limits of its caller.

use fencepost_core::grant::{LeftHow, Ttl};
use fencepost_issuer::{Acquire, Machine, Withdrawal};

use crate::{access::CallerLimits, api::base::validate::ValidatedRenewal};

use super::pending::Requests;

/// `may_queue` says whether the request is expected to become a waiter.
#[derive(Clone, Copy, Debug)]
pub(super) enum Decision {
    /// The state machine knows the request id, and only repeats its outcome.
    Repeat,
    /// It adds nothing to the holder's grant, to its waiter, or to a pending copy. It counts as pending, because
    /// those may end first.
    Replace {
        may_queue: bool,
    },
    /// It is within the limits, also if all pending acquires succeed.
    Fits {
        may_queue: bool,
    },
    /// It depends on the outcomes of pending acquires. There is at least one.
    Undecided,
    Refuse(Excess),
}

/// The limit that a request exceeds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Excess {
    Grants { has: u64, max: u32 },
    Waiters { has: u64, max: u32 },
    Ttl { ttl: Ttl, max: Ttl },
}

pub(super) fn decide(
    machine: &Machine,
    caller: &str,
    limits: CallerLimits,
    pending: &Requests,
    acquire: &Acquire,
) -> Decision {
    let Acquire {
        resource, holder, ..
    } = acquire;
    if is_known(machine, acquire) {
        return Decision::Repeat;
    }
    let grant = machine.inspect(resource);
    let is_taken = grant.is_some() || machine.queue_len(resource) > 0;
    let waits = acquire.wait_ms > 0;
    let may_queue = waits && (is_taken || pending.has_resource(resource));
    if pending.has_copy(acquire) {
        return Decision::Replace { may_queue };
    }
    let ttl = acquire.ttl;
    if let Some(max) = limits.max_ttl.filter(|max| ttl > *max) {
        return Decision::Refuse(Excess::Ttl { ttl, max });
    }
    if grant.is_some_and(|grant| grant.may_be_superseded_by(holder))
        || machine.position(resource, holder).is_some()
    {
        return Decision::Replace { may_queue };
    }

    let counts = machine.caller_counts(caller);
    let mut is_certain = true;
    if let Some(max) = limits.max_grants {
        let has = u64::from(counts.grants) + u64::from(counts.waiters);
        // A caller at its limit still gets the answer `held`. If the resource becomes free first, it has one too many.
        let allowed = u64::from(max) + u64::from(is_taken && !waits);
        if has >= allowed {
            return Decision::Refuse(Excess::Grants { has, max });
        }
        is_certain &= has + pending.count() < allowed;
    }
    if let Some(max) = limits.max_waiters.filter(|_| may_queue) {
        let has = u64::from(counts.waiters);
        if is_taken && has >= u64::from(max) {
            return Decision::Refuse(Excess::Waiters { has, max });
        }
        is_certain &= has + pending.queueing() < u64::from(max);
    }
    match is_certain {
        true => Decision::Fits { may_queue },
        false => Decision::Undecided,
    }
}

/// Whether the state machine has applied the request, or a withdrawal that covers this copy.
pub(in crate::api::admission) fn is_known(machine: &Machine, acquire: &Acquire) -> bool {
    let (request, attempt) = (acquire.request, acquire.attempt);
    let withdrawal = Withdrawal { request, attempt };
    machine.awaited_resource(&request).is_some()
        || machine
            .no_op_withdrawal(withdrawal, LeftHow::Withdrawn)
            .is_some()
}

/// Returns the position and the TTL of each renewal that raises the TTL of its grant above `max`.
pub(super) fn excessive_renewals(
    machine: &Machine,
    max: Ttl,
    renewals: &[ValidatedRenewal],
) -> Vec<(usize, Ttl)> {
    let excess = |(n, ValidatedRenewal { key, renewal, .. }): (usize, &ValidatedRenewal)| {
        let (ttl, grant) = (renewal.ttl?, machine.grant(key.token)?);
        let is_own = grant.resource == key.resource && grant.holder == key.holder;
        // Not `grant.lease()`, which is shorter until a grant from the queue is claimed.
        (is_own && ttl > max.max(grant.ttl)).then_some((n, ttl))
    };
    renewals.iter().enumerate().filter_map(excess).collect()
}
