//! Events: the changes that an entry made, for the lease clock, watches and the audit log.

use std::sync::Arc;

use fencepost_core::grant::{EndedHow, LeftHow, Revocation, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::{Token, TokenValue};

use crate::RequestKey;

/// One change of the state. An entry that only refuses or repeats an earlier outcome has no events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A resource was granted. At most one in an entry, and always the last event.
    Granted {
        /// The granted resource.
        resource: ResourceName,
        /// The new holder.
        holder: Holder,
        /// The new token.
        token: Token,
        /// How long the lease lasts after a renewal.
        ttl: Ttl,
        /// The first lease: the TTL, or at most 2 s for a grant from the queue.
        lease: Ttl,
        /// The granted request.
        request: RequestKey,
        /// Whether the grant came from the queue, in a later entry than the request.
        after_wait: bool,
    },
    /// A lease was renewed.
    Renewed {
        /// The resource of the grant.
        resource: ResourceName,
        /// The holder.
        holder: Holder,
        /// The unchanged token.
        token: Token,
        /// The TTL from now on.
        ttl: Ttl,
        /// The number of renewals, including this one.
        renewals: u64,
    },
    /// A grant ended.
    Ended {
        /// The resource of the grant.
        resource: ResourceName,
        /// The former holder.
        holder: Holder,
        /// The token of the grant.
        token: Token,
        /// How it ended.
        how: EndedHow,
        /// The number of renewals.
        renewals: u64,
        /// Who has revoked the grant and why, if either is known.
        revocation: Option<Arc<Revocation>>,
    },
    /// An operator has revoked a grant, which stays live until its holder has stopped.
    RevocationPending {
        /// The resource of the grant.
        resource: ResourceName,
        /// The holder.
        holder: Holder,
        /// The token of the grant.
        token: Token,
        /// Who has revoked the grant and why, if either is known.
        revocation: Option<Arc<Revocation>>,
    },
    /// A request joined the queue, at the end or at the position of an older request of the same holder.
    /// Later copies of the request have no event.
    Queued {
        /// The requested resource.
        resource: ResourceName,
        /// The waiting holder.
        holder: Holder,
        /// The waiting request.
        request: RequestKey,
        /// The first attempt that was applied.
        attempt: u32,
        /// The position from 1, before a grant that the same entry may make.
        position: u32,
        /// The requested TTL.
        ttl: Ttl,
        /// The maximum wait, in milliseconds.
        wait_ms: u32,
    },
    /// A request left the queue without a grant.
    Left {
        /// The requested resource.
        resource: ResourceName,
        /// The holder that waited.
        holder: Holder,
        /// The request.
        request: RequestKey,
        /// How it left.
        how: LeftHow,
    },
    /// All later tokens were raised.
    FloorRaised {
        /// The new floor.
        floor: u64,
    },
    /// A mark of the guard register increased. Admitting a token at the mark changes nothing and has no event.
    Admitted {
        /// The resource of the mark.
        resource: ResourceName,
        /// The new mark.
        token: TokenValue,
    },
}

impl Event {
    /// Returns the name used in logs, metrics and the audit log. Ended grants are named by how they ended.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Granted { .. } => "granted",
            Self::Renewed { .. } => "renewed",
            Self::Ended { how, .. } => how.as_str(),
            Self::RevocationPending { .. } => "revocation_pending",
            Self::Queued { .. } => "queued",
            Self::Left { .. } => "left",
            Self::FloorRaised { .. } => "floor_raised",
            Self::Admitted { .. } => "admitted",
        }
    }

    /// Returns the resource that the event is about, if any.
    #[must_use]
    pub const fn resource(&self) -> Option<&ResourceName> {
        match self {
            Self::Granted { resource, .. }
            | Self::Renewed { resource, .. }
            | Self::Ended { resource, .. }
            | Self::RevocationPending { resource, .. }
            | Self::Queued { resource, .. }
            | Self::Left { resource, .. }
            | Self::Admitted { resource, .. } => Some(resource),
            Self::FloorRaised { .. } => None,
        }
    }

    /// Returns who has revoked the grant that the event is about and why, if either is known.
    #[must_use]
    pub fn revocation(&self) -> Option<&Revocation> {
        match self {
            Self::Ended { revocation, .. } | Self::RevocationPending { revocation, .. } => {
                revocation.as_deref()
            }
            _ => None,
        }
    }

    /// Returns the holder of the grant or the waiting request that the event is about, if any.
    #[must_use]
    pub const fn holder(&self) -> Option<&Holder> {
        match self {
            Self::Granted { holder, .. }
            | Self::Renewed { holder, .. }
            | Self::Ended { holder, .. }
            | Self::RevocationPending { holder, .. }
            | Self::Queued { holder, .. }
            | Self::Left { holder, .. } => Some(holder),
            Self::FloorRaised { .. } | Self::Admitted { .. } => None,
        }
    }
}
