//! Outcomes: the results of commands. A refusal is an outcome, not an error.

use fencepost_core::grant::{EndedHow, LeftHow, Ttl};
use fencepost_core::resource::Holder;
use fencepost_core::token::{Token, TokenValue};

use crate::{Level, RequestKey};

/// The result of a command, in the variant of the same name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// See [`Acquire`](super::Acquire).
    Acquire(AcquireOutcome),
    /// See [`Renew`](super::Renew): one for each renewal, in the same order.
    Renew(Vec<RenewOutcome>),
    /// See [`Release`](super::Release).
    Release(ReleaseOutcome),
    /// See [`Expire`](super::Expire). Leases that were renewed or had already ended do not count.
    Expire {
        /// How many of the leases this entry ended.
        ended: u32,
    },
    /// See [`Revoke`](super::Revoke). It is also the outcome of `BeginRevocation`.
    Revoke(RevokeOutcome),
    /// See [`Finish`](super::Finish).
    Finish(RenewOutcome),
    /// See [`RaiseLevel`](super::RaiseLevel).
    RaiseLevel {
        /// The level of the state.
        level: Level,
    },
    /// The command needs a higher level than the state has. Nothing changed. A correct leader proposes no such command.
    LevelTooLow,
    /// See [`RaiseFloor`](super::RaiseFloor).
    RaiseFloor(RaiseFloorOutcome),
    /// See [`Withdraw`](super::Withdraw): one for each request, in the same order.
    Withdraw(Vec<WithdrawOutcome>),
    /// See [`Promote`](super::Promote).
    Promote(PromoteOutcome),
    /// See [`Admit`](super::Admit).
    Admit(AdmitOutcome),
}

impl Outcome {
    /// Returns the name used in logs, metrics and the audit log.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Acquire(outcome) => outcome.name(),
            Self::Renew(_) => "renew",
            Self::Release(ReleaseOutcome::Released) => "released",
            Self::Release(ReleaseOutcome::Ended { .. }) => "ended",
            Self::Release(ReleaseOutcome::Unknown) => "unknown",
            Self::Expire { .. } => "expire",
            Self::Revoke(RevokeOutcome::Revoked) => "revoked",
            Self::Revoke(RevokeOutcome::Pending) => "pending",
            Self::Revoke(RevokeOutcome::Ended { .. }) => "ended",
            Self::Revoke(RevokeOutcome::OtherResource) => "other_resource",
            Self::Revoke(RevokeOutcome::Unknown) => "unknown",
            Self::Finish(outcome) => outcome.name(),
            Self::RaiseLevel { .. } => "raised",
            Self::LevelTooLow => "level_too_low",
            Self::RaiseFloor(RaiseFloorOutcome::Raised { .. }) => "raised",
            Self::RaiseFloor(RaiseFloorOutcome::BeyondClock { .. }) => "beyond_clock",
            Self::Withdraw(_) => "withdraw",
            Self::Promote(PromoteOutcome::Granted { .. }) => "granted",
            Self::Promote(PromoteOutcome::Nothing) => "nothing",
            Self::Admit(outcome) => outcome.name(),
        }
    }
}

/// The result of an acquire. `replayed` means that the request id was known, and that this repeats its
/// earlier outcome.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AcquireOutcome {
    /// The holder has the resource.
    Granted {
        /// The token of the grant.
        token: Token,
        /// The length of the current lease: the TTL, or at most 2 s for an unclaimed grant from the queue.
        lease: Ttl,
        /// Whether the request id was granted earlier. The lease has been running since then, so the client
        /// must not rely on it before its next renewal.
        replayed: bool,
        /// Whether the grant came from the queue, in a later entry than the request. A renewal claims it.
        after_wait: bool,
    },
    /// Another holder has the resource, and the request waits. Its grant, or its departure from the queue,
    /// follows as an [`Event`](super::Event).
    Queued {
        /// The position in the queue; 1 is next.
        position: u32,
        /// The length of the queue, this request included.
        queue: u32,
        /// Whether the request was already waiting.
        replayed: bool,
    },
    /// The request left the queue without a grant, or was withdrawn before it arrived. It is never granted
    /// later.
    Left {
        /// How it left.
        how: LeftHow,
    },
    /// Another holder has the resource. The refusal is final for this request id; a client that retries uses
    /// a new one.
    Held {
        /// The current holder. `None` if the refusal is replayed and the resource is free by now.
        by: Option<CurrentHolder>,
        /// The length of the queue.
        queue: u32,
        /// Whether the request was refused earlier.
        replayed: bool,
    },
    /// The request was granted earlier, and that grant has ended.
    Ended {
        /// The token of that grant.
        token: Token,
        /// How it ended.
        how: EndedHow,
    },
    /// **The outcome is unknown**: the request id may have been applied and forgotten. Nothing changed. The
    /// client retries with a new id, which supersedes an existing grant.
    TooOld,
    /// The request id was used with another TTL or another wait. Nothing changed.
    ParametersDiffer,
    /// The cluster has reached its limit of live grants, including those that a queue is about to get. Final,
    /// like `Held`.
    TooManyGrants {
        /// The limit.
        limit: u64,
        /// Whether the request was refused earlier.
        replayed: bool,
    },
    /// The cluster has reached its memory limit for grants and waiters. Final, like `Held`.
    TooManyBytes {
        /// The limit, in bytes.
        limit: u64,
        /// Whether the request was refused earlier.
        replayed: bool,
    },
    /// A limit of waiters is reached. Final, like `Held`.
    TooManyWaiters {
        /// The limit.
        limit: u32,
        /// Which waiters the limit counts.
        scope: LimitScope,
        /// Whether the request was refused earlier.
        replayed: bool,
    },
    /// The holder has reached its limit of grants and waiting requests. Final, like `Held`.
    TooManyGrantsOfHolder {
        /// The limit.
        limit: u32,
        /// Whether the request was refused earlier.
        replayed: bool,
    },
}

impl AcquireOutcome {
    /// Returns the name used in logs, metrics and the audit log.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Granted { .. } => "granted",
            Self::Queued { .. } => "queued",
            Self::Left { .. } => "left",
            Self::Held { .. } => "held",
            Self::Ended { .. } => "ended",
            Self::TooOld => "too_old",
            Self::ParametersDiffer => "parameters_differ",
            Self::TooManyGrants { .. } => "too_many_grants",
            Self::TooManyBytes { .. } => "too_many_bytes",
            Self::TooManyWaiters { .. } => "too_many_waiters",
            Self::TooManyGrantsOfHolder { .. } => "too_many_grants_of_holder",
        }
    }
}

/// Which waiters a limit counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LimitScope {
    /// All waiters.
    Cluster,
    /// The waiters for one resource.
    Resource,
    /// The waiters of one holder.
    Holder,
}

/// The live grant that prevents an acquire. The state does not know the rest of its lease; the answering node
/// reads that from its own [`LeaseClock`](super::LeaseClock).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentHolder {
    /// The current holder.
    pub holder: Holder,
    /// The token of its grant.
    pub token: Token,
}

/// The result of one renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RenewOutcome {
    /// The lease was renewed.
    Renewed {
        /// The current TTL.
        lease: Ttl,
        /// The number of renewals, including this one.
        renewals: u64,
    },
    /// The grant has ended, or its revocation is pending: the holder must stop.
    Ended {
        /// How it ended.
        how: EndedHow,
    },
    /// The token was never issued, or its grant ended so long ago that it is forgotten.
    Unknown,
}

impl RenewOutcome {
    /// Returns the name used in logs, metrics and the audit log.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Renewed { .. } => "renewed",
            Self::Ended { .. } => "ended",
            Self::Unknown => "unknown",
        }
    }
}

/// The result of a release.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReleaseOutcome {
    /// The grant was released, by this entry or an earlier copy. A retry must not look like a lost lease.
    Released,
    /// The grant had already ended in another way, or this release has completed its revocation.
    Ended {
        /// How it ended; never `Released`.
        how: EndedHow,
    },
    /// The token was never issued, or its grant ended so long ago that it is forgotten.
    Unknown,
}

/// The result of a revocation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RevokeOutcome {
    /// The grant has ended as revoked, by this entry or an earlier one.
    Revoked,
    /// The revocation is pending, because of this entry or an earlier one.
    Pending,
    /// The grant had already ended in another way.
    Ended {
        /// How it ended; never `Revoked`.
        how: EndedHow,
    },
    /// The token belongs to a live grant of another resource. Nothing changed.
    OtherResource,
    /// The token was never issued, or its grant ended so long ago that it is forgotten.
    Unknown,
}

/// The result of raising the floor.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaiseFloorOutcome {
    /// Every later token is greater than the requested number.
    Raised {
        /// The current floor.
        floor: u64,
    },
    /// The number exceeds the leader's microsecond clock or the highest floor. Nothing changed.
    BeyondClock {
        /// The highest number that this entry would have accepted.
        limit: u64,
    },
}

/// The result of one withdrawal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WithdrawOutcome {
    /// The request has left the queue without a grant, by this entry or an earlier one.
    Left {
        /// How it left, which may differ from the reason in this entry.
        how: LeftHow,
    },
    /// The request has a live grant, which a withdrawal never ends: release it.
    Granted {
        /// The token of the grant.
        token: Token,
    },
    /// The request was granted, and its grant has ended.
    Ended {
        /// The token of that grant.
        token: Token,
        /// How it ended.
        how: EndedHow,
    },
    /// The request was refused and never queued.
    Refused,
    /// The request id is unknown: not applied yet, or forgotten. A tombstone now prevents copies up to this
    /// attempt from acting.
    Marked,
    /// A later attempt keeps the request in the queue. Nothing changed.
    Stale,
    /// The request id is unknown, and only the caller's own withdrawal leaves a tombstone. Nothing changed.
    Unknown,
}

impl WithdrawOutcome {
    /// Returns the name used in logs, metrics and the audit log.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Left { .. } => "left",
            Self::Granted { .. } => "granted",
            Self::Ended { .. } => "ended",
            Self::Refused => "refused",
            Self::Marked => "marked",
            Self::Stale => "stale",
            Self::Unknown => "unknown",
        }
    }
}

/// The result of a promotion.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PromoteOutcome {
    /// The head of the queue has the resource.
    Granted {
        /// The token of the grant.
        token: Token,
        /// The granted request.
        request: RequestKey,
    },
    /// The resource is held, or its queue is empty. Nothing changed.
    Nothing,
}

/// The result of checking a token against the guard register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdmitOutcome {
    /// The token is admitted, and the mark is at it.
    Admitted,
    /// A higher token was admitted before, or this one if each is admitted only once. Nothing changed.
    Stale {
        /// The lowest token that would have been admitted.
        required: TokenValue,
    },
    /// The token is higher than any that this issuer has issued: it lost grants, or the token was made
    /// up. Nothing changed, because such a mark would lock out the holders of real tokens.
    Ahead {
        /// The last issued token; 0 if none.
        last_token: u64,
    },
    /// The resource has no mark, and the register has reached its limit of marks. Nothing changed.
    TooManyMarks {
        /// The limit.
        limit: u64,
    },
    /// The resource has no mark, and the register has reached its memory limit. Nothing changed.
    TooManyBytes {
        /// The limit, in bytes.
        limit: u64,
    },
}

impl AdmitOutcome {
    /// Returns the name used in logs, metrics and the audit log.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Admitted => "admitted",
            Self::Stale { .. } => "stale",
            Self::Ahead { .. } => "ahead",
            Self::TooManyMarks { .. } => "too_many_marks",
            Self::TooManyBytes { .. } => "too_many_bytes",
        }
    }
}
