//! Commands: the log entries that the state machine applies.

use fencepost_core::grant::{AskedAt, LeftHow, RequestId, Revocation, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::TokenValue;

use crate::Level;

/// A log entry.
///
/// The leader creates it, checks its encoded length against
/// [`COMMAND_BYTES_MAX`](fencepost_core::limits::COMMAND_BYTES_MAX) and proposes it. `stamped_at_ms` is the
/// leader's wall clock in milliseconds since 1970, for display only. [`RaiseFloor`] alone compares its
/// timestamp, in order to refuse.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Acquires a resource. Outcome: [`AcquireOutcome`](super::AcquireOutcome).
    Acquire(Acquire),
    /// Renews leases. Outcome: one [`RenewOutcome`](super::RenewOutcome) for each.
    Renew(Renew),
    /// Releases a grant. Outcome: [`ReleaseOutcome`](super::ReleaseOutcome).
    Release(Release),
    /// Ends grants whose leases have expired on the leader's lease clock.
    Expire(Expire),
    /// Ends a grant at once, on behalf of an operator. Outcome: [`RevokeOutcome`](super::RevokeOutcome).
    Revoke(Revoke),
    /// Revokes a grant, but lets its holder stop first. Outcome: [`RevokeOutcome`](super::RevokeOutcome).
    BeginRevocation(Revoke),
    /// Renews a lease whose work has ended. Outcome: [`RenewOutcome`](super::RenewOutcome).
    Finish(Finish),
    /// Enables the commands of a level. Outcome: the level of the state.
    RaiseLevel(RaiseLevel),
    /// Raises all later tokens. Outcome: [`RaiseFloorOutcome`](super::RaiseFloorOutcome).
    RaiseFloor(RaiseFloor),
    /// Removes requests from queues; never ends a grant. Proposed for a caller that withdraws, or by the
    /// leader for waiters that disconnected or whose wait elapsed. Outcome: one
    /// [`WithdrawOutcome`](super::WithdrawOutcome) for each.
    Withdraw(Withdraw),
    /// Grants a free resource to the head of its queue. Proposed by the leader after an entry that ended
    /// several grants. Outcome: [`PromoteOutcome`](super::PromoteOutcome).
    Promote(Promote),
    /// Checks a token against the guard register and raises the mark. Proposed only if the mark would increase.
    /// Outcome: [`AdmitOutcome`](super::AdmitOutcome).
    Admit(Admit),
}

impl Command {
    /// Returns when the leader proposed the command, in milliseconds since 1970 on its wall clock. `None` for
    /// `RaiseFloor`, whose stamp may be ahead of the clock.
    #[must_use]
    pub const fn proposed_at_ms(&self) -> Option<u64> {
        match self {
            Self::Acquire(acquire) => Some(acquire.stamped_at_ms),
            Self::Renew(renew) => Some(renew.stamped_at_ms),
            Self::Release(release) => Some(release.stamped_at_ms),
            Self::Expire(expire) => Some(expire.stamped_at_ms),
            Self::Revoke(revoke) | Self::BeginRevocation(revoke) => Some(revoke.stamped_at_ms),
            Self::Finish(finish) => Some(finish.stamped_at_ms),
            Self::RaiseLevel(raise) => Some(raise.stamped_at_ms),
            Self::RaiseFloor(_) => None,
            Self::Withdraw(withdraw) => Some(withdraw.stamped_at_ms),
            Self::Promote(promote) => Some(promote.stamped_at_ms),
            Self::Admit(admit) => Some(admit.stamped_at_ms),
        }
    }

    /// Returns the level that the state must have for this command. `RaiseLevel` needs none, but only nodes that support
    /// its level can decode it.
    #[must_use]
    pub const fn level(&self) -> Level {
        match self {
            Self::BeginRevocation(_) | Self::Finish(_) => Level::GRANT_STAGES,
            Self::Revoke(revoke) if revoke.revocation.operator.is_some() => Level::GRANT_STAGES,
            Self::Acquire(_)
            | Self::Renew(_)
            | Self::Release(_)
            | Self::Expire(_)
            | Self::Revoke(_)
            | Self::RaiseLevel(_)
            | Self::RaiseFloor(_)
            | Self::Withdraw(_)
            | Self::Promote(_)
            | Self::Admit(_) => Level::INITIAL,
        }
    }

    /// Returns the name used in logs and metrics.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Acquire(_) => "acquire",
            Self::Renew(_) => "renew",
            Self::Release(_) => "release",
            Self::Expire(_) => "expire",
            Self::Revoke(_) => "revoke",
            Self::BeginRevocation(_) => "begin_revocation",
            Self::Finish(_) => "finish",
            Self::RaiseLevel(_) => "raise_level",
            Self::RaiseFloor(_) => "raise_floor",
            Self::Withdraw(_) => "withdraw",
            Self::Promote(_) => "promote",
            Self::Admit(_) => "admit",
        }
    }
}

/// A request to lock a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Acquire {
    /// The resource to lock.
    pub resource: ResourceName,
    /// The requesting holder.
    pub holder: Holder,
    /// How long the lease lasts without a renewal. The same in all copies of the request.
    pub ttl: Ttl,
    /// The key of the request id.
    pub request: RequestKey,
    /// The number of this copy of the request. The state keeps the highest.
    pub attempt: u32,
    /// A log position that the client knew before the first copy. Without it, duplicates are detected only
    /// while the request id is remembered.
    pub asked_at: Option<AskedAt>,
    /// How long to wait for the resource, in milliseconds; zero means not to wait. The API checks it against
    /// [`WAIT_MS_MAX`](fencepost_core::limits::WAIT_MS_MAX). The same in all copies of the request.
    pub wait_ms: u32,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// Renewals collected into one entry. Ended grants do not fail the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Renew {
    /// The renewals, in the order of the outcomes.
    pub renewals: Vec<Renewal>,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// One renewal in a [`Renew`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewal {
    /// The token of the grant.
    pub token: TokenValue,
    /// The new TTL; `None` keeps the current one.
    pub ttl: Option<Ttl>,
}

/// The last renewal of a grant, with which its holder says that its work has ended. It ends a grant whose revocation is
/// pending, so unlike a [`Renew`] it can issue a token, and has an entry to itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Finish {
    /// The grant, and the rest of its minimum hold.
    pub renewal: Renewal,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// The release of a grant by its holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Release {
    /// The token of the grant. Naming the resource instead would let a late release end a newer grant.
    pub token: TokenValue,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// Leases whose deadlines have passed on the leader's lease clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Expire {
    /// The leases. Each is checked separately.
    pub leases: Vec<DueLease>,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// A lease that is due. It ends only if it was not renewed after its deadline was computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DueLease {
    /// The token of the grant.
    pub token: TokenValue,
    /// The number of renewals for which the deadline was computed, as stored on the lease clock. The state's
    /// current number would always match.
    pub renewals: u64,
}

/// The revocation of a grant by an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Revoke {
    /// The resource that the operator expects; a mismatch is refused.
    pub resource: ResourceName,
    /// The token of the grant, so that a retry never ends a newer one.
    pub token: TokenValue,
    /// Who revokes it, and why.
    pub revocation: Revocation,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// Enables the commands of a level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaiseLevel {
    /// The new level. A state that has it already, or a higher one, does not change.
    pub level: Level,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// Raises all later tokens above a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaiseFloor {
    /// Every later token is greater than this. An absolute number, so a retry changes nothing.
    pub above: u64,
    /// The leader's wall clock in *microseconds* since 1970. Higher values of `above` are refused: every new
    /// leader raises the floor to its clock, also in a cluster that replaces this one. If an operator chose a
    /// number ahead of the clock, which the leader has checked, this is that number.
    pub stamped_at_us: u64,
}

/// Requests that leave their queues. Each is checked separately, and grants are never affected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Withdraw {
    /// The requests, 1 to
    /// [`WITHDRAWALS_PER_COMMAND_MAX`](fencepost_core::limits::WITHDRAWALS_PER_COMMAND_MAX), in the order of
    /// the outcomes.
    pub withdrawals: Vec<Withdrawal>,
    /// The reason. `Withdrawn` and `Detached` act only if no later attempt has been applied; `Withdrawn` also
    /// leaves a tombstone for an unknown request id. `WaitedOut` ignores attempts. `Superseded` never acts:
    /// only a newer request of the holder supersedes.
    pub how: LeftHow,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// One request in a [`Withdraw`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Withdrawal {
    /// The key of the request id.
    pub request: RequestKey,
    /// The highest attempt that this withdrawal covers. A later one keeps the request in the queue.
    pub attempt: u32,
}

/// Grants a free resource to the head of its queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promote {
    /// The free resource.
    pub resource: ResourceName,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// A token presented to the guard register.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Admit {
    /// The resource that the token was issued for. The API has checked that this cluster is the issuer.
    pub resource: ResourceName,
    /// The presented token.
    pub token: TokenValue,
    /// Whether each token is admitted only once, so that a token at the mark is refused.
    pub once: bool,
    /// The leader's wall clock, for display only.
    pub stamped_at_ms: u64,
}

/// A request id together with its resource and holder, as 128 bits of a BLAKE3 hash.
///
/// The leader computes it before it proposes a command; the state does not contain the id itself.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestKey([u8; 16]);

impl RequestKey {
    /// Computes the key.
    #[must_use]
    pub fn new(id: &RequestId, resource: &ResourceName, holder: &Holder) -> Self {
        let mut hasher = blake3::Hasher::new();
        // Names cannot contain NUL, so the encoding is unambiguous.
        hasher.update(resource.as_str().as_bytes()).update(&[0]);
        hasher.update(holder.as_str().as_bytes()).update(&[0]);
        hasher.update(id.as_bytes());
        let mut key = [0; 16];
        key.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
        Self(key)
    }

    /// Creates a key from its stored form.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the stored form.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl std::fmt::Display for RequestKey {
    /// 32 lower-case hexadecimal digits.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl std::fmt::Debug for RequestKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}
