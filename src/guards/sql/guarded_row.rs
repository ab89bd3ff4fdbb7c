//! A write to a row that carries its own mark, and why it affected no row.

use std::fmt;

use fencepost_core::{
    guard::{Foreign, Refusal},
    token::TokenValue,
};
use sqlx::{Connection as _, Encode, Type, TypeInfo as _, encode::IsNull};

use crate::enforcement::TriggerRefusal;

use super::{
    SqlDatabase, SqlError,
    dialect::{TriggerCheck, Upsert},
    guarded_table::TableDefinition,
    names::Identifier,
    parse,
    statement::Statement,
};

/// Attempts to write. Each attempt after the first means that the row changed between statement and check. So
/// many in sequence mean that something else prevents the write.
const ATTEMPTS_MAX: usize = 8;

/// Keeps a trigger's refusal from failing the caller's transaction.
const SAVEPOINT: &str = "fencepost_row";

/// Binds a value, once for each place where the statement needs it.
pub(super) type Value<'v, DB> = Box<dyn Fn(&mut Statement<DB>) + Send + Sync + 'v>;

/// Builds a write: name every key value, in the order of the key columns, then the columns to set, then call
/// [`update`](RowWrite::update) or [`upsert`](RowWrite::upsert).
///
/// Both work on a plain connection, and inside your transaction, where nothing is kept until you commit. `Ok`
/// means that the row was written, so there is no outcome to inspect:
///
/// ```compile_fail,E0432
/// use fencepost_guards::sql::WriteOutcome;
/// ```
///
/// A refusal undoes none of your transaction's other writes. Roll back unless they are valid without this one.
pub struct RowWrite<'t, DB: SqlDatabase> {
    pub(super) table: &'t TableDefinition,
    pub(super) presented: TokenValue,
    foreign: Option<Foreign>,
    pub(super) key: Vec<Value<'t, DB>>,
    pub(super) columns: Vec<(Identifier, Value<'t, DB>)>,
    /// The version column, and the version that is expected there.
    pub(super) version: Option<(Identifier, i64)>,
    /// The first error while building; reported before anything is sent.
    error: Option<SqlError>,
}

/// The state of a row after a statement affected none, if the row has not refused it.
enum RowState {
    Missing,
    /// The mark allows the write. With `equal`, it is already the presented token.
    Writable {
        equal: bool,
    },
}

impl<'t, DB: SqlDatabase> RowWrite<'t, DB> {
    pub(super) fn new(
        table: &'t TableDefinition,
        presented: TokenValue,
        foreign: Option<Foreign>,
    ) -> Self {
        Self {
            table,
            presented,
            foreign,
            key: Vec::new(),
            columns: Vec::new(),
            version: None,
            error: None,
        }
    }

    /// Sets the value of the next key column, which must not be NULL.
    #[must_use]
    pub fn key<V>(mut self, value: V) -> Self
    where
        V: Encode<'t, DB> + Type<DB> + Send + Sync + 't,
    {
        let Some(&class) = self.table.classes.get(self.key.len()) else {
            return self.with_error("it has more key values than the table has key columns");
        };
        let kind = value.produces().unwrap_or_else(V::type_info);
        if !DB::compares_exactly(class, &kind) {
            let column = &self.table.key[self.key.len()];
            let reason = format!(
                "key column {column} does not compare exactly with a value of type {}",
                kind.name()
            );
            return self.with_error(&reason);
        }
        let mut encoded = DB::ArgumentBuffer::default();
        // An encoding error is reported when the statement is built.
        if let Ok(IsNull::Yes) = value.encode_by_ref(&mut encoded) {
            let column = &self.table.key[self.key.len()];
            let reason = format!(
                "key column {column} is given NULL, which does not identify a row: several rows may have it"
            );
            return self.with_error(&reason);
        }
        self.key.push(Box::new(move |statement| {
            statement.bind(&value);
        }));
        self
    }

    /// Sets a column to a value.
    #[must_use]
    pub fn set<V>(mut self, column: &str, value: V) -> Self
    where
        V: Encode<'t, DB> + Type<DB> + Send + Sync + 't,
    {
        match self.settable_column(column) {
            Ok(column) => self.columns.push((
                column,
                Box::new(move |statement| {
                    statement.bind(&value);
                }),
            )),
            Err(error) => drop(self.error.get_or_insert(error)),
        }
        self
    }

    /// Writes only if `column` still holds `version`, and then increments it, in the same statement as the
    /// token check. For writers that share a lease, or that read the row before they had one. Only for
    /// [`update`](RowWrite::update): a missing row has no version.
    #[must_use]
    pub fn expect_version(mut self, column: &str, version: i64) -> Self {
        let column_to_set = self.settable_column(column);
        match (column_to_set, version.checked_add(1)) {
            (Ok(_), _) if self.version.is_some() => self.with_error("it expects two versions"),
            (Ok(_), None) => self.with_error("no version can follow the one that it expects"),
            (Ok(column), Some(_)) => {
                self.version = Some((column, version));
                self
            }
            (Err(error), _) => {
                self.error.get_or_insert(error);
                self
            }
        }
    }

    /// Writes the row if it exists and its mark allows it.
    ///
    /// # Errors
    ///
    /// [`SqlError::Refused`] for a stale or foreign token. It takes precedence over [`SqlError::VersionConflict`],
    /// since a holder that has lost its lease need not read again. [`SqlError::NoSuchRow`] if the row is missing.
    ///
    /// [`SqlError::Write`] or [`SqlError::Identifier`] for an invalid write, [`SqlError::Mark`] for a row
    /// with an invalid mark, [`SqlError::Unfit`] if the table lacks its triggers, [`SqlError::Database`].
    pub async fn update(self, connection: &mut DB::Connection) -> Result<(), SqlError> {
        self.write(connection, false).await
    }

    /// Writes the row if its mark allows it, or inserts it if it does not exist.
    ///
    /// # Errors
    ///
    /// As [`RowWrite::update`].
    pub async fn upsert(self, connection: &mut DB::Connection) -> Result<(), SqlError> {
        if self.version.is_some() {
            let reason = "an expected version is for `update`: a missing row has none";
            return self.with_error(reason).write(connection, true).await;
        }
        self.write(connection, true).await
    }

    /// Explains the result of your own conditional statement on this row, from the number of rows that it
    /// changed. Name only the key values, and the version if you expect one.
    ///
    /// Run the statement and this call in one transaction; otherwise the row may change in between. In
    /// MySQL's dialect, some clients count only changed rows, and report none if the same values are written
    /// again. So a row that already carries the presented token counts as written.
    ///
    /// # Errors
    ///
    /// As [`RowWrite::update`].
    pub async fn explain(
        mut self,
        rows_changed: u64,
        connection: &mut DB::Connection,
    ) -> Result<(), SqlError> {
        self.check_before_sending(false)?;
        if rows_changed > 0 {
            return Ok(());
        }
        match self.read_row_state(connection).await? {
            RowState::Missing => Err(self.no_such_row()),
            RowState::Writable { equal: true } if DB::MAY_COUNT_CHANGED_ROWS => Ok(()),
            RowState::Writable { .. } => Err(self.not_written_error()),
        }
    }

    /// Writes the row. Reports a trigger's error as a refusal only if the caller's transaction has survived it:
    /// a program may catch a refusal, and commit its other writes.
    async fn write(
        mut self,
        connection: &mut DB::Connection,
        or_insert: bool,
    ) -> Result<(), SqlError> {
        self.check_before_sending(true)?;
        self.table.check_opened_with_triggers()?;
        if !(DB::ERRORS_FAIL_TRANSACTION && connection.is_in_transaction()) {
            let written = self.run(connection, or_insert).await;
            return written.map_err(|error| self.stale_or(error));
        }
        // The statement's own condition refuses all other stale tokens, without an error.
        if !(or_insert && self.table.triggers.refuse_inserts) {
            return self.run(connection, or_insert).await;
        }
        // Not a nested `Transaction`: if its `begin` is cancelled, sqlx 0.9.1 rolls back the outer one, too.
        DB::execute_script(connection, format!("SAVEPOINT {SAVEPOINT}")).await?;
        let written = self.run(connection, or_insert).await;
        let end = match written {
            Ok(()) => format!("RELEASE {SAVEPOINT}"),
            Err(_) => format!("ROLLBACK TO {SAVEPOINT}; RELEASE {SAVEPOINT}"),
        };
        DB::execute_script(connection, end).await?;
        written.map_err(|error| self.stale_or(error))
    }

    /// Runs the statement and reads the row if none was affected. Without a transaction the row may change
    /// in between, so that the write could now pass; then it is retried. Marks only increase, so a refusal that
    /// is found afterwards also applies to the write.
    async fn run(&self, connection: &mut DB::Connection, or_insert: bool) -> Result<(), SqlError> {
        let on_conflict = or_insert && DB::UPSERT == Upsert::OnConflict;
        let mut conflict = None;
        for attempt in 0..ATTEMPTS_MAX {
            let statement = match on_conflict {
                true => self.upsert_statement(),
                false => self.update_statement(),
            };
            if DB::execute(connection, statement).await? > 0 {
                return Ok(());
            }
            self.check_triggers(connection).await?;
            match self.read_row_state(connection).await? {
                RowState::Missing if !or_insert => return Err(self.no_such_row()),
                RowState::Missing if !on_conflict => {
                    // The INSERT failed twice while our row did not exist: another row has the same unique
                    // key.
                    if let Some(error) = conflict.take() {
                        return Err(error);
                    }
                    match DB::execute(connection, self.insert_statement()).await {
                        Ok(_) => return Ok(()),
                        Err(error) if error.is_unique_violation() => conflict = Some(error),
                        Err(error) => return Err(error),
                    }
                }
                RowState::Writable { equal: true } if DB::MAY_COUNT_CHANGED_ROWS && attempt > 0 => {
                    return Ok(());
                }
                RowState::Missing | RowState::Writable { .. } => {}
            }
        }
        Err(self.not_written_error())
    }

    /// The refusal of a statement that a trigger refused as stale. SQLite's triggers see an upsert as an
    /// INSERT, and those that keep the marks of deleted rows refuse a write even if the row does not exist.
    fn stale_or(&self, error: SqlError) -> SqlError {
        match error.trigger_refusal() {
            Some(TriggerRefusal::Stale { required, .. }) => {
                TokenValue::new(required).map_or(error, |required| self.stale(required))
            }
            _ => error,
        }
    }

    /// Fails if the table lacks the triggers that the statement has required.
    async fn check_triggers(&self, connection: &mut DB::Connection) -> Result<(), SqlError> {
        let Some(TriggerCheck { dialect, .. }) = self.table.trigger_check::<DB>() else {
            return Ok(());
        };
        let mut sql = Statement::new("SELECT 'found'");
        self.require_triggers(&mut sql, " WHERE ");
        match DB::query(connection, sql).await?.is_empty() {
            true => Err(self.table.lacks_triggers(dialect, "")),
            false => Ok(()),
        }
    }

    /// Finds out why a guarded statement affected no row, and fails if the row has refused it.
    async fn read_row_state(&self, connection: &mut DB::Connection) -> Result<RowState, SqlError> {
        let rows = DB::query(connection, self.select_statement()).await?;
        let Some(cells) = rows.into_iter().next() else {
            return Ok(RowState::Missing);
        };
        let mut cells = cells.into_iter();
        let mark = parse::mark(&self.table.table, cells.next().flatten())?;
        let required = mark.and_then(|mark| self.table.rules.required(self.presented, mark));
        if let Some(required) = required {
            return Err(self.stale(required));
        }
        if let Some((column, expected)) = &self.version {
            let found = parse::version(&self.table.table, column, cells.next().flatten())?;
            if found != *expected {
                let expected = *expected;
                return Err(SqlError::VersionConflict { expected, found });
            }
        }
        let equal = mark == Some(self.presented) && self.version.is_none();
        Ok(RowState::Writable { equal })
    }

    /// Fails with what is known before any statement: an error while building, or a foreign sequencer.
    fn check_before_sending(&mut self, sets: bool) -> Result<(), SqlError> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if self.key.len() < self.table.key.len() {
            return Err(self.write_error("it has fewer key values than the table has key columns"));
        }
        if sets && self.columns.is_empty() {
            return Err(self.write_error("it sets no column"));
        }
        match self.foreign.take() {
            Some(foreign) => Err(Refusal::Foreign(foreign).into()),
            None => Ok(()),
        }
    }

    /// Checks that a column may be set: it is not a key column, not the mark, and not set already.
    fn settable_column(&self, column: &str) -> Result<Identifier, SqlError> {
        let column = Identifier::column(column)?;
        if self.key.len() < self.table.key.len() {
            return Err(self.write_error("name the key values before the columns to set"));
        }
        let set = self.columns.iter().map(|(column, _)| column);
        let fixed = self.table.key.iter().chain([&self.table.token]);
        let version = self.version.iter().map(|(column, _)| column);
        let mut taken = fixed.chain(set).chain(version);
        if taken.any(|other| other.name().eq_ignore_ascii_case(column.name())) {
            return Err(self.write_error(&format!("column {column} is set already")));
        }
        Ok(column)
    }

    fn with_error(mut self, reason: &str) -> Self {
        let error = self.write_error(reason);
        self.error.get_or_insert(error);
        self
    }

    fn write_error(&self, reason: &str) -> SqlError {
        SqlError::Write {
            table: self.table.table.display_name(),
            reason: reason.to_owned(),
        }
    }

    fn stale(&self, required: TokenValue) -> SqlError {
        SqlError::Refused(Refusal::Stale {
            presented: self.presented,
            required,
        })
    }

    fn no_such_row(&self) -> SqlError {
        SqlError::NoSuchRow {
            table: self.table.table.display_name(),
        }
    }

    fn not_written_error(&self) -> SqlError {
        self.table.table.unfit(format!(
            "token {} may write this row, but nothing was written; a trigger may prevent it",
            self.presented
        ))
    }
}

impl<DB: SqlDatabase> fmt::Debug for RowWrite<'_, DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns: Vec<_> = self.columns.iter().map(|(column, _)| column).collect();
        f.debug_struct("RowWrite")
            .field("table", &self.table.table)
            .field("presented", &self.presented)
            .field("columns", &columns)
            .finish_non_exhaustive()
    }
}
