//! Why a resource could not be held.

use fencepost_core::grant::{EndedHow, LeftHow};
use fencepost_core::resource::ResourceName;

use crate::api::Client;
use crate::base::error::{Error, ErrorKind};
use crate::base::loss_reason::LossReason;
use crate::base::outcome::{EndedGrant, HeldBy, LiveGrant};
use crate::leases::lost::LockLost;

/// Why a [`Hold`](super::Hold) did not result in a lock.
#[derive(Debug, thiserror::Error)]
pub enum HoldError {
    /// Another holder has the resource.
    #[error("{resource} is {by}")]
    HeldByOther {
        /// The resource.
        resource: ResourceName,
        /// The current holder.
        by: Box<HeldBy>,
    },
    /// The resource was granted, and that grant ended before the client could use it.
    #[error("{resource} was granted with token {}, and that grant is {}", .grant.token, .grant.how)]
    Ended {
        /// The resource.
        resource: ResourceName,
        /// The grant.
        grant: EndedGrant,
    },
    /// The request left the queue without a grant.
    #[error("the request for {resource} left the queue without a grant ({how})")]
    LeftQueue {
        /// The resource.
        resource: ResourceName,
        /// Why it left the queue.
        how: LeftHow,
    },
    /// The call failed.
    #[error(transparent)]
    Failed(#[from] Error),
}

/// Why a new grant did not get its first renewal.
pub(super) enum ClaimError {
    Lost(LockLost),
    Failed(Error),
}

impl From<ClaimError> for HoldError {
    fn from(error: ClaimError) -> Self {
        match error {
            ClaimError::Lost(lost) => Self::ended_early(lost),
            ClaimError::Failed(error) => Self::Failed(error),
        }
    }
}

/// The error for a grant whose first renewal got no response. `renewal` is the last one that has failed.
pub(super) fn unclaimed(client: &Client, renewal: Option<&Error>) -> Error {
    let cause = renewal.and_then(Error::last_cause).cloned();
    let error = Error::new("acquire", ErrorKind::UnknownOutcome).with_effect(true);
    error.with_cause(cause, client.leader())
}

impl HoldError {
    /// Returns whether the same job can succeed if it runs again later. Only a [failed call](Error::is_temporary) can be
    /// permanent.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::HeldByOther { .. } | Self::Ended { .. } | Self::LeftQueue { .. } => true,
            Self::Failed(error) => error.is_temporary(),
        }
    }

    /// The refusal for a grant that a read has found.
    pub(super) fn held_by(grant: &LiveGrant) -> Self {
        Self::HeldByOther {
            resource: grant.resource.clone(),
            by: Box::new(HeldBy {
                holder: Some(grant.holder.clone()),
                token: Some(grant.token),
                replayed: false,
                remaining: grant.remaining,
                queue: 0,
            }),
        }
    }

    /// The error for a lock that was lost before the caller received it.
    pub(super) fn ended_early(lost: LockLost) -> Self {
        let how = match lost.reason {
            LossReason::Ended(how) => how,
            // The lease is short, and nothing has extended it.
            _ => EndedHow::Expired,
        };
        let token = lost.token;
        Self::Ended {
            resource: lost.resource,
            grant: EndedGrant { token, how },
        }
    }

    /// Returns whether the caller certainly has no grant, and may get one by waiting.
    pub(super) fn is_refusal(&self) -> bool {
        matches!(self, Self::HeldByOther { .. }) || self.has_missed_turn()
    }

    /// Returns whether the client has lost its position in the queue, or its turn, because the cluster had no contact
    /// with it for 2 s. Such an error is an outage, and does not show that the resource is busy.
    #[must_use]
    pub fn has_missed_turn(&self) -> bool {
        match self {
            Self::LeftQueue { how, .. } => *how == LeftHow::Detached,
            Self::Ended { grant, .. } => grant.how == EndedHow::Expired,
            Self::HeldByOther { .. } | Self::Failed(_) => false,
        }
    }
}
