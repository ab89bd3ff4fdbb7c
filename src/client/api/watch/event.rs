//! Options and events of a watch.

use std::time::Duration;

use fencepost_core::grant::{EndedHow, LeftHow, Ttl};
use fencepost_core::resource::{Holder, ResourceName};
use fencepost_core::token::Token;

use crate::base::cursor::Cursor;

/// What to watch, and from which position.
#[derive(Debug, Clone)]
pub struct WatchOptions {
    pub(super) target: WatchTarget,
    pub(super) after: Option<Cursor>,
    pub(super) renewals: bool,
    pub(super) pending_revocations: bool,
}

#[derive(Debug, Clone)]
pub(super) enum WatchTarget {
    Resource(ResourceName),
    Prefix(String),
}

/// The events of one log entry. A batch without events reports progress: all events up to its cursor were
/// returned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventBatch {
    /// The position after this batch. Pass it to [`WatchOptions::after`] to continue from here, even in another
    /// process.
    pub cursor: Cursor,
    /// The events, in order.
    pub events: Vec<WatchEvent>,
}

/// One change of a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchEvent {
    /// The resource.
    pub resource: ResourceName,
    /// The holder whose grant or position in the queue changed.
    pub holder: Holder,
    /// What happened.
    pub change: Change,
    /// Who has revoked the grant, if the change is a revocation and the cluster has recorded a name.
    pub operator: Option<String>,
    /// When it happened, in milliseconds since 1970 on the leader's wall clock. For display only.
    pub at_unix_ms: u64,
}

/// What happened to a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// It was granted.
    Granted {
        /// The token of the grant.
        token: Token,
        /// The initial duration of the lease.
        lease: Duration,
        /// The grant came from the queue. Its lease is short until the first renewal.
        after_wait: bool,
    },
    /// Its lease was renewed. Only reported if [requested](WatchOptions::renewals).
    Renewed {
        /// The token of the grant.
        token: Token,
        /// The new duration of the lease.
        lease: Ttl,
    },
    /// A grant ended.
    Ended {
        /// The token of the grant.
        token: Token,
        /// How it ended.
        how: EndedHow,
        /// The reason that the operator gave for a revocation, if any.
        reason: Option<String>,
    },
    /// An operator has revoked the grant. It is live until its holder has stopped, and then ends as revoked. Only
    /// reported if [requested](WatchOptions::pending_revocations).
    RevocationPending {
        /// The token of the grant.
        token: Token,
        /// The reason that the operator gave, if any.
        reason: Option<String>,
    },
    /// A request joined the queue.
    Queued {
        /// Its position in the queue, from 1.
        position: u32,
    },
    /// A request left the queue without a grant.
    LeftQueue {
        /// How it left the queue.
        how: LeftHow,
    },
}

impl WatchOptions {
    /// Watches one resource.
    #[must_use]
    pub fn resource(name: &ResourceName) -> Self {
        Self::new(WatchTarget::Resource(name.clone()))
    }

    /// Watches all resources whose names begin with `prefix`, at most 160 characters. An empty prefix watches
    /// everything.
    #[must_use]
    pub fn prefix(prefix: impl Into<String>) -> Self {
        Self::new(WatchTarget::Prefix(prefix.into()))
    }

    fn new(target: WatchTarget) -> Self {
        Self {
            target,
            after: None,
            renewals: false,
            pending_revocations: false,
        }
    }

    /// Starts after an earlier position. By default a watch starts now: after everything that was acknowledged
    /// before it was opened.
    #[must_use]
    pub fn after(mut self, cursor: Cursor) -> Self {
        self.after = Some(cursor);
        self
    }

    /// Also reports renewals, which are frequent. The default is false.
    #[must_use]
    pub fn renewals(mut self, renewals: bool) -> Self {
        self.renewals = renewals;
        self
    }

    /// Also reports when a revocation begins, and not only when it has ended the grant. The default is false.
    #[must_use]
    pub fn pending_revocations(mut self, pending_revocations: bool) -> Self {
        self.pending_revocations = pending_revocations;
        self
    }
}

impl Change {
    /// The name of the change in metrics, logs and on the command line.
    #[must_use]
    pub const fn as_str(&self) -> &'static str {
        match self {
            Self::Granted { .. } => "granted",
            Self::Renewed { .. } => "renewed",
            Self::Ended { how, .. } => how.as_str(),
            Self::RevocationPending { .. } => "revocation_pending",
            Self::Queued { .. } => "queued",
            Self::LeftQueue { how } => match how {
                LeftHow::Withdrawn => "withdrawn",
                LeftHow::WaitedOut => "waited_out",
                // Distinguishes a superseded request from a superseded grant.
                LeftHow::Superseded => "place_superseded",
                LeftHow::Detached => "detached",
            },
        }
    }

    /// The token of the grant; `None` for changes of the queue.
    #[must_use]
    pub const fn token(&self) -> Option<Token> {
        match self {
            Self::Granted { token, .. }
            | Self::Renewed { token, .. }
            | Self::RevocationPending { token, .. }
            | Self::Ended { token, .. } => Some(*token),
            Self::Queued { .. } | Self::LeftQueue { .. } => None,
        }
    }
}
