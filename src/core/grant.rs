//! Grants and leases: TTLs, request ids, and how a grant or a wait ended.

use std::fmt;
use std::time::Duration;

pub use crate::id::{ClusterId, ClusterIdError};
use crate::limits::{
    REQUEST_ID_BYTES_MAX, TTL_MS_DEFAULT, TTL_MS_MAX, TTL_MS_MIN, UNCLAIMED_LEASE_MS,
};
use crate::resource::{CallerName, Holder, ResourceName, RevokeReason};
use crate::token::Token;

/// How long a lease lasts without a renewal: 100 ms to 24 h, in whole milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ttl(u32);

impl Ttl {
    /// Validates a number of milliseconds. Out-of-range values are rejected, not clamped.
    pub const fn from_ms(ms: u64) -> Result<Self, TtlError> {
        if ms < TTL_MS_MIN || ms > TTL_MS_MAX {
            return Err(TtlError { ms });
        }
        #[expect(
            clippy::cast_possible_truncation,
            reason = "TTL_MS_MAX fits, asserted in limits"
        )]
        Ok(Self(ms as u32))
    }

    /// Returns the TTL in milliseconds.
    #[must_use]
    pub const fn as_ms(self) -> u64 {
        self.0 as u64
    }

    /// Returns the TTL as a [`Duration`].
    #[must_use]
    pub const fn as_duration(self) -> Duration {
        Duration::from_millis(self.as_ms())
    }
}

impl Ttl {
    /// Returns the first lease of a grant that came from the queue: 2 s, or the TTL if that is shorter. The
    /// first renewal claims the grant and extends the lease to the full TTL.
    #[must_use]
    pub const fn unclaimed_lease(self) -> Self {
        if self.as_ms() <= UNCLAIMED_LEASE_MS {
            return self;
        }
        #[expect(
            clippy::cast_possible_truncation,
            reason = "less than a TTL, asserted in limits"
        )]
        Self(UNCLAIMED_LEASE_MS as u32)
    }
}

impl Default for Ttl {
    /// 30 seconds.
    fn default() -> Self {
        Self::from_ms(TTL_MS_DEFAULT).expect("the default TTL lies within the limits")
    }
}

impl TryFrom<Duration> for Ttl {
    type Error = TtlError;

    /// Rounds down to whole milliseconds.
    fn try_from(duration: Duration) -> Result<Self, Self::Error> {
        Self::from_ms(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
    }
}

impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// A TTL outside its limits. Passing nanoseconds instead of milliseconds also ends here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "ttl of {ms} ms is out of range: it must lie between {TTL_MS_MIN} ms and {TTL_MS_MAX} ms (24 h)"
)]
pub struct TtlError {
    /// The rejected number of milliseconds.
    pub ms: u64,
}

/// The idempotency key of a request: 1 to 64 bytes chosen by the client, preferably random.
///
/// The cluster looks it up together with resource and holder, so equal ids of two holders do not collide.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RequestId(Box<[u8]>);

impl RequestId {
    /// Accepts 1 to 64 bytes.
    pub fn new(bytes: impl Into<Box<[u8]>>) -> Result<Self, RequestIdError> {
        let bytes = bytes.into();
        if bytes.is_empty() || bytes.len() > REQUEST_ID_BYTES_MAX {
            return Err(RequestIdError {
                length: bytes.len(),
            });
        }
        Ok(Self(bytes))
    }

    /// Returns the bytes that the client chose.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl From<[u8; 16]> for RequestId {
    fn from(bytes: [u8; 16]) -> Self {
        Self(bytes.into())
    }
}

impl fmt::Display for RequestId {
    /// Lower-case hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(&self.0))
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A request id that is empty or too long.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "request_id has {length} bytes: it needs 1 to {REQUEST_ID_BYTES_MAX} bytes, 16 random ones for instance"
)]
pub struct RequestIdError {
    /// The rejected length, in bytes.
    pub length: usize,
}

/// A log position that the client knew before it *first* sent a request id.
///
/// It makes at-most-once exact. The cluster can only have forgotten an id that it applied, and it applied
/// this id after this position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct AskedAt {
    /// The cluster that reported the position.
    pub cluster: ClusterId,
    /// An applied log index, taken from the header of any response.
    pub applied: u64,
}

/// A live grant, as shown by `inspect` and `list`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The locked resource.
    pub resource: ResourceName,
    /// The current holder.
    pub holder: Holder,
    /// The fencing token, unique to this grant.
    pub token: Token,
    /// How long the lease lasts after a renewal.
    pub ttl: Ttl,
    /// Whether the grant came from the queue. Its first renewal claims it.
    pub after_wait: bool,
    /// Whether the holder still works, and may go on.
    pub stage: GrantStage,
    /// The number of renewals so far.
    pub renewals: u64,
    /// When it was granted, in milliseconds since 1970 on the leader's wall clock. For display only.
    pub granted_at_ms: u64,
    /// When the lease ends without another renewal, on the same clock. For display only.
    pub expires_at_ms: u64,
}

impl Grant {
    /// Returns whether a new request of `holder` replaces this grant. A holder cannot escape a revocation in this way.
    #[must_use]
    pub fn may_be_superseded_by(&self, holder: &Holder) -> bool {
        self.holder == *holder && self.stage != GrantStage::RevocationPending
    }

    /// Returns the length of the current lease: the TTL, or less while a grant from the queue is unclaimed.
    #[must_use]
    pub const fn lease(&self) -> Ttl {
        if self.after_wait && self.renewals == 0 {
            self.ttl.unclaimed_lease()
        } else {
            self.ttl
        }
    }
}

/// The stage of a live grant. It leaves `Working` at most once, and then stays in its new stage until it ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum GrantStage {
    /// The holder may work.
    Working,
    /// The holder has said that its work has ended. Only its minimum hold remains.
    Finished,
    /// The holder must stop, but may not know that yet. The grant ends when it is released, or with its lease.
    RevocationPending,
}

/// Who has revoked a grant, and why. For display only.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revocation {
    /// The operator's reason, if given.
    pub reason: Option<RevokeReason>,
    /// The operator, if the cluster has access control.
    pub operator: Option<CallerName>,
}

/// How a grant ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum EndedHow {
    /// The holder released it.
    Released,
    /// The lease expired.
    Expired,
    /// An operator revoked it.
    Revoked,
    /// The same holder acquired the resource again and got a higher token.
    Superseded,
}

impl EndedHow {
    /// Returns the name used in logs, metrics and command output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Released => "released",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
            Self::Superseded => "superseded",
        }
    }
}

impl fmt::Display for EndedHow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// How a waiter left the queue without a grant.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum LeftHow {
    /// The caller withdrew the request.
    Withdrawn,
    /// The maximum wait elapsed.
    WaitedOut,
    /// The same holder sent a new request, which took over the position.
    Superseded,
    /// No node reported an open call for the waiter any more.
    Detached,
}

impl LeftHow {
    /// Returns the name used in logs, metrics and command output.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Withdrawn => "withdrawn",
            Self::WaitedOut => "waited_out",
            Self::Superseded => "superseded",
            Self::Detached => "detached",
        }
    }
}

impl fmt::Display for LeftHow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_out_of_range_ttl_is_rejected_and_never_wraps() {
        for ms in [
            0,
            1,
            99,
            86_400_001,
            86_400_000_000_000,
            1 << 50,
            1 << 53,
            1 << 62,
            1 << 63,
            i64::MAX as u64,
            u64::MAX,
        ] {
            let error = Ttl::from_ms(ms).unwrap_err();
            assert_eq!(error, TtlError { ms });
            assert!(
                error.to_string().contains("between 100 ms and 86400000 ms"),
                "{error}"
            );
        }
        assert_eq!(Ttl::from_ms(100).unwrap().as_ms(), 100);
        assert_eq!(
            Ttl::from_ms(86_400_000).unwrap().as_duration(),
            Duration::from_secs(86_400)
        );
        assert_eq!(Ttl::default().as_ms(), 30_000);
        assert!(Ttl::try_from(Duration::MAX).is_err());
        assert!(Ttl::try_from(Duration::from_micros(99_999)).is_err());
    }

    #[test]
    fn a_request_id_has_one_to_sixty_four_bytes() {
        assert!(RequestId::new(vec![]).is_err());
        assert!(RequestId::new(vec![0; 64]).is_ok());
        assert_eq!(
            RequestId::new(vec![0; 65]),
            Err(RequestIdError { length: 65 })
        );
        assert_eq!(RequestId::new(vec![0xab, 1]).unwrap().to_string(), "ab01");
    }
}
