//! Errors of calls. Each answers two questions: can the caller retry, and can the call have had an effect?

use std::fmt;
use std::time::Duration;

use fencepost_core::grant::ClusterId;
use fencepost_core::resource::ResourceName;
use fencepost_proto::failure::{Effect, Failure, Reason};
use tonic::Code;

use super::address::Address;
use super::cursor::Cursor;
use super::loss_reason::LossReason;

/// A failed call. A regular outcome, such as a lock that another holder has, is not an error.
#[derive(Debug, Clone)]
pub struct Error(Box<Inner>);

#[derive(Debug, Clone)]
struct Inner {
    operation: &'static str,
    kind: ErrorKind,
    effect: bool,
    attempts: u32,
    elapsed: Duration,
    cause: Option<Cause>,
    leader: Option<Address>,
    /// The client accepts only one cluster id.
    is_pinned: bool,
}

/// The kind of a failure.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A field of the request is not valid. The same request always fails.
    Invalid {
        /// The name of the field.
        field: String,
        /// The values that it may have.
        limit: String,
    },
    /// The request id was used before with different parameters.
    RequestIdReused,
    /// The cluster has no member with this id.
    NoSuchNode,
    /// The state of the cluster does not allow the operation. The message says what to do.
    Refused,
    /// The cluster does not know the caller, or the caller lacks a permission. The message says which.
    Denied,
    /// The cluster, the caller or this client is at a limit, or a disk is nearly full. Waiting did not help, or cannot help.
    Exhausted,
    /// The call timed out, and certainly had no effect.
    Unavailable,
    /// It is unknown whether the call took effect. Only the same request may be sent again.
    UnknownOutcome,
    /// The endpoints belong to different clusters.
    ClusterMismatch(Box<ClusterMismatch>),
    /// No endpoint is the client port of a node, or the TLS settings do not allow a connection.
    /// [`Error::last_cause`] says which.
    Misconfigured,
    /// A response of a node is not valid. Its version may not be compatible with this client.
    BadAnswer,
    /// The event history no longer contains the cursor of a watch, so events would be missing. Read the current
    /// state with [`Client::list`](crate::Client::list), and start a new watch.
    HistoryLost {
        /// The oldest cursor that the node still has, if it named one.
        oldest: Option<Box<Cursor>>,
    },
    /// The cluster may have forgotten the request id. Callers do not see this: the client retries under a new
    /// id.
    TooOld,
    /// The lock was lost before its [release](crate::HeldLock::release), so another holder may have had it during the
    /// work.
    Lost {
        /// The resource.
        resource: ResourceName,
        /// Why it was lost.
        reason: LossReason,
    },
    /// The client is [closed](crate::Client::close).
    Closed,
}

/// The endpoints of one client belong to different clusters.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}; {second_endpoint} belongs to cluster {second}", .first_endpoint.as_ref().map_or_else(
    || format!("only cluster {first} may answer"),
    |endpoint| format!("the endpoints belong to different clusters: {endpoint} to cluster {first}"),
))]
pub struct ClusterMismatch {
    /// The cluster that this client belongs to: the one set with [`Options::cluster`](crate::Options::cluster),
    /// or else the one that answered first.
    pub first: ClusterId,
    /// The endpoint that answered first; `None` if the cluster was set in the options and has not answered.
    pub first_endpoint: Option<Address>,
    /// The other cluster.
    pub second: ClusterId,
    /// The endpoint that belongs to it. It equals the first one if the cluster at that address was replaced.
    pub second_endpoint: Address,
}

/// How one attempt failed.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The client could not connect, so nothing was sent.
    Unreachable {
        /// The node.
        address: Address,
        /// The error of the operating system, or what is wrong with the DNS lookup.
        detail: String,
    },
    /// The request was sent, and no response arrived in time.
    NoAnswer {
        /// The node.
        address: Address,
        /// How long the client waited.
        waited: Duration,
    },
    /// The node reported why it could not process the request.
    NodeError {
        /// The node.
        address: Address,
        /// The name of the reason in the protocol, such as `NO_LEADER`.
        reason: &'static str,
        /// The message of the node.
        message: String,
    },
    /// The connection broke, or a proxy answered in place of the node.
    ConnectionBroken {
        /// The node.
        address: Address,
        /// What the client received instead of a response.
        detail: String,
    },
    /// The address accepts connections, but is not the client port of a node.
    WrongPort {
        /// The address.
        address: Address,
    },
    /// No TLS connection is possible because of a certificate or a setting, so nothing was sent.
    TlsFailed {
        /// The node.
        address: Address,
        /// Why, and what to do: the end of a sentence that begins with the address.
        why: String,
    },
    /// The response is not valid.
    BadAnswer {
        /// Which part is not valid, and why.
        detail: String,
    },
    /// The node answered, but is not part of a cluster yet.
    Forming {
        /// The node.
        address: Address,
        /// What the node waits for, as a sentence; empty if it did not say.
        why: String,
    },
    /// The server does not have the call. Another service has the address, or the node or its leader is older than this
    /// client.
    Unsupported {
        /// The node.
        address: Address,
        /// The reason, as a part of a sentence.
        why: String,
    },
    /// A hold with a [minimum](crate::Hold::at_least) has waited behind other calls of this client for too long, so
    /// nothing was sent.
    TooLate,
}

impl Error {
    pub(crate) fn new(operation: &'static str, kind: ErrorKind) -> Self {
        Self(Box::new(Inner {
            operation,
            kind,
            effect: false,
            attempts: 0,
            elapsed: Duration::ZERO,
            cause: None,
            leader: None,
            is_pinned: false,
        }))
    }

    /// The error for input that the client refuses before it sends anything.
    pub(crate) fn invalid(operation: &'static str, field: &str, limit: String) -> Self {
        let field = field.to_owned();
        Self::new(operation, ErrorKind::Invalid { field, limit })
    }

    pub(crate) fn with_effect(mut self, effect: bool) -> Self {
        self.0.effect = effect;
        self
    }

    pub(crate) fn with_attempts(mut self, attempts: u32, elapsed: Duration) -> Self {
        self.0.attempts = attempts;
        self.0.elapsed = elapsed;
        self
    }

    pub(crate) fn with_cause(mut self, cause: Option<Cause>, leader: Option<Address>) -> Self {
        self.0.cause = cause;
        self.0.leader = leader;
        self
    }

    pub(crate) fn with_pin(mut self, is_pinned: bool) -> Self {
        self.0.is_pinned = is_pinned;
        self
    }

    /// Appends `hint` to the node's message if the caller lacks a permission.
    pub(crate) fn with_permission_hint(mut self, hint: &str) -> Self {
        if let Some(Cause::NodeError {
            reason, message, ..
        }) = &mut self.0.cause
            && *reason == Reason::PermissionDenied.name()
        {
            *message = format!("{}; {hint}", message.trim_end_matches('.'));
        }
        self
    }

    /// Reports the failure of an inner call as that of `operation`.
    pub(crate) fn for_operation(mut self, operation: &'static str, effect: bool) -> Self {
        self.0.operation = operation;
        self.0.effect |= effect;
        if self.0.effect && self.0.kind == ErrorKind::Unavailable {
            self.0.kind = ErrorKind::UnknownOutcome;
        }
        self
    }

    /// The name of the call, such as `acquire`.
    #[must_use]
    pub fn operation(&self) -> &'static str {
        self.0.operation
    }

    /// The kind of the failure.
    #[must_use]
    pub fn kind(&self) -> &ErrorKind {
        &self.0.kind
    }

    /// Returns whether the same call can succeed later without a change to the request or the cluster.
    ///
    /// If [`can_have_had_effect`](Self::can_have_had_effect) is also true, retry an acquire with the same
    /// [`AcquireRequest`](crate::AcquireRequest). Other calls are safe to repeat.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        match self.0.kind {
            ErrorKind::Unavailable | ErrorKind::UnknownOutcome | ErrorKind::Exhausted => true,
            ErrorKind::TooOld => true,
            ErrorKind::Invalid { .. }
            | ErrorKind::RequestIdReused
            | ErrorKind::NoSuchNode
            | ErrorKind::Refused
            | ErrorKind::Denied
            | ErrorKind::HistoryLost { .. }
            | ErrorKind::ClusterMismatch(_)
            | ErrorKind::Misconfigured
            | ErrorKind::Lost { .. }
            | ErrorKind::Closed
            | ErrorKind::BadAnswer => false,
        }
    }

    /// Returns whether the same job can succeed if it runs again later: after an outage, a timeout, overload or a lost
    /// lock, or at a limit. Unlike [`may_retry`](Self::may_retry), it is always false if the call is
    /// [unsupported](Self::is_unsupported).
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self.0.kind {
            ErrorKind::Lost { reason, .. } => reason.is_temporary(),
            _ => self.may_retry() && !self.is_unsupported(),
        }
    }

    /// Returns whether the call can have had an effect, or can still have one later. False only if it certainly
    /// had none.
    #[must_use]
    pub fn can_have_had_effect(&self) -> bool {
        self.0.effect
    }

    /// Returns whether the call has failed at a server that [does not have it](Cause::Unsupported).
    #[must_use]
    pub fn is_unsupported(&self) -> bool {
        matches!(self.0.cause, Some(Cause::Unsupported { .. }))
    }

    /// The number of the gRPC status code that stands for the [last cause](Self::last_cause), as the clients in other
    /// languages report it. `None` if no attempt has failed, or if a response was not valid.
    #[must_use]
    pub fn grpc_code(&self) -> Option<i32> {
        let code = match self.last_cause()? {
            Cause::NodeError { reason, .. } => {
                Reason::all().find(|it| it.name() == *reason)?.code()
            }
            Cause::NoAnswer { .. } | Cause::TooLate => Code::DeadlineExceeded,
            Cause::WrongPort { .. } | Cause::Unsupported { .. } => Code::Unimplemented,
            Cause::Unreachable { .. }
            | Cause::ConnectionBroken { .. }
            | Cause::TlsFailed { .. }
            | Cause::Forming { .. } => Code::Unavailable,
            Cause::BadAnswer { .. } => return None,
        };
        Some(code.into())
    }

    /// Returns whether a node has failed the last attempt for this reason.
    pub(crate) fn has_reason(&self, wanted: Reason) -> bool {
        matches!(self.last_cause(), Some(Cause::NodeError { reason, .. }) if *reason == wanted.name())
    }

    /// How often the client sent the request.
    #[must_use]
    pub fn attempts(&self) -> u32 {
        self.0.attempts
    }

    /// How the last attempt failed, or a recent one that says more about the cluster.
    #[must_use]
    pub fn last_cause(&self) -> Option<&Cause> {
        self.0.cause.as_ref()
    }

    /// The last known leader when the call ended.
    #[must_use]
    pub fn leader_hint(&self) -> Option<&Address> {
        self.0.leader.as_ref()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = &*self.0;
        write!(f, "{}: ", inner.operation.replace('_', "-"))?;
        if let (ErrorKind::Misconfigured, Some(cause)) = (&inner.kind, &inner.cause) {
            return cause.fmt(f);
        }
        match &inner.kind {
            ErrorKind::Invalid { field, limit } => {
                return write!(f, "{field} is not valid: {limit}");
            }
            ErrorKind::RequestIdReused => {
                return f.write_str("the request id was used before with different parameters");
            }
            ErrorKind::ClusterMismatch(mismatch) if inner.is_pinned => {
                // The first endpoint may be part of the new cluster by now, so naming it would suggest a split brain.
                let mut mismatch = mismatch.clone();
                mismatch.first_endpoint = None;
                let steps = "\"Pinned applications\" in docs/repairing-a-cluster.md";
                return write!(f, "{mismatch}; if the cluster was created again, see {steps}");
            }
            ErrorKind::ClusterMismatch(mismatch) => return mismatch.fmt(f),
            ErrorKind::Closed => return f.write_str("the client is closed"),
            ErrorKind::NoSuchNode => f.write_str("the cluster has no such node")?,
            ErrorKind::Refused if inner.effect => f.write_str(
                "an earlier attempt got no answer and may have taken effect; the last one was refused",
            )?,
            ErrorKind::Refused => f.write_str("refused")?,
            ErrorKind::Denied => f.write_str("access denied")?,
            ErrorKind::Exhausted => f.write_str("a limit was reached")?,
            ErrorKind::Unavailable => {
                f.write_str("no node could process the call, and nothing happened")?
            }
            ErrorKind::UnknownOutcome => {
                f.write_str("it is not known whether the call took effect")?
            }
            ErrorKind::HistoryLost { .. } => {
                f.write_str("the event history no longer contains the cursor")?;
            }
            ErrorKind::Misconfigured => f.write_str("no endpoint can be used")?,
            ErrorKind::BadAnswer => f.write_str("a node sent an invalid response")?,
            ErrorKind::TooOld => f.write_str("the cluster may have forgotten the request id")?,
            ErrorKind::Lost { resource, reason } => {
                write!(f, "{resource} was lost, and another holder may have had it during the work: {reason}")?;
            }
        }
        if let Some(cause) = &inner.cause {
            write!(f, "; {cause}")?;
        }
        if inner.attempts > 1 {
            write!(
                f,
                " ({} attempts in {:.1} s",
                inner.attempts,
                inner.elapsed.as_secs_f64()
            )?;
            match &inner.leader {
                Some(leader) => write!(f, ", last known leader {leader})")?,
                None => f.write_str(", no known leader)")?,
            }
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable { address, detail } => {
                write!(f, "{address} cannot be reached: {detail}")
            }
            Self::NoAnswer { address, waited } => {
                write!(
                    f,
                    "{address} did not answer within {} ms",
                    waited.as_millis()
                )
            }
            Self::NodeError {
                address, message, ..
            } => write!(f, "{address} reports: {message}"),
            Self::ConnectionBroken { address, detail } => {
                write!(f, "the call to {address} failed: {detail}")
            }
            Self::TlsFailed { address, why } => write!(f, "{address} {why}"),
            Self::Unsupported { address, why } => {
                write!(f, "{address} does not have this call: {why}")
            }
            Self::BadAnswer { detail } => f.write_str(detail),
            Self::TooLate => f.write_str(
                "the request has waited behind other calls of this client for longer than its minimum hold, so it \
                 could repeat a job that has finished elsewhere; start fewer holds at once",
            ),
            Self::WrongPort { address } => write!(
                f,
                "{address} is not a client port of a fencepost node; the defaults are 7100 (clients), 7200 (peers) \
                 and 7300 (HTTP)"
            ),
            Self::Forming { address, why } if why.is_empty() => {
                write!(f, "{address} is not part of a cluster yet")
            }
            Self::Forming { address, why } => write!(f, "{address} reports: {why}"),
        }
    }
}

impl Cause {
    /// How much the cause says about the cluster. A timeout says least: the deadline of the call may have cut
    /// it short.
    pub(crate) const fn weight(&self) -> u8 {
        match self {
            Self::NoAnswer { .. } | Self::TooLate => 0,
            Self::Unreachable { .. } | Self::ConnectionBroken { .. } => 1,
            Self::NodeError { .. }
            | Self::Forming { .. }
            | Self::WrongPort { .. }
            | Self::TlsFailed { .. }
            | Self::Unsupported { .. }
            | Self::BadAnswer { .. } => 2,
        }
    }
}

/// What a client does after a failed attempt.
#[derive(Debug)]
pub(crate) enum NextStep {
    /// Ends the call.
    Fail(ErrorKind),
    /// Tries the next node, and the same one again later.
    TryNextNode,
    /// Only a stream has failed, and the node may be healthy.
    TrySameNode,
    /// The attempt has timed out at a node that completes other calls. Only new work stays there.
    Excused,
    /// A healthy node has ended a wait, to see whether this process still runs. Repeats it there at once.
    Recalled,
    /// Backs off because the cluster is overloaded, for the delay that it asked for.
    BackOff(Option<Duration>),
}

pub(crate) fn next_step(failure: &Failure) -> NextStep {
    match failure.reason {
        Reason::InvalidField => NextStep::Fail(ErrorKind::Invalid {
            field: failure
                .field
                .clone()
                .unwrap_or_else(|| "a field".to_owned()),
            limit: failure
                .limit
                .clone()
                .unwrap_or_else(|| failure.message.clone()),
        }),
        Reason::RequestIdReused => NextStep::Fail(ErrorKind::RequestIdReused),
        Reason::NoSuchNode => NextStep::Fail(ErrorKind::NoSuchNode),
        Reason::Refused => NextStep::Fail(ErrorKind::Refused),
        Reason::Unauthenticated | Reason::PermissionDenied => NextStep::Fail(ErrorKind::Denied),
        Reason::TooOld => NextStep::Fail(ErrorKind::TooOld),
        Reason::HistoryLost => NextStep::Fail(ErrorKind::HistoryLost {
            oldest: oldest_cursor(failure).map(Box::new),
        }),
        Reason::Limit | Reason::DiskFull if failure.retry_after.is_none() => {
            NextStep::Fail(ErrorKind::Exhausted)
        }
        Reason::Overloaded | Reason::Limit | Reason::DiskFull => {
            NextStep::BackOff(failure.retry_after)
        }
        Reason::NoLeader | Reason::NotLeader | Reason::Stopping | Reason::UnknownOutcome => {
            NextStep::TryNextNode
        }
    }
}

/// Returns whether a node has recalled a waiting call.
pub(crate) fn is_recall(failure: &Failure) -> bool {
    failure.reason == Reason::UnknownOutcome && failure.retry_after == Some(Duration::ZERO)
}

fn oldest_cursor(failure: &Failure) -> Option<Cursor> {
    let oldest = failure.oldest.as_ref()?;
    Some(Cursor {
        cluster: oldest.cluster_id.parse().ok()?,
        index: oldest.index,
    })
}

/// Returns whether a call can have had an effect despite a failure that a node reported.
pub(crate) fn is_outcome_unknown(failure: &Failure) -> bool {
    failure.effect == Effect::Unknown
}
