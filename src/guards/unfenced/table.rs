//! The durable record of calls, in your own database.

use std::fmt;
use std::time::SystemTime;

use fencepost_core::guard::EqualTokens;
use fencepost_core::sequencer::Sequencer;
use sqlx::Transaction;

use crate::sql::{GuardTable, SqlDatabase, SqlError, Statement, TableName, roll_back};

use super::call::{Call, CallState};
use super::error::CallError;
use super::key::IdempotencyKey;
use super::operation::Operation;
use super::row;
use super::service::ServiceOptions;

/// The longest request that is recorded, in bytes.
pub const REQUEST_BYTES_MAX: usize = 64 * 1024;

/// Calls to one service, recorded in a table next to the marks that guard them and the data that they
/// concern.
///
/// `DB` is the database: `Calls::<sqlx::Sqlite>::create(...)`. Use one table per service.
pub struct Calls<DB> {
    pub(super) table: TableName,
    pub(super) guard: GuardTable<DB>,
    pub(super) service: ServiceOptions,
}

/// A call that [`Calls::record`] has recorded or found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecordOutcome {
    /// It is recorded once your transaction commits. Then send it.
    New(Call),
    /// The same grant recorded it before: the work is being repeated.
    Existing(Call),
}

impl RecordOutcome {
    /// Returns the call, new or not.
    #[must_use]
    pub fn into_call(self) -> Call {
        match self {
            Self::New(call) | Self::Existing(call) => call,
        }
    }
}

impl<DB: SqlDatabase> Calls<DB> {
    /// The statement that creates a table of calls, for schema migrations.
    ///
    /// # Errors
    ///
    /// [`SqlError::Identifier`] for an invalid name.
    pub fn create_sql(table: &str) -> Result<String, SqlError> {
        Ok(row::create_sql::<DB>(&TableName::parse::<DB>(table)?))
    }

    /// Creates the table of calls if it does not exist, and opens it.
    ///
    /// # Errors
    ///
    /// As [`Calls::open`].
    pub async fn create(
        connection: &mut DB::Connection,
        table: &str,
        guard: GuardTable<DB>,
        service: ServiceOptions,
    ) -> Result<Self, SqlError> {
        DB::execute_script(connection, Self::create_sql(table)?).await?;
        Self::open(connection, table, guard, service).await
    }

    /// Opens a table of calls that was created by [`Calls::create_sql`].
    ///
    /// # Errors
    ///
    /// [`SqlError::Identifier`] for an invalid name; [`SqlError::Unfit`] if the table does not exist or lacks
    /// a column, or if the guard admits each token only once, since a call needs two admissions.
    pub async fn open(
        connection: &mut DB::Connection,
        table: &str,
        guard: GuardTable<DB>,
        service: ServiceOptions,
    ) -> Result<Self, SqlError> {
        let table = TableName::parse::<DB>(table)?;
        if guard.rules().equal() == EqualTokens::Once {
            return Err(table.unfit(
                "its guard admits each token once, but a call is admitted when it is recorded and again \
                 when it is sent; use a guard that lets equal tokens write again",
            ));
        }
        let table = row::open::<DB>(connection, table).await?;
        Ok(Self {
            table,
            guard,
            service,
        })
    }

    /// The options of the service.
    #[must_use]
    pub fn service(&self) -> &ServiceOptions {
        &self.service
    }

    /// Records a call in your transaction, after the guard admitted the grant: the mark, the record and your
    /// own writes commit together, or not at all. Nothing is sent.
    ///
    /// Call it before the transaction's first read. The same grant, operation and request return the same
    /// call, with the key that it was recorded with, however often you repeat the work. `now` becomes the time of
    /// the record.
    ///
    /// Like [`GuardTable::fenced`], it takes the transaction, and rolls it back after any error. So a program that
    /// ignores a refusal cannot commit:
    ///
    /// ```compile_fail,E0382
    /// # use fencepost_guards::{sequencer::Sequencer, unfenced::{Calls, Operation}};
    /// # async fn example(tx: sqlx::SqliteTransaction<'_>, calls: Calls<sqlx::Sqlite>, grant: Sequencer, now: std::time::SystemTime) {
    /// let _ = calls.record(tx, &grant, &Operation::Only, "5 EUR", now).await;
    /// let _ = tx.commit().await;
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`CallError::Refused`] for a stale or foreign grant; [`CallError::Unsettled`]; [`CallError::KeyTaken`] and
    /// [`CallError::OnlyCallConflict`] for calls that the service could not distinguish; [`CallError::Request`];
    /// [`CallError::Sql`].
    pub async fn record<'c>(
        &self,
        transaction: Transaction<'c, DB>,
        sequencer: &Sequencer,
        operation: &Operation,
        request: &str,
        now: SystemTime,
    ) -> Result<(Transaction<'c, DB>, RecordOutcome), CallError> {
        if let Err(error) = check_request(request) {
            return Err(roll_back(transaction, error).await);
        }
        let mut transaction = self.guard.fenced(transaction, sequencer).await?;
        match self
            .find_or_insert(&mut transaction, sequencer, operation, request, now)
            .await
        {
            Ok(recorded) => Ok((transaction, recorded)),
            Err(error) => Err(roll_back(transaction, error).await),
        }
    }

    /// Records a call in a fenced transaction, unless it is recorded.
    async fn find_or_insert(
        &self,
        transaction: &mut Transaction<'_, DB>,
        sequencer: &Sequencer,
        operation: &Operation,
        request: &str,
        now: SystemTime,
    ) -> Result<RecordOutcome, CallError> {
        let key = IdempotencyKey::new(sequencer, operation, self.service.key_format);
        // Not by `key`: a stored key may have an older format.
        let mut sql = self.select_by_grant(sequencer);
        sql.push(" AND ")
            .push_name("operation")
            .push(" = ")
            .bind_text(operation.as_str());
        if let Some(call) = self.first(transaction, sql).await? {
            return match call.request == request {
                true => Ok(RecordOutcome::Existing(call)),
                false => Err(CallError::KeyTaken { key: call.key }),
            };
        }
        let mut sql = self.select_by_grant(sequencer);
        if *operation != Operation::Only {
            sql.push(" AND ")
                .push_name("operation")
                .push(" = ")
                .bind_text("");
        }
        sql.push(" LIMIT 1");
        if self.first(transaction, sql).await?.is_some() {
            return Err(CallError::OnlyCallConflict { key });
        }
        if let Some(call) = self.oldest_open_call(transaction, sequencer).await? {
            return Err(CallError::Unsettled(Box::new(call)));
        }
        let call = Call {
            key,
            sequencer: sequencer.clone(),
            operation: operation.clone(),
            request: request.to_owned(),
            state: CallState::Pending,
            attempts: 0,
            recorded_at: now,
            sent_at: None,
        };
        self.insert(transaction, &call).await?;
        Ok(RecordOutcome::New(call))
    }

    /// Finds a call by its key.
    ///
    /// # Errors
    ///
    /// [`CallError::Sql`], [`CallError::Record`].
    pub async fn find(
        &self,
        connection: &mut DB::Connection,
        key: &IdempotencyKey,
    ) -> Result<Option<Call>, CallError> {
        let mut sql = row::select::<DB>(&self.table);
        sql.push_name("call_key")
            .push(" = ")
            .bind_text(key.as_str());
        self.first(connection, sql).await
    }

    pub(super) async fn first(
        &self,
        connection: &mut DB::Connection,
        sql: Statement<DB>,
    ) -> Result<Option<Call>, CallError> {
        let rows = DB::query(connection, sql).await?;
        rows.into_iter().next().map(row::parse).transpose()
    }

    /// Selects the calls of one grant.
    fn select_by_grant(&self, sequencer: &Sequencer) -> Statement<DB> {
        let mut sql = row::select::<DB>(&self.table);
        sql.push_name("resource")
            .push(" = ")
            .bind_text(sequencer.resource.as_str());
        sql.push(" AND ").push_name("token").push(" = ");
        sql.bind_integer(sequencer.token.as_i64());
        sql
    }

    /// The oldest open call of an earlier grant for the same resource.
    async fn oldest_open_call(
        &self,
        connection: &mut DB::Connection,
        sequencer: &Sequencer,
    ) -> Result<Option<Call>, CallError> {
        let mut sql = row::select::<DB>(&self.table);
        sql.push_name("resource")
            .push(" = ")
            .bind_text(sequencer.resource.as_str());
        sql.push(" AND ").push_name("token").push(" < ");
        sql.bind_integer(sequencer.token.as_i64()).push(" AND ");
        push_open(&mut sql);
        sql.push(" ORDER BY ")
            .push_name("token")
            .push(", ")
            .push_name("recorded_ms");
        sql.push(" LIMIT 1");
        self.first(connection, sql).await
    }

    async fn insert(&self, connection: &mut DB::Connection, call: &Call) -> Result<(), CallError> {
        let mut sql = Statement::<DB>::new("INSERT INTO ");
        sql.push(&self.table.quoted::<DB>()).push(" (");
        let texts = [
            ("call_key", call.key.as_str()),
            ("resource", call.sequencer.resource.as_str()),
            ("issuer", call.sequencer.issuer.as_str()),
            ("operation", call.operation.as_str()),
            ("request", call.request.as_str()),
            ("state", call.state.as_str()),
        ];
        let numbers = [
            ("token", call.sequencer.token.as_i64()),
            ("attempts", i64::from(call.attempts)),
            ("recorded_ms", row::unix_millis(call.recorded_at)),
        ];
        let names = texts.iter().map(|(name, _)| name);
        let names = names.chain(numbers.iter().map(|(name, _)| name));
        sql.push_list(names, |sql, name| {
            sql.push_name(name);
        });
        sql.push(") VALUES (");
        sql.push_list(texts, |sql, (_, text)| {
            sql.bind_text(text);
        });
        sql.push(", ");
        sql.push_list(numbers, |sql, (_, number)| {
            sql.bind_integer(number);
        });
        sql.push(")");
        DB::execute(connection, sql).await?;
        Ok(())
    }
}

/// `state IN ('pending', 'unknown')`.
pub(super) fn push_open<DB: SqlDatabase>(sql: &mut Statement<DB>) {
    sql.push_name("state")
        .push(" IN (")
        .bind_text("pending")
        .push(", ");
    sql.bind_text("unknown").push(")");
}

/// PostgreSQL cannot store NUL in a text, and a request must be sent again unchanged.
fn check_request(request: &str) -> Result<(), CallError> {
    let limit = REQUEST_BYTES_MAX;
    let reason = match request {
        long if long.len() > limit => "too long",
        nul if nul.contains('\0') => "not plain text",
        _ => return Ok(()),
    };
    Err(CallError::Request { reason, limit })
}

// Not derived, since a derive would require the same of `DB`.
impl<DB> Clone for Calls<DB> {
    fn clone(&self) -> Self {
        Self {
            table: self.table.clone(),
            guard: self.guard.clone(),
            service: self.service.clone(),
        }
    }
}

impl<DB> fmt::Debug for Calls<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Calls")
            .field("table", &self.table)
            .field("service", &self.service)
            .finish_non_exhaustive()
    }
}
