//! Errors of the SQL guards.

use fencepost_core::{guard::Refusal, limits::TOKEN_VALUE_MAX};

use crate::enforcement::TriggerRefusal;

use super::GroupRefusal;

/// A refusal or a failure of an SQL guard. [`SqlError::refusal`] tells them apart.
///
/// Nothing of the call was written, except after a [`SqlError::Database`] from a commit whose response was
/// lost. Repeating a call with the same sequencer is always safe: it is admitted again, or has become stale.
/// In your own transaction, roll back.
#[derive(Debug, thiserror::Error)]
pub enum SqlError {
    /// The token is stale or foreign. If the call has taken your transaction, it has rolled it back.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// [`GuardTable::fenced_all`](super::GuardTable::fenced_all) has refused a token of the group, and rolled the
    /// transaction back.
    #[error(transparent)]
    GroupRefused(#[from] GroupRefusal),
    /// The token is valid, but the row has changed since it was read, under the same lease or an earlier one. Read
    /// the row again, and decide again. Only for a write with [`expect_version`](super::RowWrite::expect_version).
    #[error("the row has version {found}, but the write expected {expected}; read it again")]
    VersionConflict {
        /// The version that the write expected.
        expected: i64,
        /// The version that the row has.
        found: i64,
    },
    /// No row has the key of an update.
    #[error("table \"{table}\" has no row with this key")]
    NoSuchRow {
        /// The table.
        table: String,
    },
    /// An invalid name of a table or column.
    #[error("\"{name}\" cannot be the name of a {what}: {reason}")]
    Identifier {
        /// `table` or `column`.
        what: &'static str,
        /// The name as given, cut to 80 characters.
        name: String,
        /// What is wrong with it.
        reason: &'static str,
    },
    /// The table is not suitable for tokens; the message says what to change.
    #[error("table \"{table}\" cannot be guarded: {reason}")]
    Unfit {
        /// The table.
        table: String,
        /// What is wrong, and what to do.
        reason: String,
    },
    /// An invalid write: a key column without a value, a column that is set twice, or no column to set.
    #[error("invalid write to table \"{table}\": {reason}")]
    Write {
        /// The table.
        table: String,
        /// What is wrong with the write.
        reason: String,
    },
    /// A stored mark is not a valid token.
    #[error(
        "table \"{table}\" holds \"{found}\" where a fencing token, at most {TOKEN_VALUE_MAX}, should be"
    )]
    Mark {
        /// The table.
        table: String,
        /// What was found there.
        found: String,
    },
    /// A stored row version is not an integer.
    #[error(
        "table \"{table}\" holds \"{found}\" in column \"{column}\", where a version should be"
    )]
    Version {
        /// The table.
        table: String,
        /// The column that was named as the version.
        column: String,
        /// What was found there.
        found: String,
    },
    /// The guard cannot protect this transaction at its isolation level. Roll back; the message says how to
    /// avoid this.
    #[error("refused at isolation level {level}: {reason}")]
    Isolation {
        /// The level, by its name in SQL.
        level: &'static str,
        /// What would go wrong, and what to do.
        reason: &'static str,
    },
    /// The database failed, or returned an error.
    #[error("the database failed: {0}")]
    Database(#[from] sqlx::Error),
}

impl SqlError {
    /// Returns why the guard has refused a token, also one of a group, or `None` for any other error. After a refusal,
    /// stop: a retry does not help.
    #[must_use]
    pub fn refusal(&self) -> Option<&Refusal> {
        match self {
            Self::Refused(refusal) | Self::GroupRefused(GroupRefusal { refusal, .. }) => {
                Some(refusal)
            }
            _ => None,
        }
    }

    /// True if the whole transaction may succeed when it runs again: the database was busy, no connection was
    /// free in time, or another transaction conflicted (a serialization failure, a deadlock, a lock timeout,
    /// an old snapshot). Roll back first, and repeat the reads, too.
    ///
    /// Check a failed commit as well, by `SqlError::from(error).may_retry()`: PostgreSQL detects some
    /// conflicts at SERIALIZABLE only there.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        match self {
            Self::Isolation { .. } | Self::Database(sqlx::Error::PoolTimedOut) => true,
            Self::Database(sqlx::Error::Database(error)) => {
                let code = error.code();
                code.is_some_and(|code| is_transient_code(&code, || error.to_string()))
            }
            _ => false,
        }
    }

    /// The refusal, if a trigger of [`enforcement`](crate::enforcement) caused this error. The statement was
    /// rolled back; in PostgreSQL, its transaction has failed, too.
    #[must_use]
    pub fn trigger_refusal(&self) -> Option<TriggerRefusal> {
        match self {
            Self::Database(error) => trigger_refusal(error),
            _ => None,
        }
    }

    /// Whether an INSERT found another row with the same unique key.
    pub(super) fn is_unique_violation(&self) -> bool {
        match self {
            Self::Database(sqlx::Error::Database(error)) => error.is_unique_violation(),
            _ => false,
        }
    }
}

/// The refusal, if a trigger of [`enforcement`](crate::enforcement) caused this error of sqlx. For statements
/// that do not go through a guard.
#[must_use]
pub fn trigger_refusal(error: &sqlx::Error) -> Option<TriggerRefusal> {
    let error = error.as_database_error()?;
    let refused = TriggerRefusal::from_message(error.message())?;
    // If the database has codes, the text alone is not enough: it could be quoted from a value.
    let code = error.code().unwrap_or_default();
    (code.len() < 5 || code == refused.sqlstate()).then_some(refused)
}

/// Whether an error code reports a conflict with another transaction.
fn is_transient_code(code: &str, shown: impl FnOnce() -> String) -> bool {
    match code {
        // SQLSTATE: a serialization failure (this includes MySQL's deadlocks, 1213), PostgreSQL's deadlock,
        // and a lock timeout.
        "40001" | "40P01" | "55P03" => true,
        // MySQL's "general error": the text begins with MySQL's own number. 1205 is a lock timeout, 1020 a
        // row that changed since the snapshot.
        "HY000" => {
            let shown = shown();
            shown.starts_with("1205 ") || shown.starts_with("1020 ")
        }
        // SQLite: SQLITE_BUSY (5) and SQLITE_LOCKED (6). Extended codes have the primary one in the low byte.
        // They have at most four digits; a SQLSTATE has five.
        _ if code.len() < 5 => {
            let number = code.parse::<u32>().ok();
            number.is_some_and(|number| matches!(number & 0xff, 5 | 6))
        }
        _ => false,
    }
}
