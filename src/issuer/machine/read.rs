//! Read access to the state.

use fencepost_core::grant::{ClusterId, EndedHow, Grant, GrantStage, LeftHow, Revocation, Ttl};
use fencepost_core::limits::LIST_PAGE_MAX;
use fencepost_core::resource::{Holder, IssuerName, ResourceName};
use fencepost_core::token::{Token, TokenValue};

use crate::requests::FinalOutcome;
use crate::{CallerCounts, GrantsCopy, Level, LogId, RequestKey, Waiter};

use super::{Bounds, Machine};

/// A digest of the whole state, equal on all nodes at the same log position.
pub type StateDigest = [u8; 32];

/// One page of a listing.
#[derive(Debug, Clone)]
pub struct Page<'a> {
    /// The grants, sorted by resource name.
    pub grants: Vec<&'a Grant>,
    /// Whether there are more grants after this page.
    pub more: bool,
}

/// The current status of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestStatus {
    /// It waits in the queue.
    Waiting {
        /// The position in the queue; 1 is next.
        position: u32,
        /// The length of the queue, this request included.
        queue: u32,
        /// The highest attempt so far.
        attempt: u32,
    },
    /// It has a live grant.
    Granted {
        /// The token of the grant.
        token: Token,
        /// The length of the current lease.
        lease: Ttl,
        /// Whether the grant came from the queue.
        after_wait: bool,
    },
    /// It was granted, and its grant has ended.
    Ended {
        /// The token of that grant.
        token: Token,
        /// How it ended.
        how: EndedHow,
    },
    /// It left the queue without a grant.
    Left {
        /// How it left.
        how: LeftHow,
    },
    /// It was refused and never queued.
    Refused,
    /// The cluster has never applied it, or has forgotten it. A request that only has a tombstone is also
    /// unknown, because a later attempt would still be applied.
    Unknown,
}

impl Machine {
    /// Returns the name of the issuer.
    #[must_use]
    pub fn issuer(&self) -> &IssuerName {
        &self.issuer
    }

    /// Returns the cluster id.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the limits of the state.
    #[must_use]
    pub fn bounds(&self) -> Bounds {
        self.bounds
    }

    /// Returns the level, which says what commands the log may have.
    #[must_use]
    pub fn level(&self) -> Level {
        self.level
    }

    /// Returns the last applied entry.
    #[must_use]
    pub fn applied(&self) -> LogId {
        self.applied
    }

    /// Returns the hash over all entries so far with their outcomes and events. It is equal on all nodes at
    /// the same log position, unless a node diverged.
    #[must_use]
    pub fn chain(&self) -> [u8; 32] {
        self.chain
    }

    /// Returns the number added to `term * 2^16 + index` to make a token.
    #[must_use]
    pub fn floor(&self) -> u64 {
        self.floor
    }

    /// Returns the last issued token, if any.
    #[must_use]
    pub fn last_token(&self) -> Option<TokenValue> {
        TokenValue::new(self.last_token).ok()
    }

    /// Returns the mark of a resource in the guard register; `None` if it has no mark.
    #[must_use]
    pub fn high_water(&self, resource: &ResourceName) -> Option<TokenValue> {
        self.marks.get(resource)
    }

    /// Returns the number of resources in the guard register.
    #[must_use]
    pub fn marks_len(&self) -> usize {
        self.marks.len()
    }

    /// Returns the memory charged for marks, limited by [`Bounds::marks_bytes_max`].
    #[must_use]
    pub fn marks_bytes(&self) -> u64 {
        self.marks.bytes()
    }

    /// Returns the resources in the guard register with their marks, sorted by name.
    pub fn marks(&self) -> impl Iterator<Item = (&ResourceName, TokenValue)> {
        self.marks.iter()
    }

    /// Returns whether all future tokens are greater than this one: either it was issued, or the floor was raised
    /// above it. If not, a guard that admitted this token may refuse the next holder. Once the result is true, it
    /// stays true.
    #[must_use]
    pub fn accounts_for(&self, token: TokenValue) -> bool {
        let accounted = self
            .last_token
            .max(self.raised_above)
            .max(self.marks.floor());
        token.get() <= accounted
    }

    /// Returns the number of live grants.
    #[must_use]
    pub fn grants_len(&self) -> usize {
        self.grants.len()
    }

    /// Counts the live grants of resources whose names start with `prefix`, up to `max`.
    #[must_use]
    pub fn count_grants(&self, prefix: &str, max: usize) -> usize {
        self.grants.tokens(prefix, None).take(max).count()
    }

    /// Counts the grants and waiters of the holders whose names begin with `caller` and `/`. The name of a caller has
    /// no `/` itself. The cost does not depend on the number of its grants.
    #[must_use]
    pub fn caller_counts(&self, caller: &str) -> CallerCounts {
        self.holders.of_caller(caller)
    }

    /// Returns the memory charged for live grants and waiters, limited by [`Bounds::grants_bytes_max`].
    #[must_use]
    pub fn grants_bytes(&self) -> u64 {
        self.grants.bytes() + self.revocations.bytes() + self.queues.bytes()
    }

    /// Returns the number of known request ids, tombstones included.
    #[must_use]
    pub fn request_ids_len(&self) -> usize {
        self.requests.len() + self.queues.len()
    }

    /// Returns the number of waiters in all queues.
    #[must_use]
    pub fn waiters_len(&self) -> usize {
        self.queues.len()
    }

    /// Returns the length of a resource's queue.
    #[must_use]
    pub fn queue_len(&self, resource: &ResourceName) -> u32 {
        self.queues.len_of(resource)
    }

    /// Returns the queue of a resource, in order.
    pub fn waiters(&self, resource: &ResourceName) -> impl Iterator<Item = &Waiter> {
        self.queues
            .waiters_of(resource)
            .map(|queued| &queued.waiter)
    }

    /// Returns the queue of a resource in order, each waiter with the index of the entry that started its wait.
    ///
    /// The indexes increase along the queue, except where a newer request has replaced that of the same holder.
    pub fn waits_for(&self, resource: &ResourceName) -> impl Iterator<Item = (&Waiter, u64)> {
        let waiters = self.queues.waiters_of(resource);
        waiters.map(|queued| (&queued.waiter, queued.first_index))
    }

    /// Returns the resources that have a queue and whose names start with `prefix`, sorted by name, with the
    /// lengths of their queues.
    pub fn queue_lens<'a, 'b>(
        &'a self,
        prefix: &'b str,
    ) -> impl Iterator<Item = (&'a ResourceName, u32)> + use<'a, 'b> {
        self.queues.lengths(prefix)
    }

    /// Returns all waiters, sorted by resource name and then by position in the queue.
    pub fn all_waiters(&self) -> impl Iterator<Item = &Waiter> {
        self.queues.iter().map(|queued| &queued.waiter)
    }

    /// Returns the position of a holder in the queue of a resource; 1 is next. Returns `None` if the holder
    /// is not in the queue.
    #[must_use]
    pub fn position(&self, resource: &ResourceName, holder: &Holder) -> Option<u32> {
        self.queues
            .position(self.queues.of_holder(resource, holder)?)
    }

    /// Returns the request of each waiter with its highest attempt. The leader removes a waiter for which no
    /// node reports an open call.
    pub fn waiting_requests(&self) -> impl Iterator<Item = (RequestKey, u32)> {
        self.all_waiters()
            .map(|waiter| (waiter.request, waiter.attempt))
    }

    /// Returns the resource that a request waits for.
    #[must_use]
    pub fn awaited_resource(&self, request: &RequestKey) -> Option<&ResourceName> {
        Some(&self.queues.get(request)?.waiter.resource)
    }

    /// Returns the index of the entry with which a waiting request entered its queue.
    #[must_use]
    pub fn queued_at_index(&self, request: &RequestKey) -> Option<u64> {
        Some(self.queues.get(request)?.first_index)
    }

    /// Like [`Self::queued_at_index`], for a grant from the queue that still has to be claimed.
    #[must_use]
    pub fn unclaimed_queued_at_index(&self, token: TokenValue) -> Option<u64> {
        let live = self.grants.get(token)?;
        (live.grant.after_wait && live.grant.renewals == 0).then_some(live.request.first_index)
    }

    /// Returns at most `max` resources that have a queue and no live grant, sorted by name. The leader
    /// proposes to grant them to the first waiter.
    #[must_use]
    pub fn promotable(&self, max: usize) -> Vec<ResourceName> {
        self.queues.free().take(max).cloned().collect()
    }

    /// Returns the current status of a request, for a caller that waits and may have missed an event.
    #[must_use]
    pub fn request_status(&self, request: &RequestKey) -> RequestStatus {
        if let Some(queued) = self.queues.get(request) {
            return RequestStatus::Waiting {
                position: self.queues.position(request).unwrap_or_default(),
                queue: self.queues.len_of(&queued.waiter.resource),
                attempt: queued.waiter.attempt,
            };
        }
        let live = self.requests.token_of(request);
        if let Some(grant) = live.and_then(|token| self.grant(token)) {
            return RequestStatus::Granted {
                token: grant.token,
                lease: grant.lease(),
                after_wait: grant.after_wait,
            };
        }
        match self.requests.final_outcome(request) {
            None => RequestStatus::Unknown,
            Some(FinalOutcome::Ended { token, how }) => RequestStatus::Ended { token, how },
            Some(FinalOutcome::Left(how)) => RequestStatus::Left { how },
            Some(
                FinalOutcome::Held
                | FinalOutcome::TooManyGrants
                | FinalOutcome::TooManyBytes
                | FinalOutcome::TooManyWaiters { .. }
                | FinalOutcome::TooManyGrantsOfHolder,
            ) => RequestStatus::Refused,
        }
    }

    /// Returns the live grant of a resource.
    #[must_use]
    pub fn inspect(&self, resource: &ResourceName) -> Option<&Grant> {
        self.grants
            .get_by_resource(resource)
            .map(|live| &live.grant)
    }

    /// Returns the live grant with this token.
    #[must_use]
    pub fn grant(&self, token: TokenValue) -> Option<&Grant> {
        self.grants.get(token).map(|live| &live.grant)
    }

    /// Returns how the grant with this token ended; `None` if it is live, was never issued, or is forgotten.
    #[must_use]
    pub fn how_ended(&self, token: TokenValue) -> Option<EndedHow> {
        self.requests.how_ended(token)
    }

    /// Like [`Self::how_ended`], as the holder must see it: a grant whose revocation is pending counts as revoked.
    #[must_use]
    pub fn how_lost(&self, token: TokenValue) -> Option<EndedHow> {
        match self.grant(token) {
            Some(grant) => {
                (grant.stage == GrantStage::RevocationPending).then_some(EndedHow::Revoked)
            }
            None => self.how_ended(token),
        }
    }

    /// Returns the reason and the operator of a grant's pending revocation, if either is known.
    #[must_use]
    pub fn revocation(&self, token: TokenValue) -> Option<&Revocation> {
        self.revocations.get(token)
    }

    /// Returns all live grants, oldest first.
    pub fn grants(&self) -> impl Iterator<Item = &Grant> {
        self.grants.iter().map(|live| &live.grant)
    }

    /// Returns a copy of the live grants. It shares their memory, so it is quick to make even for a million.
    #[must_use]
    pub fn copy_grants(&self) -> GrantsCopy {
        GrantsCopy(self.grants.records())
    }

    /// Returns all live grants, each with the index of the entry that started its current lease.
    pub(crate) fn leases(&self) -> impl Iterator<Item = (&Grant, u64)> {
        self.grants.iter().map(|live| (&live.grant, live.leased_at))
    }

    /// Returns all waiters, each with the index of the entry that started the wait.
    pub(crate) fn waits(&self) -> impl Iterator<Item = (&Waiter, u64)> {
        let waiters = self.queues.iter();
        waiters.map(|queued| (&queued.waiter, queued.first_index))
    }

    /// Returns the live grants of resources whose names start with `prefix` and are greater than `after`,
    /// sorted by name. A page has at most `limit` grants, and never more than
    /// [`LIST_PAGE_MAX`](fencepost_core::limits::LIST_PAGE_MAX).
    #[must_use]
    pub fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Page<'_> {
        let limit = limit.clamp(1, LIST_PAGE_MAX);
        let mut grants: Vec<_> = self.grants.list(prefix, after).take(limit + 1).collect();
        let more = grants.len() > limit;
        grants.truncate(limit);
        Page { grants, more }
    }
}
