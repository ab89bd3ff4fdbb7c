//! The table of marks in MySQL's dialect, and how a mark is raised there.

use fencepost_core::sequencer::Sequencer;
use futures_util::StreamExt as _;
use sqlx::{
    AssertSqlSafe, Either, Executor as _, MySql, MySqlConnection, Row as _, mysql::MySqlRow,
};

use crate::sql::{MarksTable, SqlError, TableName, comparison};

use super::{
    error_number,
    snapshots::{WITH_SNAPSHOT_ISOLATION, map_snapshot_error},
};

/// ER_DATA_OUT_OF_RANGE, which [`raise_or_fail`] causes.
const ER_DATA_OUT_OF_RANGE: u16 = 1690;

/// The transaction read before it was fenced, and another holder was admitted in between.
pub(super) const OLD_SNAPSHOT: SqlError = SqlError::Isolation {
    level: "REPEATABLE READ",
    reason: "the transaction has read before it was fenced, and its snapshot is older than the mark, so \
             that it would read data that has been overwritten since; roll back, and call `fenced` \
             before the first read, or use READ COMMITTED",
};

/// The same, detected by the server, which does not report the isolation level. It has rolled the transaction
/// back.
pub(super) const SNAPSHOT_REFUSED: SqlError = SqlError::Isolation {
    level: "REPEATABLE READ or SERIALIZABLE",
    reason: "the mark has changed since the transaction's snapshot, which dates from its first read, or at \
             SERIALIZABLE from its first statement, so that it would read data that has been overwritten \
             since; the server has rolled it back: begin again, and call `fenced` before the first read, or \
             use READ COMMITTED",
};

/// VARBINARY compares bytes and keeps trailing blanks: two names must never share a mark. No text collation
/// does that in both MySQL and MariaDB. A resource name has at most 160 characters of four bytes, an issuer's
/// 80.
pub(super) fn create_sql(table: &TableName) -> String {
    format!(
        "CREATE TABLE IF NOT EXISTS {} (\n    \
             `resource` VARBINARY(640) NOT NULL PRIMARY KEY,\n    \
             `issuer` VARBINARY(320) NOT NULL,\n    \
             `token` BIGINT NOT NULL CHECK (`token` >= 0),\n    \
             `admissions` BIGINT NOT NULL\n\
         ) ENGINE=InnoDB",
        table.quoted::<MySql>()
    )
}

/// Raises a mark, with the server's own check of snapshots if it has one, and otherwise in steps.
pub(super) async fn raise(
    connection: &mut MySqlConnection,
    marks: &MarksTable,
    sequencer: &Sequencer,
) -> Result<bool, SqlError> {
    // The session may have enabled the server's check even if we raise in steps.
    let raised = match marks.refuses_old_snapshots {
        true => raise_with_server_check(connection, marks, sequencer).await,
        false => raise_in_steps(connection, marks, sequencer).await,
    };
    raised.map_err(|error| map_snapshot_error(error, SNAPSHOT_REFUSED))
}

/// Raises a mark on a server that refuses old snapshots itself.
///
/// One INSERT does nearly all of it: it locks, checks and raises the mark of an existing row, and reports two
/// affected rows. It fails if the token is refused. It reports one row if that is new, which it creates with
/// token 0. An UPDATE then raises the new mark.
///
/// An UPDATE alone would be slightly cheaper. But for a missing row it locks the gap, and two first
/// admissions would deadlock.
///
/// The server checks the snapshot before it changes the row, so no trigger can hide an old one.
///
/// This increments `admissions`, too. An equal token must change the row, so that older snapshots are
/// detected, and other clients of the table may raise in steps.
///
/// The statement is sent as text, with names as hexadecimal digits: if a caller is cancelled while sqlx 0.9.0
/// prepares a statement, the connection waits forever for a response.
async fn raise_with_server_check(
    connection: &mut MySqlConnection,
    marks: &MarksTable,
    sequencer: &Sequencer,
) -> Result<bool, SqlError> {
    let table = marks.table.quoted::<MySql>();
    let resource = hex_literal(sequencer.resource.as_str());
    let issuer = hex_literal(sequencer.issuer.as_str());
    let token = sequencer.token.as_i64();
    let passes = comparison(&marks.rules);
    let allowed = format!("`issuer` = {issuer} AND `token`{passes}{token}");
    let raise = raise_or_fail(&allowed, &token.to_string());
    let insert = format!(
        "{WITH_SNAPSHOT_ISOLATION}INSERT INTO {table} (`resource`, `issuer`, `token`, `admissions`) \
             VALUES ({resource}, {issuer}, 0, 0) ON DUPLICATE KEY UPDATE {raise}"
    );
    match unless_refused(rows_affected(connection, insert).await)? {
        None => return Ok(false),
        Some(2..) => return Ok(true),
        Some(_) => {}
    }
    // The row is new, and locked.
    let update = format!("UPDATE {table} SET {raise} WHERE `resource` = {resource}");
    let count = unless_refused(rows_affected(connection, update).await)?;
    Ok(count.is_some_and(|count| count > 0))
}

/// The assignments that raise a mark, or else fail the statement by an overflow, in
/// every SQL mode. The row count cannot show a refusal: with system versioning, or a trigger that sets a timestamp, a
/// row counts as changed even if the assignments leave it as it is.
pub(super) fn raise_or_fail(allowed: &str, token: &str) -> String {
    // `~0` is the highest unsigned number. Adding 0 makes SIGN return the increment of 1, and adding 1 overflows.
    // The token comes last: MySQL evaluates assignments from left to right.
    format!("`admissions` = `admissions` + SIGN(~0 + IF({allowed}, 0, 1)), `token` = {token}")
}

/// The result of a statement with [`raise_or_fail`], or `None` if it has refused a token and changed nothing.
pub(super) fn unless_refused<T>(result: Result<T, SqlError>) -> Result<Option<T>, SqlError> {
    match result {
        Err(error) if error_number(&error) == Some(ER_DATA_OUT_OF_RANGE) => Ok(None),
        result => result.map(Some),
    }
}

/// Runs a statement without parameters and returns the number of affected rows.
pub(super) async fn rows_affected(
    connection: &mut MySqlConnection,
    sql: String,
) -> Result<u64, SqlError> {
    let done = sqlx::raw_sql(AssertSqlSafe(sql))
        .execute(connection)
        .await?;
    Ok(done.rows_affected())
}

/// Raises a mark on a server that does not check snapshots.
///
/// It locks the row, reads `admissions` from the transaction's snapshot, and raises the mark only if that count is
/// still current. This prevents a lost update: an older snapshot would hide the writes of the previous holder.
/// See "Why MySQL needs three statements" in docs/reference/sql.md.
///
/// If the snapshot lacks the row, `MAX` gives NULL, which equals nothing.
///
/// The steps go to the server in one message, because others wait for the mark in the meantime, and three round
/// trips would take most of that time. Such a message cannot have parameters. Names are written as
/// hexadecimal digits, which cannot inject SQL.
async fn raise_in_steps(
    connection: &mut MySqlConnection,
    marks: &MarksTable,
    sequencer: &Sequencer,
) -> Result<bool, SqlError> {
    let table = marks.table.quoted::<MySql>();
    let resource = hex_literal(sequencer.resource.as_str());
    let issuer = hex_literal(sequencer.issuer.as_str());
    let token = sequencer.token.as_i64();
    let passes = comparison(&marks.rules);
    let allowed = format!(
        "`issuer` = {issuer} AND `token`{passes}{token} AND `admissions` = @fencepost_seen"
    );
    let raise = raise_or_fail(&allowed, &token.to_string());
    let steps = format!(
        "INSERT INTO {table} (`resource`, `issuer`, `token`, `admissions`) \
             VALUES ({resource}, {issuer}, 0, 0) ON DUPLICATE KEY UPDATE `resource` = `resource`; \
         SELECT MAX(`admissions`) INTO @fencepost_seen FROM {table} WHERE `resource` = {resource}; \
         UPDATE {table} SET {raise} WHERE `resource` = {resource}; \
         SELECT ROW_COUNT()"
    );
    let Some(rows) = unless_refused(lock_and_query(connection, marks, 1, steps).await)? else {
        return Ok(false);
    };
    let raised = rows.last().ok_or(sqlx::Error::RowNotFound)?;
    Ok(raised.try_get::<i64, _>(0)? > 0)
}

/// Sends a message whose first statement locks `locks` marks, and returns the rows of its queries.
///
/// That statement counts a new or unchanged row at most once, and a changed row twice. A transaction sees its own
/// changes, so a changed row would hide an old snapshot. This fault comes before the error of a later statement.
pub(super) async fn lock_and_query(
    connection: &mut MySqlConnection,
    marks: &MarksTable,
    locks: usize,
    message: String,
) -> Result<Vec<MySqlRow>, SqlError> {
    let responses = connection.fetch_many(sqlx::raw_sql(AssertSqlSafe(message)));
    let responses: Vec<_> = responses.collect().await;
    if let Some(Ok(Either::Left(locked))) = responses.first()
        && locked.rows_affected() > locks as u64
    {
        return Err(marks.table.unfit(
            "a trigger or system versioning changes a mark when it is locked, which would hide an old snapshot; \
             remove that from this table, and use ON UPDATE CURRENT_TIMESTAMP for a timestamp",
        ));
    }
    let rows = responses
        .into_iter()
        .filter_map(|response| response.map(Either::right).transpose());
    Ok(rows.collect::<Result<_, _>>()?)
}

/// A string as a hexadecimal literal.
pub(super) fn hex_literal(text: &str) -> String {
    format!("x'{}'", hex::encode(text))
}
