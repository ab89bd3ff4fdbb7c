//! The dialect of MySQL and MariaDB. It is tested on MariaDB.
//!
//! At REPEATABLE READ, the default, a plain read sees the transaction's snapshot, while an UPDATE sees the newest
//! row. So the guards compare tokens only in writes and locking reads. That alone would still allow a *lost update*:
//! the holder of token 34 takes its snapshot, the holder of 33 commits a balance of 110 instead of 100, and 34 raises
//! the mark, reads 100, and overwrites a write that it never saw.
//!
//! So a table of marks validates the snapshot, as in *optimistic concurrency control*. Each admitted transaction
//! increments the mark's `admissions`, and the guard refuses a transaction whose snapshot has an older number than the
//! locked row. The invariant: an admitted transaction's snapshot includes every transaction that has committed under
//! this mark. For the whole argument, see "Why MySQL needs three statements" in docs/reference/sql.md.
//!
//! The check assumes that locking the mark does not change its row, because a transaction sees its own changes instead of
//! its snapshot. A trigger that sets a column of the marks, or MariaDB's system versioning, would change it. The server then
//! counts that row twice, and the guard refuses the table.
//! At the other isolation levels, each read sees the newest row, so the check always passes.
//!
//! `marks` raises one mark, and `group` several. `snapshots` detects servers that can make the check themselves.
//!
//! `ON DUPLICATE KEY UPDATE` has no condition and matches any unique key. So it is used only for the table of marks,
//! which has one key.

mod catalogue;
mod group;
mod marks;
mod snapshots;

use fencepost_core::sequencer::Sequencer;
use sqlx::{
    Arguments as _, MySql, MySqlConnection, TypeInfo as _,
    error::BoxDynError,
    mysql::{MySqlArguments, MySqlDatabaseError, MySqlTypeInfo},
};

use crate::enforcement;

use super::sql::{
    ColumnClass, Driver, Identifier, MarksTable, SqlDatabase, SqlError, Syntax, TableInfo,
    TableName, TokenTriggers, Upsert, impl_statements,
};

/// The savepoint does not exist.
const ER_SP_DOES_NOT_EXIST: u16 = 1305;

impl SqlDatabase for MySql {}

impl Syntax for MySql {
    const CLOCK_US: &'static str = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))";
    const QUOTE: char = '`';
    const HAS_SCHEMAS: bool = true;
    const READ_NEWEST: &'static str = " FOR UPDATE";

    fn add_text(arguments: &mut MySqlArguments, value: &str) -> Result<(), BoxDynError> {
        arguments.add(value)
    }

    fn add_integer(arguments: &mut MySqlArguments, value: i64) -> Result<(), BoxDynError> {
        arguments.add(value)
    }

    fn number_as_text(column: &str) -> String {
        format!("CONVERT({column} USING utf8mb4)")
    }

    fn text_as_text(column: &str) -> String {
        format!("CONVERT({column} USING utf8mb4)")
    }
}

impl Driver for MySql {
    const KIND: enforcement::Dialect = enforcement::Dialect::MySql;
    const UPSERT: Upsert = Upsert::UpdateThenInsert;
    // sqlx requests found rows, but a proxy may not pass that on, and a statement of the caller may come from
    // another client.
    const MAY_COUNT_CHANGED_ROWS: bool = true;
    const EXTRA_MARK_COLUMNS: &'static [&'static str] = &["admissions"];
    // `wait_timeout` cannot be turned off, and 24 days is its maximum on Windows. Only MariaDB runs `/*M! */`.
    const SUSPEND_TIMEOUTS: Option<&'static str> = Some(
        "SET @fencepost_wait = @@wait_timeout, wait_timeout = 2147483 /*M! , \
         @fencepost_idle = @@idle_transaction_timeout, idle_transaction_timeout = 0, \
         @fencepost_write = @@idle_write_transaction_timeout, idle_write_transaction_timeout = 0 */",
    );
    const RESTORE_TIMEOUTS: Option<&'static str> = Some(
        "SET wait_timeout = CAST(COALESCE(@fencepost_wait, @@wait_timeout) AS UNSIGNED), /*M! \
         idle_transaction_timeout = CAST(COALESCE(@fencepost_idle, @@idle_transaction_timeout) AS UNSIGNED), \
         idle_write_transaction_timeout = CAST(COALESCE(@fencepost_write, @@idle_write_transaction_timeout) AS UNSIGNED), \
         @fencepost_idle = NULL, @fencepost_write = NULL, */ @fencepost_wait = NULL",
    );

    /// MySQL compares a number with a text as floats: 'x1' = 0, and above 2^53 one number equals several. So
    /// a key and its value must have the same kind of type.
    fn compares_exactly(class: ColumnClass, value: &MySqlTypeInfo) -> bool {
        let name = value.name();
        let integer = name.contains("INT") || name.contains("BOOL");
        let text = ["CHAR", "TEXT", "BLOB", "BINARY", "ENUM"];
        match class {
            ColumnClass::Integer => integer,
            ColumnClass::Text => text.iter().any(|text| name.contains(text)),
            ColumnClass::Other => true,
        }
    }

    impl_statements!(MySqlConnection);

    async fn table_info(
        connection: &mut MySqlConnection,
        table: &TableName,
        _key: &[Identifier],
    ) -> Result<TableInfo, SqlError> {
        catalogue::table_info(connection, table).await
    }

    /// A condition on `information_schema` would make each write about ten times slower, and take the snapshot of the
    /// caller's transaction.
    async fn token_triggers(
        connection: &mut MySqlConnection,
        table: &TableName,
    ) -> Result<TokenTriggers, SqlError> {
        Ok(TokenTriggers {
            are_missing: catalogue::lacks_triggers(connection, table).await?,
            ..TokenTriggers::default()
        })
    }

    fn create_marks_sql(table: &TableName) -> String {
        marks::create_sql(table)
    }

    async fn refuses_old_snapshots(connection: &mut MySqlConnection) -> Result<bool, SqlError> {
        snapshots::is_supported(connection).await
    }

    async fn raise(
        connection: &mut MySqlConnection,
        marks: &MarksTable,
        sequencer: &Sequencer,
    ) -> Result<bool, SqlError> {
        marks::raise(connection, marks, sequencer).await
    }

    /// After a deadlock or an old snapshot, the server has rolled back the whole transaction. If the caller's is
    /// nested, its owner does not know that, and its next writes would commit one by one. A read-only transaction
    /// makes them fail. So does the owner's next command, such as its commit: sqlx passes it the error of the
    /// rollback to the lost savepoint.
    async fn before_rollback(connection: &mut MySqlConnection) {
        // A savepoint lasts only inside a transaction.
        let probe = "SAVEPOINT fencepost_probe; RELEASE SAVEPOINT fencepost_probe";
        let probed = Self::execute_script(connection, probe.to_owned()).await;
        if probed.is_err_and(|error| error_number(&error) == Some(ER_SP_DOES_NOT_EXIST)) {
            // If this fails, the connection is lost, and nothing can commit.
            let _ =
                Self::execute_script(connection, "START TRANSACTION READ ONLY".to_owned()).await;
        }
    }

    async fn raise_together<'s>(
        connection: &mut MySqlConnection,
        marks: &MarksTable,
        group: &[&'s Sequencer],
    ) -> Result<Vec<&'s Sequencer>, SqlError> {
        match group::raise(connection, marks, group).await {
            Ok(true) => Ok(Vec::new()),
            Ok(false) => Ok(group.to_vec()),
            Err(error) => Err(snapshots::map_snapshot_error(
                error,
                marks::SNAPSHOT_REFUSED,
            )),
        }
    }

    fn raise_error(_table: &TableName) -> SqlError {
        marks::OLD_SNAPSHOT
    }
}

/// The server's own number of an error.
fn error_number(error: &SqlError) -> Option<u16> {
    match error {
        SqlError::Database(sqlx::Error::Database(error)) => error
            .try_downcast_ref::<MySqlDatabaseError>()
            .map(MySqlDatabaseError::number),
        _ => None,
    }
}
