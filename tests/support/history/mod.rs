//! The history of a run, as the clients observed it and as the nodes recorded it.
//!
//! The two records are independent. The test clients write an [`Operation`] for each call, with the times of
//! its invocation and completion on one monotonic clock. The nodes write [`audit`] logs, with a line for each
//! applied entry. The checks compare both.
//!
//! An operation without a response is *unknown*, and so is one that failed with an error that does not rule
//! out an effect. It may have taken effect, now or later. Only the audit logs can tell.

pub mod applied;
pub mod audit;
pub mod calls;
pub mod export;
pub mod recorder;
pub mod watches;

use std::time::Duration;

use self::applied::EndReason;

/// Time since the start of the recorder, on its monotonic clock.
pub type Timestamp = Duration;

/// The operation that a client invoked. Tokens are plain numbers, so that the checks do not depend on the code
/// under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invocation {
    /// All attempts with the same request id are one operation, from the first request to the last response.
    Acquire {
        holder: String,
        request_id: String,
        ttl: Duration,
        /// How long the request may wait in the queue. Zero means that it does not wait.
        wait: Duration,
        /// For a resume, the token of its ticket.
        ticket: Option<u64>,
    },
    /// Each attempt of a renewal is a separate operation, because each is applied separately.
    Renew {
        token: u64,
        ttl: Duration,
    },
    Release {
        token: u64,
    },
    Revoke {
        token: u64,
    },
    /// Leaves the queue that the acquire with this request id joined.
    Withdraw {
        request_id: String,
    },
    Inspect,
    /// Presents a token to the cluster's guard register.
    Admit {
        token: u64,
    },
    /// Not a call: the client library or the JSON API reports that the lease is valid until this time.
    LeaseCheck {
        token: u64,
        until: Timestamp,
    },
}

/// The result of an operation. Variants that are *definite* mean that the operation had no effect and will
/// have none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Granted(GrantResponse),
    Renewed,
    Released,
    Revoked,
    /// The guard register admitted the token.
    Admitted,
    /// Definite. The guard register rejected the token, and required at least this one.
    Stale(u64),
    /// Definite. The guard register does not know the token.
    NeverIssued,
    /// The token of the current grant, or `None` if the resource is free.
    Inspected(Option<u64>),
    /// Definite. Another holder has the resource, with this token.
    HeldByOther(u64),
    /// Definite. The request left the queue without a grant, for this reason.
    LeftQueue(String),
    /// Definite. The cluster refused the request.
    Refused(String),
    /// The resume has no live grant, and no request for its ticket will get another.
    TicketRefused {
        how: Option<EndReason>,
        /// An earlier attempt may have had a grant. Otherwise the outcome is definite.
        is_repeat: bool,
    },
    /// Definite. The call failed with an error that rules out any effect.
    Failed(String),
    /// No response in time, or an error that does not rule out an effect. The operation may take effect later.
    Unknown(String),
}

/// The response to a granted acquire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GrantResponse {
    pub token: u64,
    /// The log index of the grant, or 0 if the client does not learn it.
    pub index: u64,
    /// The client does not know when the lease started, because the response was replayed or the grant came
    /// from the queue. It can rely on the lease only after a renewal.
    pub start_unknown: bool,
    /// The grant came from the queue. Its initial lease is at most two seconds.
    pub after_wait: bool,
}

#[derive(Clone, Debug)]
pub struct Operation {
    pub client_id: u32,
    pub resource: String,
    pub invocation: Invocation,
    pub invoked_at: Timestamp,
    /// `None` if the operation has not completed, or if its client was stopped.
    pub completed_at: Option<Timestamp>,
    pub outcome: Outcome,
    /// The response showed that the log was applied up to this index.
    pub applied_index: Option<u64>,
}

impl Operation {
    /// The grant in the response, if there is one.
    pub fn grant(&self) -> Option<&GrantResponse> {
        match &self.outcome {
            Outcome::Granted(granted) => Some(granted),
            _ => None,
        }
    }

    /// The request id of an acquire.
    pub fn request_id(&self) -> Option<&str> {
        match &self.invocation {
            Invocation::Acquire { request_id, .. } => Some(request_id),
            _ => None,
        }
    }

    /// The token of the ticket, if the operation is a resume.
    pub fn ticket(&self) -> Option<u64> {
        match self.invocation {
            Invocation::Acquire { ticket, .. } => ticket,
            _ => None,
        }
    }

    /// Returns whether the outcome is definite: the operation had no effect and will have none.
    pub fn has_no_effect(&self) -> bool {
        matches!(
            self.outcome,
            Outcome::Refused(_)
                | Outcome::Failed(_)
                | Outcome::HeldByOther(_)
                | Outcome::LeftQueue(_)
                | Outcome::Stale(_)
                | Outcome::NeverIssued
                | Outcome::TicketRefused {
                    is_repeat: false,
                    ..
                }
        )
    }
}
