//! What differs between the databases.
//!
//! The SQL guards are written once, over [`SqlDatabase`]. A dialect says how names are quoted, how a row is
//! inserted or updated, how a mark is raised, and how to read the catalogue. Each has its own module next to
//! `sql`, behind its own feature.

use std::future::Future;

use fencepost_core::{guard::Rules, sequencer::Sequencer};

use crate::enforcement;

use super::{
    SqlError,
    names::{Identifier, TableName},
    statement::{Cells, Statement, Syntax, comparison},
    table_info::{ColumnClass, TableInfo},
};

/// A database that the SQL guards support: [`Sqlite`](sqlx::Sqlite), [`Postgres`](sqlx::Postgres) or
/// [`MySql`](sqlx::MySql), each behind its feature. Other crates cannot implement it.
#[expect(
    private_bounds,
    reason = "the requirements of a dialect are private, and may change"
)]
pub trait SqlDatabase: Driver {}

/// How to write a row that may or may not exist.
#[allow(
    dead_code,
    reason = "a build with a single dialect does not use everything"
)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Upsert {
    /// `INSERT ... ON CONFLICT (key) DO UPDATE ... WHERE`: one statement with a condition, which names the
    /// key that may conflict.
    OnConflict,
    /// An UPDATE, and an INSERT if that finds no row. MySQL's `ON DUPLICATE KEY UPDATE` has no condition, and
    /// updates the row of *any* unique key that conflicts: it would overwrite another person's row with the
    /// same e-mail address.
    UpdateThenInsert,
}

/// Looks for the trigger of `fencepost guard sql --table` that keeps a mark from falling.
pub(crate) struct TriggerCheck<DB: Syntax> {
    /// Appends a condition that is true if the table has this trigger. All releases give it the same name.
    pub(crate) push_condition: fn(&mut Statement<DB>, &TableName),
    /// The command's `--dialect` for this database.
    pub(crate) dialect: &'static str,
}

/// The triggers of a token column when its table was opened.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TokenTriggers {
    /// They are certainly missing. Only for a database without [`Driver::TRIGGER_CHECK`].
    pub(crate) are_missing: bool,
    /// They keep the marks of deleted rows, and so refuse an insert with an error. Only for a database with
    /// [`Driver::ERRORS_FAIL_TRANSACTION`].
    pub(crate) refuse_inserts: bool,
}

/// The definition of a table of marks.
#[derive(Debug)]
pub(crate) struct MarksTable {
    pub(crate) table: TableName,
    pub(crate) rules: Rules,
    /// The result of [`Driver::refuses_old_snapshots`] when the table was opened.
    #[allow(
        dead_code,
        reason = "a build with a single dialect does not use everything"
    )]
    pub(crate) refuses_old_snapshots: bool,
}

/// What the guards need from each database.
pub(crate) trait Driver: Syntax {
    /// The same database for the script generator.
    const KIND: enforcement::Dialect;

    /// How to write a row that may or may not exist.
    const UPSERT: Upsert;

    /// Whether "rows affected" may count only changed rows, so that writing the same values again reports
    /// none.
    const MAY_COUNT_CHANGED_ROWS: bool;

    /// The statement after which the server does not end the open transaction, however long its client is silent.
    const SUSPEND_TIMEOUTS: Option<&'static str> = None;

    /// The statement that reverses [`Self::SUSPEND_TIMEOUTS`], unless the end of the transaction does. It must be
    /// harmless if nothing is suspended.
    const RESTORE_TIMEOUTS: Option<&'static str> = None;

    /// Whether a key column compares exactly with a value of this type.
    fn compares_exactly(class: ColumnClass, value: &Self::TypeInfo) -> bool {
        let _ = (class, value);
        true
    }

    /// How to look for the triggers of a token column, as a condition of each write. `None` if that is too slow.
    const TRIGGER_CHECK: Option<TriggerCheck<Self>> = None;

    /// Whether any error fails the whole transaction, whose COMMIT then rolls back and reports success.
    const ERRORS_FAIL_TRANSACTION: bool = false;

    /// Finds out what the guard must know about the triggers of a token column when it opens the table.
    fn token_triggers(
        connection: &mut Self::Connection,
        table: &TableName,
    ) -> impl Future<Output = Result<TokenTriggers, SqlError>> + Send {
        let _ = (connection, table);
        std::future::ready(Ok(TokenTriggers::default()))
    }

    /// Runs a statement and returns the number of affected rows.
    fn execute(
        connection: &mut Self::Connection,
        statement: Statement<Self>,
    ) -> impl Future<Output = Result<u64, SqlError>> + Send;

    /// Queries rows of text.
    fn query(
        connection: &mut Self::Connection,
        statement: Statement<Self>,
    ) -> impl Future<Output = Result<Vec<Cells>, SqlError>> + Send;

    /// Runs statements without parameters, to create tables.
    fn execute_script(
        connection: &mut Self::Connection,
        sql: String,
    ) -> impl Future<Output = Result<(), SqlError>> + Send;

    /// Reads the definition of a table from the catalogue. `key` lists the columns that are to be its key.
    fn table_info(
        connection: &mut Self::Connection,
        table: &TableName,
        key: &[Identifier],
    ) -> impl Future<Output = Result<TableInfo, SqlError>> + Send;

    /// The statements that create a table of marks.
    fn create_marks_sql(table: &TableName) -> String;

    /// Further columns of a table of marks, besides `resource`, `issuer` and `token`.
    const EXTRA_MARK_COLUMNS: &'static [&'static str] = &[];

    /// Whether the server can refuse old snapshots itself. This is queried once, when the table is opened,
    /// and only for databases where a raised mark can be newer than what the transaction reads.
    fn refuses_old_snapshots(
        connection: &mut Self::Connection,
    ) -> impl Future<Output = Result<bool, SqlError>> + Send {
        let _ = connection;
        std::future::ready(Ok(false))
    }

    /// Raises a mark to the sequencer's token and locks it until the end of the transaction.
    ///
    /// The statement fails if the mark refuses the token. This returns false if the transaction can then still read
    /// the mark, and otherwise the error, which [reports it](super::refusing_mark). False can also mean that a trigger
    /// has skipped the row.
    fn raise(
        connection: &mut Self::Connection,
        marks: &MarksTable,
        sequencer: &Sequencer,
    ) -> impl Future<Output = Result<bool, SqlError>> + Send;

    /// Prepares the rollback of the caller's transaction after an error, with which the server may have ended an
    /// enclosing transaction.
    fn before_rollback(connection: &mut Self::Connection) -> impl Future<Output = ()> + Send {
        let _ = connection;
        std::future::ready(())
    }

    /// Raises the marks of different resources in this order, with few round trips. Returns the sequencers whose marks
    /// it has not raised: the caller presents those one by one, which also names a refusal. By default these are all,
    /// for a database without round trips. As with [`Driver::raise`], an error may report a mark instead.
    fn raise_together<'s>(
        connection: &mut Self::Connection,
        marks: &MarksTable,
        group: &[&'s Sequencer],
    ) -> impl Future<Output = Result<Vec<&'s Sequencer>, SqlError>> + Send {
        let _ = (connection, marks);
        std::future::ready(Ok(group.to_vec()))
    }

    /// The error for a mark that allows a token but could not be raised to it.
    fn raise_error(table: &TableName) -> SqlError {
        table.unfit("its mark allows this token, but could not be raised; a trigger may prevent it")
    }
}

/// Raises a mark by a conditional `INSERT ... ON CONFLICT`: one statement that checks, raises and locks. If the mark
/// refuses the token, the statement evaluates `failure`, an expression that fails, with the stored row as `mark`.
#[allow(
    dead_code,
    reason = "a build with a single dialect does not use everything"
)]
pub(crate) async fn raise_on_conflict<DB: Driver>(
    connection: &mut DB::Connection,
    marks: &MarksTable,
    sequencer: &Sequencer,
    failure: &str,
) -> Result<bool, SqlError> {
    let sql = upsert_marks::<DB>(marks, failure, |sql| {
        sql.push("VALUES (");
        sql.bind_text(sequencer.resource.as_str()).push(", ");
        sql.bind_text(sequencer.issuer.as_str()).push(", ");
        sql.bind_integer(sequencer.token.as_i64()).push(")");
    });
    Ok(DB::execute(connection, sql).await? > 0)
}

/// That statement, for the rows of resource, issuer and token that `rows` appends.
pub(crate) fn upsert_marks<DB: Driver>(
    marks: &MarksTable,
    failure: &str,
    rows: impl FnOnce(&mut Statement<DB>),
) -> Statement<DB> {
    let table = &marks.table;
    let passes = comparison(&marks.rules);
    let mut sql = Statement::<DB>::new("INSERT INTO ");
    sql.push(&table.quoted::<DB>());
    sql.push(" AS mark (\"resource\", \"issuer\", \"token\") ");
    rows(&mut sql);
    sql.push(&format!(
        " ON CONFLICT (\"resource\") DO UPDATE SET \"token\" = CASE \
         WHEN mark.\"issuer\" = excluded.\"issuer\" AND mark.\"token\"{passes}excluded.\"token\" \
         THEN excluded.\"token\" ELSE {failure} END"
    ));
    sql
}

/// Implements the statement functions of [`Driver`], which are the same for each database. It is a macro
/// because sqlx's executors are specific to one database.
macro_rules! impl_statements {
    ($connection:ty) => {
        async fn execute(
            connection: &mut $connection,
            statement: $crate::sql::Statement<Self>,
        ) -> Result<u64, $crate::sql::SqlError> {
            let done = $crate::sql::execute(connection, statement).await?;
            Ok(done.rows_affected())
        }

        async fn query(
            connection: &mut $connection,
            statement: $crate::sql::Statement<Self>,
        ) -> Result<Vec<$crate::sql::Cells>, $crate::sql::SqlError> {
            $crate::sql::query(connection, statement).await
        }

        async fn execute_script(
            connection: &mut $connection,
            sql: String,
        ) -> Result<(), $crate::sql::SqlError> {
            let sql = sqlx::raw_sql(sqlx::AssertSqlSafe(sql));
            sql.execute(connection).await?;
            Ok(())
        }
    };
}
pub(crate) use impl_statements;
