//! Errors of recorded calls.

use fencepost_core::guard::Refusal;

use crate::sql::SqlError;

use super::call::Call;
use super::key::IdempotencyKey;

/// A refusal of the guard, or a failure.
///
/// The record remains correct after any of these: a call in the state [`Pending`](super::CallState::Pending)
/// was never sent.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The guard has refused the grant as stale or foreign. Nothing was recorded or sent.
    #[error(transparent)]
    Refused(Refusal),
    /// An earlier grant for this resource has left calls open, of which this is the oldest. Nothing was
    /// recorded. Settle it first: whether the new call is still wanted may depend on the result.
    #[error("the call \"{}\" of an earlier grant is still open: settle it first", .0.key)]
    Unsettled(Box<Call>),
    /// The database failed, or its table is not suitable.
    #[error(transparent)]
    Sql(SqlError),
    /// Another request is recorded for the same grant and operation. The service would do only one of the
    /// two, since both have one key.
    #[error(
        "another request is already recorded with the key \"{key}\": give each call of a grant its own operation"
    )]
    KeyTaken {
        /// The key of both calls.
        key: IdempotencyKey,
    },
    /// A grant makes several calls, and one of them is [`Operation::Only`](super::Operation::Only).
    #[error(
        "the grant of \"{key}\" has already recorded a call, and one of the two is `Operation::Only`: name both by `Operation::named`"
    )]
    OnlyCallConflict {
        /// The key of the call that was to be recorded.
        key: IdempotencyKey,
    },
    /// The request is too long, or not every database could store it as text.
    #[error("request is {reason}: it may have at most {limit} bytes and no NUL character")]
    Request {
        /// What is wrong with it.
        reason: &'static str,
        /// The maximum length in bytes.
        limit: usize,
    },
    /// No such call is recorded.
    #[error("no call with the key \"{key}\" is recorded")]
    NoSuchCall {
        /// The key.
        key: IdempotencyKey,
    },
    /// The grant is for another resource than the call.
    #[error(
        "the call \"{key}\" is not for the resource \"{resource}\": settle it under a grant for its own resource"
    )]
    OtherResource {
        /// The call's key.
        key: IdempotencyKey,
        /// The resource of the grant.
        resource: fencepost_core::resource::ResourceName,
    },
    /// The limit of a listing or a purge is out of range.
    #[error("limit is {given}: a page may have 1 to {limit} calls")]
    Page {
        /// The requested limit.
        given: usize,
        /// The highest limit.
        limit: usize,
    },
    /// A purge would delete records that may still be needed.
    #[error(
        "age is {given:?}: a settled record must be kept for at least {least:?}, as long as the service remembers its key"
    )]
    Age {
        /// The requested age.
        given: std::time::Duration,
        /// The lowest age: the service's retention of keys.
        least: std::time::Duration,
    },
    /// A stored record is invalid.
    #[error("the record of the call \"{key}\" has a {field} that cannot be read")]
    Record {
        /// Its key.
        key: String,
        /// The column.
        field: &'static str,
    },
}

impl CallError {
    /// Returns why the guard has refused the grant, or `None` for any other error.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) => Some(refusal),
            _ => None,
        }
    }
}

impl From<SqlError> for CallError {
    fn from(error: SqlError) -> Self {
        match error {
            SqlError::Refused(refusal) => Self::Refused(refusal),
            failure => Self::Sql(failure),
        }
    }
}

impl From<sqlx::Error> for CallError {
    fn from(error: sqlx::Error) -> Self {
        Self::Sql(error.into())
    }
}
