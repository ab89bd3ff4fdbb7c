//! The oracle's rules for acquire, withdraw and promote.

use fencepost_core::grant::{EndedHow, GrantStage, LeftHow};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::{Token, TokenValue};
use fencepost_issuer::{
    Acquire, AcquireOutcome, CurrentHolder, Event, LimitScope, LogId, Promote, PromoteOutcome,
    RequestKey, RequestStatus, Withdraw, WithdrawOutcome, Withdrawal,
};

use super::{Grant, Oracle, Request, RequestState, stages};

impl Oracle {
    pub(super) fn acquire(
        &mut self,
        at: LogId,
        acquire: &Acquire,
        events: &mut Vec<Event>,
    ) -> AcquireOutcome {
        let known = self.known(&acquire.request);
        if let Some(known) = known
            && self.requests[known].state != RequestState::Tombstone
        {
            return self.replay(known, acquire);
        }
        if self.too_old(at, acquire) {
            return AcquireOutcome::TooOld;
        }
        if let Some(tombstone) = known {
            if self.requests[tombstone].attempt >= acquire.attempt {
                let how = LeftHow::Withdrawn;
                return AcquireOutcome::Left { how };
            }
            self.requests[tombstone].state = RequestState::Replaced;
        }
        let head = self.queue_of(&acquire.resource).first().copied();
        match (self.held(&acquire.resource), head) {
            (Some(held), _)
                if self.grants[held].holder == acquire.holder
                    && self.grants[held].stage != GrantStage::RevocationPending =>
            {
                self.end_grant(held, EndedHow::Superseded, None, events);
                let request = self.add_request(at, acquire, RequestState::Waiting);
                self.add_grant(at, request, false, acquire.stamped_at_ms, events);
            }
            (Some(_), _) => self.queue_or_refuse(at, acquire, events),
            (None, None) => {
                let state = self
                    .check_grant_limits(acquire)
                    .unwrap_or(RequestState::Waiting);
                let request = self.add_request(at, acquire, state);
                if state == RequestState::Waiting {
                    self.add_grant(at, request, false, acquire.stamped_at_ms, events);
                }
            }
            (None, Some(first)) if self.requests[first].holder == acquire.holder => {
                self.leave_queue(first, LeftHow::Superseded, events);
                let request = self.add_request(at, acquire, RequestState::Waiting);
                self.add_grant(at, request, false, acquire.stamped_at_ms, events);
            }
            (None, Some(_)) => {
                self.queue_or_refuse(at, acquire, events);
                self.grant_to_head(at, &acquire.resource, acquire.stamped_at_ms, events);
            }
        }
        self.outcome(self.requests.len() - 1, false)
    }

    fn known(&self, key: &RequestKey) -> Option<usize> {
        let found = |request: &Request| request.key == *key && self.knows(request);
        self.requests.iter().position(found)
    }

    fn held(&self, resource: &ResourceName) -> Option<usize> {
        self.grants
            .iter()
            .position(|grant| grant.ended.is_none() && grant.resource == *resource)
    }

    fn too_old(&self, at: LogId, acquire: &Acquire) -> bool {
        let Some(asked_at) = acquire.asked_at else {
            return false;
        };
        let other_cluster = asked_at.cluster != self.cluster;
        let from_the_future = asked_at.applied >= at.index;
        let forgotten_later = self.requests.iter().any(|request| {
            self.forgotten(request)
                && request.state != RequestState::Replaced
                && request.first_index > asked_at.applied
        });
        other_cluster || from_the_future || forgotten_later
    }

    /// Returns the number of grants and waiting requests of a holder.
    fn count_of(&self, holder: &Holder) -> u32 {
        let has = self.live().filter(|grant| grant.holder == *holder).count();
        let waits = self.waiting().filter(|request| request.holder == *holder);
        u32::try_from(has + waits.count()).unwrap()
    }

    fn waiters_of(&self, holder: &Holder) -> usize {
        let waits = self.waiting().filter(|request| request.holder == *holder);
        waits.count()
    }

    fn check_grant_limits(&self, acquire: &Acquire) -> Option<RequestState> {
        let mut promised: Vec<_> = self.waiting().map(|request| &request.resource).collect();
        promised.retain(|resource| self.held(resource).is_none());
        promised.sort();
        promised.dedup();
        if (self.live().count() + promised.len()) as u64 >= self.bounds.live_grants_max {
            return Some(RequestState::TooMany);
        }
        if self.exceeds_bytes(acquire) {
            return Some(RequestState::TooManyBytes);
        }
        let full = self.count_of(&acquire.holder) >= self.bounds.grants_per_holder_max;
        full.then_some(RequestState::TooManyOfHolder)
    }

    /// Returns the memory charged for grants and waiters: 480 bytes each, their names and their revocations.
    pub(crate) fn grants_bytes(&self) -> u64 {
        let live = self.live().map(|grant| (&grant.resource, &grant.holder));
        let waiting = self
            .waiting()
            .map(|request| (&request.resource, &request.holder));
        let each = live.chain(waiting);
        let each =
            each.map(|(resource, holder)| 480 + resource.as_str().len() + holder.as_str().len());
        let revocations = self.live().filter_map(|grant| grant.revocation.as_deref());
        each.sum::<usize>() as u64 + revocations.map(stages::bytes).sum::<u64>()
    }

    fn exceeds_bytes(&self, acquire: &Acquire) -> bool {
        let names = acquire.resource.as_str().len() + acquire.holder.as_str().len();
        self.grants_bytes() + 480 + names as u64 > self.bounds.grants_bytes_max
    }

    fn queue_or_refuse(&mut self, at: LogId, acquire: &Acquire, events: &mut Vec<Event>) {
        let queue = self.queue_of(&acquire.resource);
        let own = queue
            .iter()
            .copied()
            .find(|place| self.requests[*place].holder == acquire.holder);
        let refusal = if acquire.wait_ms == 0 {
            Some(RequestState::Held)
        } else if own.is_some() {
            None
        } else if queue.len() >= self.bounds.waiters_per_resource_max as usize {
            Some(RequestState::TooManyWaiters {
                scope: LimitScope::Resource,
            })
        } else if self.waiters_of(&acquire.holder) >= self.bounds.waiters_per_resource_max as usize
        {
            Some(RequestState::TooManyWaiters {
                scope: LimitScope::Holder,
            })
        } else if self.queue.len() >= self.bounds.waiters_max as usize {
            Some(RequestState::TooManyWaiters {
                scope: LimitScope::Cluster,
            })
        } else if self.exceeds_bytes(acquire) {
            Some(RequestState::TooManyBytes)
        } else if self.count_of(&acquire.holder) >= self.bounds.grants_per_holder_max {
            Some(RequestState::TooManyOfHolder)
        } else {
            None
        };
        if let Some(refusal) = refusal {
            self.add_request(at, acquire, refusal);
            return;
        }
        // A request that replaces an older one of its holder keeps the position.
        let mut position = self.queue.len();
        if let Some(own) = own {
            position = self.queue.iter().position(|place| *place == own).unwrap();
            self.leave_queue(own, LeftHow::Superseded, events);
        }
        let request = self.add_request(at, acquire, RequestState::Waiting);
        self.queue.insert(position, request);
        events.push(Event::Queued {
            resource: acquire.resource.clone(),
            holder: acquire.holder.clone(),
            request: acquire.request,
            attempt: acquire.attempt,
            position: self.position(request),
            ttl: acquire.ttl,
            wait_ms: acquire.wait_ms,
        });
    }

    pub(crate) fn position(&self, request: usize) -> u32 {
        let queue = self.queue_of(&self.requests[request].resource);
        let at = queue.iter().position(|place| *place == request).unwrap();
        u32::try_from(at + 1).unwrap()
    }

    fn add_request(&mut self, at: LogId, acquire: &Acquire, state: RequestState) -> usize {
        let settled = (state != RequestState::Waiting).then(|| self.settlement());
        self.requests.push(Request {
            key: acquire.request,
            resource: acquire.resource.clone(),
            holder: acquire.holder.clone(),
            attempt: acquire.attempt,
            first_index: at.index,
            ttl: acquire.ttl,
            wait_ms: acquire.wait_ms,
            state,
            settled,
        });
        self.requests.len() - 1
    }

    fn replay(&mut self, known: usize, acquire: &Acquire) -> AcquireOutcome {
        let request = &mut self.requests[known];
        if request.ttl != acquire.ttl || request.wait_ms != acquire.wait_ms {
            return AcquireOutcome::ParametersDiffer;
        }
        request.attempt = request.attempt.max(acquire.attempt);
        self.outcome(known, true)
    }

    fn outcome(&self, of: usize, replayed: bool) -> AcquireOutcome {
        let request = &self.requests[of];
        let queue = u32::try_from(self.queue_of(&request.resource).len()).unwrap();
        match request.state {
            RequestState::Granted(grant) => {
                let grant = &self.grants[grant];
                match grant.ended {
                    Some(how) => AcquireOutcome::Ended {
                        token: grant.token,
                        how,
                    },
                    None => AcquireOutcome::Granted {
                        token: grant.token,
                        lease: grant.lease(),
                        replayed,
                        after_wait: grant.after_wait,
                    },
                }
            }
            RequestState::Waiting => AcquireOutcome::Queued {
                position: self.position(of),
                queue,
                replayed,
            },
            RequestState::Held => {
                let by = self.held(&request.resource).map(|held| CurrentHolder {
                    holder: self.grants[held].holder.clone(),
                    token: self.grants[held].token,
                });
                AcquireOutcome::Held {
                    by,
                    queue,
                    replayed,
                }
            }
            RequestState::TooMany => AcquireOutcome::TooManyGrants {
                limit: self.bounds.live_grants_max,
                replayed,
            },
            RequestState::TooManyBytes => AcquireOutcome::TooManyBytes {
                limit: self.bounds.grants_bytes_max,
                replayed,
            },
            RequestState::TooManyWaiters { scope } => AcquireOutcome::TooManyWaiters {
                limit: if scope == LimitScope::Cluster {
                    self.bounds.waiters_max
                } else {
                    self.bounds.waiters_per_resource_max
                },
                scope,
                replayed,
            },
            RequestState::TooManyOfHolder => AcquireOutcome::TooManyGrantsOfHolder {
                limit: self.bounds.grants_per_holder_max,
                replayed,
            },
            RequestState::Left(how) => AcquireOutcome::Left { how },
            RequestState::Tombstone | RequestState::Replaced => {
                unreachable!("a tombstone has no outcome")
            }
        }
    }

    pub(crate) fn request_status(&self, key: &RequestKey) -> RequestStatus {
        let Some(known) = self.known(key) else {
            return RequestStatus::Unknown;
        };
        match self.known_outcome(known) {
            None => RequestStatus::Unknown,
            Some(AcquireOutcome::Queued {
                position, queue, ..
            }) => RequestStatus::Waiting {
                position,
                queue,
                attempt: self.requests[known].attempt,
            },
            Some(AcquireOutcome::Granted {
                token,
                lease,
                after_wait,
                ..
            }) => RequestStatus::Granted {
                token,
                lease,
                after_wait,
            },
            Some(AcquireOutcome::Ended { token, how }) => RequestStatus::Ended { token, how },
            Some(AcquireOutcome::Left { how }) => RequestStatus::Left { how },
            Some(_) => RequestStatus::Refused,
        }
    }

    fn known_outcome(&self, known: usize) -> Option<AcquireOutcome> {
        let is_tombstone = self.requests[known].state == RequestState::Tombstone;
        (!is_tombstone).then(|| self.outcome(known, true))
    }

    fn add_grant(
        &mut self,
        at: LogId,
        request: usize,
        after_wait: bool,
        stamp: u64,
        events: &mut Vec<Event>,
    ) {
        let value = self.floor + u128::from(at.term) * 65_536 + u128::from(at.index);
        let value = TokenValue::new(u64::try_from(value).unwrap()).unwrap();
        let token = Token::new(value, at.term, at.index);
        self.requests[request].state = RequestState::Granted(self.grants.len());
        let Request {
            resource,
            holder,
            ttl,
            key,
            ..
        } = self.requests[request].clone();
        let mut grant = Grant {
            resource: resource.clone(),
            holder: holder.clone(),
            token,
            ttl,
            after_wait,
            renewals: 0,
            granted_at_ms: stamp,
            expires_at_ms: 0,
            stage: GrantStage::Working,
            revocation: None,
            ended: None,
            request,
        };
        let lease = grant.lease();
        grant.expires_at_ms = stamp + lease.as_ms();
        self.grants.push(grant);
        events.push(Event::Granted {
            resource,
            holder,
            token,
            ttl,
            lease,
            request: key,
            after_wait,
        });
    }

    /// Grants a free resource to the head of its queue.
    pub(super) fn grant_to_head(
        &mut self,
        at: LogId,
        resource: &ResourceName,
        stamp: u64,
        events: &mut Vec<Event>,
    ) {
        if let Some(first) = self.queue_of(resource).first().copied() {
            self.queue.retain(|place| *place != first);
            self.add_grant(at, first, true, stamp, events);
        }
    }

    pub(super) fn promote(
        &mut self,
        at: LogId,
        promote: &Promote,
        events: &mut Vec<Event>,
    ) -> PromoteOutcome {
        if self.held(&promote.resource).is_none() {
            self.grant_to_head(at, &promote.resource, promote.stamped_at_ms, events);
        }
        match events.last() {
            Some(Event::Granted { token, request, .. }) => PromoteOutcome::Granted {
                token: *token,
                request: *request,
            },
            _ => PromoteOutcome::Nothing,
        }
    }

    fn leave_queue(&mut self, place: usize, how: LeftHow, events: &mut Vec<Event>) {
        self.queue.retain(|waiting| *waiting != place);
        let settlement = self.settlement();
        let request = &mut self.requests[place];
        request.state = RequestState::Left(how);
        request.settled = Some(settlement);
        events.push(Event::Left {
            resource: request.resource.clone(),
            holder: request.holder.clone(),
            request: request.key,
            how,
        });
    }

    pub(super) fn withdraw(
        &mut self,
        at: LogId,
        withdraw: &Withdraw,
        events: &mut Vec<Event>,
    ) -> Vec<WithdrawOutcome> {
        let each = withdraw.withdrawals.iter();
        each.map(|withdrawal| self.withdraw_one(at, *withdrawal, withdraw.how, events))
            .collect()
    }

    fn withdraw_one(
        &mut self,
        at: LogId,
        withdrawal: Withdrawal,
        how: LeftHow,
        events: &mut Vec<Event>,
    ) -> WithdrawOutcome {
        let Some(known) = self.known(&withdrawal.request) else {
            if how != LeftHow::Withdrawn {
                return WithdrawOutcome::Unknown;
            }
            let settled = Some(self.settlement());
            self.requests.push(Request {
                key: withdrawal.request,
                // These fields of a tombstone are never read.
                resource: ResourceName::new("unknown").unwrap(),
                holder: Holder::new("unknown").unwrap(),
                attempt: withdrawal.attempt,
                first_index: at.index,
                ttl: fencepost_core::grant::Ttl::default(),
                wait_ms: 0,
                state: RequestState::Tombstone,
                settled,
            });
            return WithdrawOutcome::Marked;
        };
        match self.requests[known].state {
            RequestState::Waiting => {
                let last = withdrawal.attempt >= self.requests[known].attempt;
                let acts = how == LeftHow::WaitedOut || (last && how != LeftHow::Superseded);
                if !acts {
                    return WithdrawOutcome::Stale;
                }
                self.leave_queue(known, how, events);
                WithdrawOutcome::Left { how }
            }
            RequestState::Granted(grant) => {
                let Grant { token, ended, .. } = self.grants[grant];
                match ended {
                    None => WithdrawOutcome::Granted { token },
                    Some(how) => WithdrawOutcome::Ended { token, how },
                }
            }
            RequestState::Left(how) => WithdrawOutcome::Left { how },
            RequestState::Tombstone if how == LeftHow::Withdrawn => {
                let attempt = &mut self.requests[known].attempt;
                *attempt = withdrawal.attempt.max(*attempt);
                WithdrawOutcome::Marked
            }
            RequestState::Tombstone => WithdrawOutcome::Unknown,
            RequestState::Held
            | RequestState::TooMany
            | RequestState::TooManyBytes
            | RequestState::TooManyWaiters { .. }
            | RequestState::TooManyOfHolder => WithdrawOutcome::Refused,
            RequestState::Replaced => unreachable!("the id is known by another entry"),
        }
    }
}
