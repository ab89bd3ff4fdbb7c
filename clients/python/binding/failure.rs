//! The errors of the Rust client, as Python's exceptions.

use std::borrow::Cow;
use std::fmt::Display;

use fencepost::guard::{Foreign, GuardError, Refusal};
use fencepost::resource::ResourceName;
use fencepost::{
    Cause, DetachError, Error, ErrorKind, GuardRegisterError, LockLost, LossReason, ResumeError,
    TicketRefused,
};
use pyo3::call::PyCallArgs;
use pyo3::prelude::*;

/// The status codes of gRPC that [`Error::grpc_code`] does not provide.
const FAILED_PRECONDITION: i32 = 9;
const UNAVAILABLE: i32 = 14;

const PANICKED: &str = "the client's thread has failed because of a bug in fencepost";

/// An exception that is not yet a Python object, so that any thread can create it.
#[derive(Clone)]
pub(crate) enum Failure {
    Invalid {
        field: String,
        reason: String,
    },
    NotAcquired {
        resource: String,
        holder: Option<String>,
        message: String,
    },
    TicketRefused {
        resource: String,
        reason: &'static str,
    },
    Lost {
        resource: String,
        loss: Loss,
    },
    Call {
        message: String,
        code: Option<i32>,
        has_effect: bool,
        is_temporary: bool,
    },
    Cancelled {
        subject: String,
        has_effect: bool,
    },
    Closed {
        has_effect: bool,
    },
    Stale {
        presented: u64,
        required: u64,
    },
    ForeignIssuer {
        presented: String,
        expected: String,
    },
}

/// Why a lease has ended.
#[derive(Clone, PartialEq)]
pub(crate) struct Loss {
    cause: &'static str,
    reason: Cow<'static, str>,
}

impl Loss {
    pub(crate) const RELEASED: Self = Self::new("released", "it was released");
    pub(crate) const DETACHED: Self = Self::new("released", "it was detached");
    pub(crate) const FORKED: Self = Self::new("failed", "it belongs to the parent process");
    pub(crate) const PANICKED: Self = Self::new("failed", PANICKED);
    pub(crate) const UNPICKLED: Self =
        Self::new("failed", "this is an unpickled copy, which is not renewed");

    const fn new(cause: &'static str, reason: &'static str) -> Self {
        let reason = Cow::Borrowed(reason);
        Self { cause, reason }
    }

    pub(crate) fn explained(reason: LossReason, explanation: impl Display) -> Self {
        let cause = match reason {
            LossReason::NotRenewed => "not_renewed",
            LossReason::Ended(how) => how.as_str(),
            LossReason::Released => "released",
            LossReason::MaximumHold => "maximum_hold",
            LossReason::Closed => "closed",
            LossReason::RuntimeStopped => return Self::PANICKED,
            _ => "unknown",
        };
        let reason = explanation.to_string().into();
        Self { cause, reason }
    }

    /// Returns false if the holder has ended the lease itself.
    pub(crate) fn is_unwanted(&self) -> bool {
        *self != Self::RELEASED && *self != Self::DETACHED
    }

    pub(crate) fn of(self, resource: &ResourceName) -> Failure {
        Failure::Lost {
            resource: resource.to_string(),
            loss: self,
        }
    }
}

impl From<&LockLost> for Loss {
    fn from(lost: &LockLost) -> Self {
        Self::explained(lost.reason(), lost.explanation())
    }
}

impl Failure {
    pub(crate) fn invalid(field: &str, reason: impl Display) -> Self {
        Self::Invalid {
            field: field.to_owned(),
            reason: reason.to_string(),
        }
    }

    pub(crate) fn cancelled_hold(name: &ResourceName) -> Self {
        Self::cancelled(format!("the hold of {name}"), true)
    }

    /// The hold was cancelled before the Rust client has seen it.
    pub(crate) fn never_started(name: &ResourceName) -> Self {
        Self::cancelled(format!("the hold of {name}"), false)
    }

    pub(crate) fn cancelled(subject: String, has_effect: bool) -> Self {
        Self::Cancelled {
            subject,
            has_effect,
        }
    }

    /// A failure without a failed call, after which the job can run again.
    pub(crate) fn temporary(message: impl Display) -> Self {
        Self::Call {
            message: message.to_string(),
            code: Some(UNAVAILABLE),
            has_effect: true,
            is_temporary: true,
        }
    }

    pub(crate) fn cannot_start(error: impl Display) -> Self {
        Self::Call {
            message: format!("the client's thread cannot start: {error}"),
            code: None,
            has_effect: false,
            is_temporary: true,
        }
    }

    /// The task of a call has ended without a result, which only a panic causes.
    pub(crate) fn stopped() -> Self {
        Self::permanent(PANICKED)
    }

    pub(crate) fn inherited() -> Self {
        Self::permanent("the call belongs to the parent process")
    }

    fn permanent(message: impl Display) -> Self {
        Self::Call {
            message: message.to_string(),
            code: None,
            has_effect: true,
            is_temporary: false,
        }
    }

    /// Returns whether the client may be withdrawing a request or releasing a grant because of this failure.
    pub(crate) fn may_need_cleanup(&self) -> bool {
        match self {
            Self::Call { has_effect, .. }
            | Self::Cancelled { has_effect, .. }
            | Self::Closed { has_effect } => *has_effect,
            Self::Lost { .. } | Self::TicketRefused { .. } => true,
            _ => false,
        }
    }
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        let has_effect = error.can_have_had_effect();
        let advice = match (error.kind(), error.last_cause()) {
            (ErrorKind::Invalid { field, limit }, None) => return Self::invalid(field, limit),
            (ErrorKind::Closed, _) => return Self::Closed { has_effect },
            (ErrorKind::Lost { resource, reason }, _) => {
                return Loss::explained(*reason, reason).of(resource);
            }
            (_, Some(Cause::Unreachable { .. })) => {
                "; check that the cluster runs at the endpoints (FENCEPOST_ENDPOINTS)"
            }
            _ => "",
        };
        Self::Call {
            message: format!("{error}{advice}"),
            code: error.grpc_code(),
            has_effect,
            is_temporary: error.is_temporary(),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::from(&error)
    }
}

impl From<&LockLost> for Failure {
    fn from(lost: &LockLost) -> Self {
        Loss::from(lost).of(lost.resource())
    }
}

impl From<&TicketRefused> for Failure {
    fn from(refusal: &TicketRefused) -> Self {
        Self::TicketRefused {
            resource: refusal.resource.to_string(),
            reason: refusal.reason.as_str(),
        }
    }
}

impl From<ResumeError> for Failure {
    fn from(error: ResumeError) -> Self {
        match &error {
            ResumeError::Refused(refusal) => refusal.into(),
            ResumeError::Failed(error) => error.into(),
            _ => Self::permanent(error),
        }
    }
}

impl From<DetachError> for Failure {
    fn from(error: DetachError) -> Self {
        match &error {
            DetachError::Lost(lost) => lost.into(),
            DetachError::Failed(error) => error.into(),
            _ => Self::permanent(error),
        }
    }
}

impl From<GuardError<GuardRegisterError>> for Failure {
    fn from(error: GuardError<GuardRegisterError>) -> Self {
        match error {
            GuardError::Refused(Refusal::Stale {
                presented,
                required,
            }) => Self::Stale {
                presented: presented.get(),
                required: required.get(),
            },
            GuardError::Refused(Refusal::Foreign(Foreign::Issuer {
                presented,
                expected,
            })) => Self::ForeignIssuer {
                presented: presented.to_string(),
                expected: expected.to_string(),
            },
            GuardError::Refused(refusal) => Self::permanent(refusal),
            GuardError::Failed(GuardRegisterError::Call(error)) => error.into(),
            GuardError::Failed(GuardRegisterError::Ahead(ahead)) => Self::Call {
                message: ahead.to_string(),
                code: Some(FAILED_PRECONDITION),
                has_effect: false,
                is_temporary: false,
            },
        }
    }
}

impl<'py> IntoPyObject<'py> for Failure {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {
        match self {
            Self::Invalid { field, reason } => create(py, "invalid", (field, reason)),
            Self::NotAcquired {
                resource,
                holder,
                message,
            } => create(py, "not_acquired", (resource, holder, message)),
            Self::TicketRefused { resource, reason } => {
                create(py, "ticket_refused", (resource, reason))
            }
            Self::Lost { resource, loss } => {
                create(py, "lost", (resource, loss.reason, loss.cause))
            }
            Self::Call {
                message,
                code,
                has_effect,
                is_temporary,
            } => create(py, "failed", (message, code, has_effect, is_temporary)),
            Self::Cancelled {
                subject,
                has_effect,
            } => create(py, "cancelled", (subject, has_effect)),
            Self::Closed { has_effect } => create(py, "closed", (has_effect,)),
            Self::Stale {
                presented,
                required,
            } => create(py, "stale", (presented, required)),
            Self::ForeignIssuer {
                presented,
                expected,
            } => create(py, "foreign", (presented, expected)),
        }
    }
}

fn create<'py>(
    py: Python<'py>,
    function: &str,
    arguments: impl PyCallArgs<'py>,
) -> PyResult<Bound<'py, PyAny>> {
    py.import("fencepost._failures")?
        .call_method1(function, arguments)
}

/// Only a thread that Python has called may use this, and it must hold no mutex.
impl From<Failure> for PyErr {
    fn from(failure: Failure) -> Self {
        Python::attach(|py| {
            failure
                .into_pyobject(py)
                .map_or_else(|error| error, Self::from_value)
        })
    }
}
