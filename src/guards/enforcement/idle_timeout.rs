//! The migration after which PostgreSQL ends an abandoned fenced transaction.

use std::{ops::RangeInclusive, time::Duration};

use super::{Dialect, EnforcementError, name::Table, postgres::fence::idle};

/// A shorter timeout would end healthy transactions all the time, and a longer one helps no waiter.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(86_400);

/// The migration after which PostgreSQL ends a fenced transaction that stays idle, so that a frozen holder does not
/// keep its marks locked. Other transactions are not limited, and no other script changes or removes the timeout.
///
/// ```
/// use std::time::Duration;
/// use fencepost_guards::enforcement::{Dialect, IdleTimeoutScript};
///
/// let script = IdleTimeoutScript::new(Dialect::Postgres, "fencing_marks", Duration::from_secs(30))?;
/// assert!(script.create_table().apply().contains("CREATE TABLE IF NOT EXISTS"));
/// # Ok::<(), fencepost_guards::enforcement::EnforcementError>(())
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct IdleTimeoutScript {
    pub(super) marks: Table,
    pub(super) timeout: Duration,
    pub(super) creates_table: bool,
}

impl IdleTimeoutScript {
    /// The migration for an existing table of marks, named as for [`Enforcement::of_table`](super::Enforcement::of_table).
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for an invalid name, a timeout below 100 ms or above 24 hours, or another database than
    /// PostgreSQL.
    pub fn new(
        dialect: Dialect,
        guard_table: &str,
        timeout: Duration,
    ) -> Result<Self, EnforcementError> {
        check(dialect, timeout).map_err(EnforcementError::InvalidOptions)?;
        Ok(Self {
            marks: Table::parse(dialect, guard_table)?,
            timeout,
            creates_table: false,
        })
    }

    /// First creates the table if it does not exist. A name without a schema then follows the search path, as in
    /// [`GuardTableScript::table_if_missing`](super::GuardTableScript::table_if_missing).
    #[must_use]
    pub fn create_table(mut self) -> Self {
        self.creates_table = true;
        self
    }

    /// Generates one statement, which runs inside or outside a transaction. It replaces an earlier timeout.
    #[must_use]
    pub fn apply(&self) -> String {
        idle::apply(self)
    }

    /// Generates the statement that removes the timeout, whatever it was. The table keeps every mark.
    #[must_use]
    pub fn undo(&self) -> String {
        idle::undo(self)
    }
}

fn check(dialect: Dialect, timeout: Duration) -> Result<(), &'static str> {
    Err(match dialect {
        Dialect::Postgres if TIMEOUTS.contains(&timeout) => return Ok(()),
        Dialect::Postgres => {
            "--idle-timeout must be between 100ms and 24h; to remove the timeout, give any such time with --no-triggers and --undo"
        }
        Dialect::MariaDb => {
            "--idle-timeout needs PostgreSQL; in MariaDB, set idle_transaction_timeout on each connection"
        }
        Dialect::MySql => {
            "--idle-timeout needs PostgreSQL; in MySQL, set wait_timeout on each connection, and let your pool close \
             idle connections sooner"
        }
        Dialect::Sqlite => {
            "--idle-timeout needs PostgreSQL; SQLite cannot end the transaction of another process, and busy_timeout \
             limits how long the others wait"
        }
    })
}
