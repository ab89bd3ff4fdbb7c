//! The rules of queues: who may wait, and how a free resource is granted to the head of its queue.
//!
//! A waiter counts towards its holder's limits, and a free resource with a queue counts towards the
//! cluster's. Granting to a waiter therefore never exceeds a limit and cannot fail.

use fencepost_core::grant::{Grant, GrantStage, LeftHow};
use fencepost_core::resource::ResourceName;

use crate::queues::QueuedWaiter;
use crate::requests::FinalOutcome;
use crate::{
    Acquire, Event, InvariantViolation, LimitScope, LogId, Promote, PromoteOutcome, RequestKey,
    Waiter,
};

use super::Machine;

impl Machine {
    /// Queues a request that cannot be granted now, or refuses it and returns the refusal.
    ///
    /// If the holder already waits, the new request replaces the old one, so the limits do not apply. A request
    /// without a wait is refused, and an older request of the holder stays in the queue.
    pub(super) fn queue_or_refuse(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        events: &mut Vec<Event>,
    ) -> Result<Option<FinalOutcome>, InvariantViolation> {
        let old = self.queues.of_holder(&acquire.resource, &acquire.holder);
        let old = old.copied();
        let refused = if acquire.wait_ms == 0 {
            Some(FinalOutcome::Held)
        } else if old.is_some() {
            None
        } else {
            self.check_queue_limits(acquire)
        };
        if let Some(outcome) = refused {
            self.refuse(at, acquire, outcome)?;
            return Ok(refused);
        }
        match old {
            Some(old) => self.take_over(at, &old, acquire, events)?,
            None => self.join(at, acquire)?,
        }
        events.push(Event::Queued {
            resource: acquire.resource.clone(),
            holder: acquire.holder.clone(),
            request: acquire.request,
            attempt: acquire.attempt,
            position: self.queues.position(&acquire.request).unwrap_or_default(),
            ttl: acquire.ttl,
            wait_ms: acquire.wait_ms,
        });
        Ok(None)
    }

    /// Returns the limit that prevents another waiter, if any.
    fn check_queue_limits(&self, acquire: &Acquire) -> Option<FinalOutcome> {
        let Self {
            queues,
            bounds,
            holders,
            ..
        } = self;
        let full = |scope| Some(FinalOutcome::TooManyWaiters { scope });
        if queues.len_of(&acquire.resource) >= bounds.waiters_per_resource_max {
            return full(LimitScope::Resource);
        }
        if holders.waiters(&acquire.holder) >= bounds.waiters_per_resource_max {
            return full(LimitScope::Holder);
        }
        if queues.len() >= bounds.waiters_max as usize {
            return full(LimitScope::Cluster);
        }
        if self.exceeds_bytes(acquire) {
            return Some(FinalOutcome::TooManyBytes);
        }
        let has = holders.total(&acquire.holder);
        (has >= bounds.grants_per_holder_max).then_some(FinalOutcome::TooManyGrantsOfHolder)
    }

    fn join(&mut self, at: LogId, acquire: &Acquire) -> Result<(), InvariantViolation> {
        let mut waiter = waiter(acquire);
        waiter.holder = self.holders.add_waiter(&acquire.holder);
        if self.requests.is_new(&acquire.request) && self.queues.join(waiter, at.index) {
            return Ok(());
        }
        let what = "a new request id or its holder already waits";
        Err(InvariantViolation::Inconsistent { at, what })
    }

    fn take_over(
        &mut self,
        at: LogId,
        old: &RequestKey,
        acquire: &Acquire,
        events: &mut Vec<Event>,
    ) -> Result<(), InvariantViolation> {
        let queued = self.queues.take_over(old, waiter(acquire), at.index);
        let what = "the waiter to replace is missing";
        let queued = queued.ok_or(InvariantViolation::Inconsistent { at, what })?;
        self.settle_left(at, queued, LeftHow::Superseded, events)
    }

    pub(super) fn leave_queue(
        &mut self,
        at: LogId,
        request: &RequestKey,
        how: LeftHow,
        events: &mut Vec<Event>,
    ) -> Result<(), InvariantViolation> {
        let queued = self.remove_from_queue(at, request)?;
        self.holders.remove_waiter(&queued.waiter.holder);
        self.settle_left(at, queued, how, events)
    }

    fn remove_from_queue(
        &mut self,
        at: LogId,
        request: &RequestKey,
    ) -> Result<QueuedWaiter, InvariantViolation> {
        let what = "the waiter to remove is missing";
        let queued = self.queues.leave(request);
        queued.ok_or(InvariantViolation::Inconsistent { at, what })
    }

    fn settle_left(
        &mut self,
        at: LogId,
        queued: QueuedWaiter,
        how: LeftHow,
        events: &mut Vec<Event>,
    ) -> Result<(), InvariantViolation> {
        self.settle(at, queued.request(), FinalOutcome::Left(how))?;
        events.push(Event::Left {
            resource: queued.waiter.resource,
            holder: queued.waiter.holder,
            request: queued.waiter.request,
            how,
        });
        Ok(())
    }

    /// Grants a free resource to the head of its queue, if there is one.
    pub(super) fn grant_to_head(
        &mut self,
        at: LogId,
        resource: &ResourceName,
        stamped_at_ms: u64,
        events: &mut Vec<Event>,
    ) -> Result<PromoteOutcome, InvariantViolation> {
        let Some(key) = self.queues.head(resource).copied() else {
            return Ok(PromoteOutcome::Nothing);
        };
        let token = self.next_token(at)?;
        let queued = self.remove_from_queue(at, &key)?;
        self.holders.remove_waiter(&queued.waiter.holder);
        let request = queued.request();
        let Waiter {
            resource,
            holder,
            ttl,
            ..
        } = queued.waiter;
        let grant = Grant {
            resource,
            holder,
            token,
            ttl,
            after_wait: true,
            stage: GrantStage::Working,
            renewals: 0,
            granted_at_ms: stamped_at_ms,
            expires_at_ms: stamped_at_ms.saturating_add(ttl.unclaimed_lease().as_ms()),
        };
        let token = self.insert_grant(at, grant, request, events)?;
        Ok(PromoteOutcome::Granted {
            token,
            request: key,
        })
    }

    pub(super) fn promote(
        &mut self,
        at: LogId,
        promote: &Promote,
        events: &mut Vec<Event>,
    ) -> Result<PromoteOutcome, InvariantViolation> {
        if self.grants.get_by_resource(&promote.resource).is_some() {
            return Ok(PromoteOutcome::Nothing);
        }
        self.grant_to_head(at, &promote.resource, promote.stamped_at_ms, events)
    }
}

fn waiter(acquire: &Acquire) -> Waiter {
    Waiter {
        resource: acquire.resource.clone(),
        holder: acquire.holder.clone(),
        request: acquire.request,
        attempt: acquire.attempt,
        ttl: acquire.ttl,
        wait_ms: acquire.wait_ms,
        queued_at_ms: acquire.stamped_at_ms,
    }
}
