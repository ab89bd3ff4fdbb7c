//! Acquire: grants a resource, queues the request, refuses it, or repeats the outcome of a known request id.

use fencepost_core::grant::{EndedHow, Grant, GrantStage, LeftHow};
use fencepost_core::resource::ResourceName;
use fencepost_core::token::{Token, TokenValue};

use crate::grants::{GrantRecord, Request, charged_bytes};
use crate::requests::{FinalOutcome, Known, SettledRequest};
use crate::{Acquire, AcquireOutcome, CurrentHolder, Event, InvariantViolation, LimitScope, LogId};

use super::Machine;

impl Machine {
    pub(super) fn acquire(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        events: &mut Vec<Event>,
    ) -> Result<AcquireOutcome, InvariantViolation> {
        if let Some(replay) = self.replay(at, acquire)? {
            return Ok(replay);
        }
        if self.may_be_forgotten(at, acquire) {
            return Ok(AcquireOutcome::TooOld);
        }
        if let Some(Known::Tombstone(tombstone)) = self.requests.find(&acquire.request) {
            if acquire.attempt <= tombstone.attempt {
                let how = LeftHow::Withdrawn;
                return Ok(AcquireOutcome::Left { how });
            }
            self.requests.replace_tombstone(&acquire.request);
        }
        self.apply_new(at, acquire, events)
    }

    /// Applies a request whose id has not been seen before.
    fn apply_new(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        events: &mut Vec<Event>,
    ) -> Result<AcquireOutcome, InvariantViolation> {
        let resource = &acquire.resource;
        if let Some(live) = self.grants.get_by_resource(resource) {
            if !live.grant.may_be_superseded_by(&acquire.holder) {
                let refused = self.queue_or_refuse(at, acquire, events)?;
                return Ok(self.queued_or_refused(acquire, refused));
            }
            let token = live.grant.token.value();
            // Fail before the first change if there is no next token.
            self.next_token(at)?;
            self.end_grant(at, token, EndedHow::Superseded, None, events)?;
            return self.grant_to_requester(at, acquire, events);
        }
        let Some(head) = self.queues.head(resource).copied() else {
            return match self.check_grant_limits(acquire) {
                None => self.grant_to_requester(at, acquire, events),
                Some(outcome) => {
                    self.refuse(at, acquire, outcome)?;
                    Ok(self.settled_outcome(resource, outcome, false))
                }
            };
        };
        // The resource is free but has a queue: an entry has ended several grants, and the leader has not
        // promoted the first waiter yet.
        if self.queues.of_holder(resource, &acquire.holder) == Some(&head) {
            self.leave_queue(at, &head, LeftHow::Superseded, events)?;
            return self.grant_to_requester(at, acquire, events);
        }
        let refused = self.queue_or_refuse(at, acquire, events)?;
        self.grant_to_head(at, resource, acquire.stamped_at_ms, events)?;
        Ok(self.queued_or_refused(acquire, refused))
    }

    /// Returns the outcome of a known request id; `None` if it is unknown or only has a tombstone.
    fn replay(
        &mut self,
        at: LogId,
        acquire: &Acquire,
    ) -> Result<Option<AcquireOutcome>, InvariantViolation> {
        if let Some(queued) = self.queues.get(&acquire.request) {
            if !has_same_parameters(&queued.request(), acquire) {
                return Ok(Some(AcquireOutcome::ParametersDiffer));
            }
            self.queues.note_attempt(&acquire.request, acquire.attempt);
            return Ok(Some(self.queued_outcome(acquire, true)));
        }
        let settled = match self.requests.find(&acquire.request) {
            None | Some(Known::Tombstone(_)) => return Ok(None),
            Some(Known::Live(token)) => return self.replay_live(at, acquire, token).map(Some),
            Some(Known::Settled(settled)) => settled,
        };
        if !has_same_parameters(&settled.request, acquire) {
            return Ok(Some(AcquireOutcome::ParametersDiffer));
        }
        settled.request.attempt = settled.request.attempt.max(acquire.attempt);
        let outcome = settled.outcome;
        Ok(Some(self.settled_outcome(&acquire.resource, outcome, true)))
    }

    fn replay_live(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        token: TokenValue,
    ) -> Result<AcquireOutcome, InvariantViolation> {
        let what = "the live grant of a request id is missing";
        let live = self
            .grants
            .get_mut(token)
            .ok_or(InvariantViolation::Inconsistent { at, what })?;
        if !has_same_parameters(&live.request, acquire) {
            return Ok(AcquireOutcome::ParametersDiffer);
        }
        live.request.attempt = live.request.attempt.max(acquire.attempt);
        Ok(AcquireOutcome::Granted {
            token: live.grant.token,
            lease: live.grant.lease(),
            replayed: true,
            after_wait: live.grant.after_wait,
        })
    }

    /// Returns whether an unknown request id may have been applied and then forgotten. `asked_at` is a log
    /// position that the client knew before its first attempt. If all forgotten ids were applied before that
    /// position, this id is new.
    fn may_be_forgotten(&self, at: LogId, acquire: &Acquire) -> bool {
        acquire.asked_at.is_some_and(|asked_at| {
            asked_at.cluster != self.cluster
                || asked_at.applied < self.requests.forgotten_up_to()
                // This cluster cannot have reported an index that it had not applied.
                || asked_at.applied >= at.index
        })
    }

    /// Returns the limit that a grant of a free resource would exceed, if any. A free resource with a queue
    /// counts as a grant, because it is about to be granted to the first waiter.
    fn check_grant_limits(&self, acquire: &Acquire) -> Option<FinalOutcome> {
        let grants = self.grants.len() + self.queues.free().len();
        if grants as u64 >= self.bounds.live_grants_max {
            return Some(FinalOutcome::TooManyGrants);
        }
        if self.exceeds_bytes(acquire) {
            return Some(FinalOutcome::TooManyBytes);
        }
        let has = self.holders.total(&acquire.holder);
        (has >= self.bounds.grants_per_holder_max).then_some(FinalOutcome::TooManyGrantsOfHolder)
    }

    /// Returns whether another grant or waiter would exceed the memory limit. A grant that replaces one of
    /// the same holder needs no additional memory, so it is not checked.
    pub(super) fn exceeds_bytes(&self, acquire: &Acquire) -> bool {
        let bytes = charged_bytes(&acquire.resource, &acquire.holder);
        self.grants_bytes().saturating_add(bytes) > self.bounds.grants_bytes_max
    }

    fn grant_to_requester(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        events: &mut Vec<Event>,
    ) -> Result<AcquireOutcome, InvariantViolation> {
        let token = self.next_token(at)?;
        let grant = Grant {
            resource: acquire.resource.clone(),
            holder: acquire.holder.clone(),
            token,
            ttl: acquire.ttl,
            after_wait: false,
            stage: GrantStage::Working,
            renewals: 0,
            granted_at_ms: acquire.stamped_at_ms,
            expires_at_ms: acquire.stamped_at_ms.saturating_add(acquire.ttl.as_ms()),
        };
        let request = new_request(at, acquire);
        self.insert_grant(at, grant, request, events)?;
        Ok(AcquireOutcome::Granted {
            token,
            lease: acquire.ttl,
            replayed: false,
            after_wait: false,
        })
    }

    /// Adds a new grant. Every token is issued through this function.
    pub(super) fn insert_grant(
        &mut self,
        at: LogId,
        mut grant: Grant,
        request: Request,
        events: &mut Vec<Event>,
    ) -> Result<Token, InvariantViolation> {
        grant.holder = self.holders.add_grant(&grant.holder);
        self.queues.set_taken(&grant.resource);
        let Grant {
            resource,
            holder,
            token,
            ttl,
            after_wait,
            ..
        } = grant.clone();
        let (lease, key) = (grant.lease(), request.key);
        let live = GrantRecord {
            grant,
            request,
            leased_at: at.index,
        };
        if !self.requests.add_live(key, token.value()) || !self.grants.insert(live) {
            let what = "a free resource or a new request id already has a grant";
            return Err(InvariantViolation::Inconsistent { at, what });
        }
        self.last_token = token.value().get();
        events.push(Event::Granted {
            resource,
            holder,
            token,
            ttl,
            lease,
            request: key,
            after_wait,
        });
        Ok(token)
    }

    /// Refuses a request permanently, so that a later retry with the same id is not granted.
    pub(super) fn refuse(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        outcome: FinalOutcome,
    ) -> Result<(), InvariantViolation> {
        self.settle(at, new_request(at, acquire), outcome)
    }

    /// Records the final outcome of a request id.
    pub(super) fn settle(
        &mut self,
        at: LogId,
        request: Request,
        outcome: FinalOutcome,
    ) -> Result<(), InvariantViolation> {
        if self.requests.settle(SettledRequest { request, outcome }) {
            return Ok(());
        }
        let what = "a request id or a token settled twice";
        Err(InvariantViolation::Inconsistent { at, what })
    }

    fn queued_or_refused(
        &self,
        acquire: &Acquire,
        refused: Option<FinalOutcome>,
    ) -> AcquireOutcome {
        match refused {
            None => self.queued_outcome(acquire, false),
            Some(outcome) => self.settled_outcome(&acquire.resource, outcome, false),
        }
    }

    fn queued_outcome(&self, acquire: &Acquire, replayed: bool) -> AcquireOutcome {
        AcquireOutcome::Queued {
            position: self.queues.position(&acquire.request).unwrap_or_default(),
            queue: self.queues.len_of(&acquire.resource),
            replayed,
        }
    }

    /// Converts a final outcome into the response to an acquire.
    fn settled_outcome(
        &self,
        resource: &ResourceName,
        outcome: FinalOutcome,
        replayed: bool,
    ) -> AcquireOutcome {
        match outcome {
            FinalOutcome::Ended { token, how } => AcquireOutcome::Ended { token, how },
            FinalOutcome::Left(how) => AcquireOutcome::Left { how },
            FinalOutcome::Held => AcquireOutcome::Held {
                by: self.grants.get_by_resource(resource).map(held_by),
                queue: self.queues.len_of(resource),
                replayed,
            },
            FinalOutcome::TooManyGrants => AcquireOutcome::TooManyGrants {
                limit: self.bounds.live_grants_max,
                replayed,
            },
            FinalOutcome::TooManyBytes => AcquireOutcome::TooManyBytes {
                limit: self.bounds.grants_bytes_max,
                replayed,
            },
            FinalOutcome::TooManyWaiters { scope } => AcquireOutcome::TooManyWaiters {
                limit: match scope {
                    LimitScope::Cluster => self.bounds.waiters_max,
                    LimitScope::Resource | LimitScope::Holder => {
                        self.bounds.waiters_per_resource_max
                    }
                },
                scope,
                replayed,
            },
            FinalOutcome::TooManyGrantsOfHolder => AcquireOutcome::TooManyGrantsOfHolder {
                limit: self.bounds.grants_per_holder_max,
                replayed,
            },
        }
    }
}

/// Returns whether a retry has the same parameters as the known request. Resource and holder are part of the
/// key, so they need no check.
fn has_same_parameters(known: &Request, acquire: &Acquire) -> bool {
    known.ttl == acquire.ttl && known.wait_ms == acquire.wait_ms
}

fn new_request(at: LogId, acquire: &Acquire) -> Request {
    Request {
        key: acquire.request,
        first_index: at.index,
        ttl: acquire.ttl,
        wait_ms: acquire.wait_ms,
        attempt: acquire.attempt,
    }
}

fn held_by(live: &GrantRecord) -> CurrentHolder {
    CurrentHolder {
        holder: live.grant.holder.clone(),
        token: live.grant.token,
    }
}
