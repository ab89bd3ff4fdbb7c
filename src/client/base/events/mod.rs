//! What a client reports to its [listener](crate::Options::listener).

mod queue;

pub(crate) use queue::{EventQueue, Listener};

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use fencepost_core::resource::ResourceName;
use fencepost_core::token::Token;

use super::address::Address;
use super::error::Error;
use super::loss_reason::LossReason;

/// Something that has happened to a hold or to the client; see [`Options::listener`](crate::Options::listener).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Event {
    /// What has happened.
    pub kind: EventKind,
    /// The resource. Names are unlimited in number, so they make bad labels for metrics.
    pub resource: Option<ResourceName>,
    /// The token, if there is a lease.
    pub token: Option<Token>,
    /// The time that [`kind`](Self::kind) names, or zero.
    pub duration: Duration,
    /// The TTL, or zero if there is no lease.
    pub ttl: Duration,
    /// The new node, for [`EventKind::NodeChanged`]: an endpoint, or the address that a member advertises. A DNS name
    /// is not resolved, because the client treats it as one node.
    pub node: Option<Address>,
    /// The message of a failure or a loss.
    pub error: Option<String>,
    pub(crate) reason: Option<NotAcquiredReason>,
    /// The wrapper keeps events unwind safe.
    pub(crate) source: Option<Arc<AssertUnwindSafe<Box<dyn std::error::Error + Send + Sync>>>>,
    pub(crate) loss_reason: Option<LossReason>,
}

/// Why a hold has ended without its lock; see [`Event::reason`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NotAcquiredReason {
    /// The cluster has answered that another holder has the resource.
    Busy,
    /// The cluster has not answered in time, also if the resource was busy when the wait began.
    Unavailable,
    /// Any other cause, such as a missing permission, a limit or a cancellation.
    Other,
}

impl NotAcquiredReason {
    /// The name in all languages, such as `busy`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Busy => "busy",
            Self::Unavailable => "unavailable",
            Self::Other => "other",
        }
    }
}

/// The kind of an [`Event`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum EventKind {
    /// A hold has its lock. The duration is its wait. Either `Lost` or `Released` follows, once.
    Acquired,
    /// A hold has ended without its lock. The duration is its wait. It has an error if it failed or was cancelled.
    /// [`until_held`](crate::Hold::until_held) also reports it after each timeout without a response, and goes on waiting.
    NotAcquired,
    /// The duration is what was left of the lease when the renewal was acknowledged.
    Renewed,
    /// One attempt has failed, and the client goes on trying. The duration is what is left of the lease.
    RenewalFailed,
    /// The lock is lost. The duration is the time for which it was held.
    Lost,
    /// The lock was released or dropped. The duration is the time for which it was held.
    Released,
    /// Another node answers the calls.
    NodeChanged,
}

impl EventKind {
    /// The name in all languages, such as `not_acquired`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Acquired => "acquired",
            Self::NotAcquired => "not_acquired",
            Self::Renewed => "renewed",
            Self::RenewalFailed => "renewal_failed",
            Self::Lost => "lost",
            Self::Released => "released",
            Self::NodeChanged => "node_changed",
        }
    }
}

impl Event {
    /// Tells a busy lock from an outage, for [`EventKind::NotAcquired`]. Other kinds have no reason.
    #[must_use]
    pub const fn reason(&self) -> Option<NotAcquiredReason> {
        self.reason
    }

    /// The error behind [`EventKind::RenewalFailed`], and behind [`EventKind::NotAcquired`] if a call has failed.
    #[must_use]
    pub fn failed_call(&self) -> Option<&Error> {
        self.source()?.downcast_ref()
    }

    /// The value behind [`error`](Self::error): an [`Error`], a [`LockLost`](crate::LockLost), a
    /// [`TicketRefused`](crate::TicketRefused) or a [`HoldError`](crate::HoldError). A cancellation has none.
    #[must_use]
    pub fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&*self.source.as_ref()?.0)
    }

    /// Why the lock was lost, for [`EventKind::Lost`].
    #[must_use]
    pub const fn loss_reason(&self) -> Option<LossReason> {
        self.loss_reason
    }

    pub(crate) fn because(self, error: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self {
            error: Some(error.to_string()),
            source: Some(Arc::new(AssertUnwindSafe(Box::new(error)))),
            ..self
        }
    }

    pub(crate) fn cancelled(self) -> Self {
        Self {
            error: Some("the hold was cancelled".to_owned()),
            ..self
        }
    }

    pub(crate) fn new(kind: EventKind, duration: Duration) -> Self {
        Self {
            kind,
            resource: None,
            token: None,
            duration,
            ttl: Duration::ZERO,
            node: None,
            error: None,
            reason: None,
            source: None,
            loss_reason: None,
        }
    }
}
