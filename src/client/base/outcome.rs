//! Outcomes of calls: what the cluster decided, with the data that the caller needs next.

use std::fmt;
use std::time::Duration;

use fencepost_core::grant::{EndedHow, LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::sequencer::Sequencer;
use fencepost_core::token::Token;

use super::clock::BootInstant;

/// The outcome of an acquire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcquireOutcome {
    /// The caller holds the resource.
    Granted(AcquiredGrant),
    /// Another holder has the resource. Nothing has changed.
    HeldByOther(HeldBy),
    /// This request was granted earlier, and that grant has ended. After a wait in the queue, this means that
    /// the grant came while the client was disconnected, and was not claimed within 2 s.
    Ended(EndedGrant),
    /// The request left the queue without a grant. It is never granted later.
    LeftQueue(LeftHow),
}

impl AcquireOutcome {
    /// Returns whether the request has lost its position in the queue, or its turn, because the cluster had no contact
    /// with this client for 2 s. Acquire again to rejoin the queue, at its end.
    #[must_use]
    pub fn has_missed_turn(&self) -> bool {
        match self {
            Self::LeftQueue(how) => *how == LeftHow::Detached,
            Self::Ended(grant) => grant.how == EndedHow::Expired,
            Self::Granted(_) | Self::HeldByOther(_) => false,
        }
    }
}

/// The outcome of a withdrawal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WithdrawOutcome {
    /// The request is no longer in the queue. If it had not arrived yet, it will have no effect.
    LeftQueue(LeftHow),
    /// The request was granted before the withdrawal arrived. The grant still lives: release it.
    Granted(AcquiredGrant),
    /// The request was granted, and that grant has ended.
    Ended(EndedGrant),
    /// The cluster has received a later attempt of the same request, which stays in the queue.
    Stale,
    /// The request had been refused, so there is nothing to withdraw.
    Refused,
}

/// A grant, as its holder sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcquiredGrant {
    /// The resource.
    pub resource: ResourceName,
    /// The holder.
    pub holder: Holder,
    /// The fencing token. Send it with every request to the resource.
    pub token: Token,
    /// Issuer, resource and token together, as a guard expects them.
    pub sequencer: Sequencer,
    /// The duration of the lease until its first renewal.
    pub lease: Duration,
    /// The grant came from the queue. Its lease lasts at most 2 s until the first renewal, which extends it to
    /// the TTL: renew it immediately, unless [`safe_until`](Self::safe_until) is known.
    pub after_wait: bool,
    /// The cluster had already answered an earlier attempt of this request, and repeats that answer.
    pub replayed: bool,
    /// When it was granted, in milliseconds since 1970 on the leader's wall clock. For display only.
    pub granted_at_unix_ms: u64,
    pub(crate) safe_until: Option<BootInstant>,
}

impl AcquiredGrant {
    /// Until when the holder may rely on the lease, on a clock that includes suspension: the time of the first
    /// attempt plus the lease. The cluster ends the lease later than that, unless a renewal sets a shorter
    /// [`Renewal::ttl`].
    ///
    /// `None` if this process does not know when the lease began, because the grant came from the queue or the
    /// answer was repeated. The token already protects the resource, but renew the lease before you rely on its
    /// duration. A grant from the queue has a deadline only if its TTL is at most 2 s, and it arrived within a third of it.
    #[must_use]
    pub fn safe_until(&self) -> Option<BootInstant> {
        self.safe_until
    }

    /// The argument for [`Client::renew`](crate::Client::renew) that keeps the grant's TTL.
    #[must_use]
    pub fn renewal(&self) -> Renewal {
        Renewal {
            resource: self.resource.clone(),
            holder: self.holder.clone(),
            token: self.token.value(),
            ttl: None,
        }
    }
}

/// The holder of a resource that another one tried to acquire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldBy {
    /// The current holder; `None` if the refusal is [repeated](Self::replayed) and the resource is now free.
    pub holder: Option<Holder>,
    /// The token of its grant.
    pub token: Option<Token>,
    /// The cluster had already refused an earlier attempt of this request. A refused request id is never
    /// granted later. The other fields show the current state.
    pub replayed: bool,
    /// The approximate time until the lease expires, unless it is renewed.
    pub remaining: Duration,
    /// The length of the queue.
    pub queue: u32,
}

impl fmt::Display for HeldBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.holder {
            Some(holder) => write!(f, "held by {holder} for about {:?} more", self.remaining),
            None => f.write_str("held when this request was first sent, and free now"),
        }
    }
}

/// A grant that has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndedGrant {
    /// Its token.
    pub token: Token,
    /// How it ended.
    pub how: EndedHow,
}

/// A grant to be renewed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renewal {
    /// The resource.
    pub resource: ResourceName,
    /// The holder.
    pub holder: Holder,
    /// The token of the grant.
    pub token: fencepost_core::token::TokenValue,
    /// The new TTL; `None` keeps that of the grant.
    ///
    /// Rely only on the shortest TTL that any renewal of the grant has set or may still set: a delayed copy of a
    /// renewal can arrive after a later one. The `safe_until` of later outcomes and of a [`HeldLock`](crate::HeldLock)
    /// follows this rule for the renewals of one client and its clones, failed ones included. It cannot know those of other clients.
    pub ttl: Option<Ttl>,
}

/// The outcome of renewing one grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RenewOutcome {
    /// The lease was renewed.
    Renewed {
        /// The duration of the lease, counted from the renewal.
        lease: Duration,
        /// Until when the holder may rely on the lease: the time at which this renewal was sent, plus the
        /// lease, or plus the shortest [`Renewal::ttl`] that this client has sent for the grant if that is less.
        safe_until: BootInstant,
    },
    /// The grant had ended and cannot be renewed. Stop the work, and acquire the resource again.
    Ended(EndedGrant),
    /// The cluster does not know such a grant of this holder.
    Unknown,
}

/// The outcome of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// The grant was released, by this attempt or an earlier one.
    Released,
    /// The grant had already ended in another way.
    Ended(EndedGrant),
    /// The cluster does not know such a grant of this holder.
    Unknown,
}

/// The outcome of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevokeOutcome {
    /// The grant was revoked, by this attempt or an earlier one.
    Revoked,
    /// The grant had already ended in another way.
    Ended(EndedGrant),
    /// The cluster does not know such a grant.
    Unknown,
}

/// The holder and the queue of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inspection {
    /// The current grant; `None` if the resource is free.
    pub grant: Option<LiveGrant>,
    /// The length of the queue.
    pub queue: u32,
    /// The position of the given holder in the queue, from 1; `None` if it does not wait.
    pub position: Option<u32>,
}

/// A grant that has not ended, as every client can see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LiveGrant {
    /// The resource.
    pub resource: ResourceName,
    /// The holder.
    pub holder: Holder,
    /// The token of the grant.
    pub token: Token,
    /// The duration of the lease after a renewal.
    pub ttl: Ttl,
    /// The approximate time until the lease expires, unless it is renewed. Zero means that it has expired, and
    /// that the cluster has yet to commit the end of the grant.
    pub remaining: Duration,
    /// How often the lease was renewed.
    pub renewals: u64,
    /// When it was granted, in milliseconds since 1970 on the leader's wall clock. For display only.
    pub granted_at_unix_ms: u64,
    /// When the lease expires unless it is renewed, in the same unit. For display only.
    pub expires_at_unix_ms: u64,
    /// Set while a revocation is pending: the grant ends when its holder releases it, or with its lease.
    pub revocation: Option<Revocation>,
    /// Whether the work has ended, so that only a minimum hold remains.
    pub is_finished: bool,
}

/// Who has revoked a grant, and why.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revocation {
    /// The operator's reason, if given.
    pub reason: Option<String>,
    /// The operator's name in the access file, if the cluster has one.
    pub operator: Option<String>,
}
