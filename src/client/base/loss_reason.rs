//! Why a lock was lost.

use std::fmt;

use fencepost_core::grant::EndedHow;

/// The reason for the loss of a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossReason {
    /// No renewal was acknowledged in time. The lease may still live in the cluster for a moment. The client
    /// releases it in the background.
    NotRenewed,
    /// The cluster reports that the grant was revoked, superseded or released, or that it expired.
    Ended(EndedHow),
    /// The cluster does not know the grant.
    Unknown,
    /// This process released or detached the lock, or dropped the handle.
    Released,
    /// The runtime that renewed the lease has shut down.
    RuntimeStopped,
    /// The hold has reached its [maximum](crate::Hold::at_most). The client releases the lock, even if the work still runs.
    MaximumHold,
    /// The client is [closed](crate::Client::close), so the work must stop.
    Closed,
}

impl LossReason {
    /// Returns whether the lock was taken away before its lease ended: it was revoked, or its holder has acquired it again.
    #[must_use]
    pub fn is_eviction(self) -> bool {
        matches!(self, Self::Ended(EndedHow::Revoked | EndedHow::Superseded))
    }

    /// Returns whether the same job can succeed if it runs again later.
    pub(crate) fn is_temporary(self) -> bool {
        !matches!(self, Self::RuntimeStopped | Self::Closed)
    }
}

impl fmt::Display for LossReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotRenewed => f.write_str("no renewal was acknowledged in time"),
            Self::Ended(how) => write!(f, "the grant is {how}"),
            Self::Unknown => f.write_str("the cluster does not know this grant"),
            Self::Released => f.write_str("it was released or detached"),
            Self::RuntimeStopped => f.write_str("the runtime that renewed it has shut down"),
            Self::MaximumHold => f.write_str("the hold has reached its maximum"),
            Self::Closed => f.write_str("the client is closed"),
        }
    }
}
