//! A table of marks, for data whose own tables cannot change.

use std::{fmt, marker::PhantomData, sync::Arc};

use fencepost_core::{
    guard::{Mark, Refusal, Rules},
    resource::ResourceName,
    sequencer::Sequencer,
};
use sqlx::Transaction;

use crate::enforcement::TriggerRefusal;

use super::{
    SqlDatabase, SqlError,
    dialect::MarksTable,
    names::{Identifier, TableName},
    parse,
    refusing_mark::RefusingMark,
    statement::{Statement, quoted},
};

/// Marks for any number of resources, in their own table next to the protected data.
///
/// Both must be in the same database, so that the mark and your writes commit together. `DB` is that
/// database: `GuardTable::<sqlx::Postgres>::create(...)`.
pub struct GuardTable<DB> {
    marks: Arc<MarksTable>,
    dialect: PhantomData<fn() -> DB>,
}

impl<DB: SqlDatabase> GuardTable<DB> {
    /// The statement that creates a table of marks, for schema migrations.
    ///
    /// # Errors
    ///
    /// [`SqlError::Identifier`] for an invalid name.
    pub fn create_sql(table: &str) -> Result<String, SqlError> {
        Ok(DB::create_marks_sql(&TableName::parse::<DB>(table)?))
    }

    /// Creates the table of marks if it does not exist, and opens it.
    ///
    /// # Errors
    ///
    /// As [`GuardTable::open`].
    pub async fn create(
        connection: &mut DB::Connection,
        table: &str,
        rules: Rules,
    ) -> Result<Self, SqlError> {
        DB::execute_script(connection, Self::create_sql(table)?).await?;
        Self::open(connection, table, rules).await
    }

    /// Opens a table of marks that was created by [`GuardTable::create_sql`]. A name without a schema is
    /// resolved once, on this connection, as by [`GuardedTable::open`](super::GuardedTable::open).
    ///
    /// # Errors
    ///
    /// [`SqlError::Identifier`] for an invalid name, [`SqlError::Unfit`] if the table does not exist or lacks
    /// a column, [`SqlError::Database`].
    pub async fn open(
        connection: &mut DB::Connection,
        table: &str,
        rules: Rules,
    ) -> Result<Self, SqlError> {
        let mut table = TableName::parse::<DB>(table)?;
        let column = Identifier::column;
        let (resource, issuer, token) = (column("resource")?, column("issuer")?, column("token")?);
        let names = [resource, issuer];
        let table_info = DB::table_info(connection, &table, &names).await?;
        table_info.check::<DB>(&table, &names[..1], &token)?;
        // The database compares the issuer, too.
        let issuer = table_info.column::<DB>(&table, &names[1])?;
        if let Some(reason) = &issuer.unfit_for_keys {
            return Err(table.unfit(format!("column {} {reason}", names[1])));
        }
        for more in DB::EXTRA_MARK_COLUMNS {
            table_info.column::<DB>(&table, &column(more)?)?;
        }
        table.schema = table_info.schema;
        let marks = MarksTable {
            table,
            rules,
            refuses_old_snapshots: DB::refuses_old_snapshots(connection).await?,
        };
        Ok(Self {
            marks: Arc::new(marks),
            dialect: PhantomData,
        })
    }

    /// Raises the mark to the sequencer's token, and returns your transaction if the token is admitted. The mark
    /// then stays locked until the transaction ends, and commits with your writes or not at all.
    ///
    /// After a refusal or another error, it rolls the transaction back. If you only borrow a transaction, pass a
    /// nested one, write through that, and commit it. A refusal then undoes only the nested one, and the outer one
    /// is not fenced.
    ///
    /// Call it before the transaction's first read: a newer holder may have changed what was read earlier. At
    /// MySQL's REPEATABLE READ even later reads would use that old snapshot, so the call fails there
    /// ([`SqlError::Isolation`]). In SQLite, use `BEGIN IMMEDIATE` if a read must come first.
    ///
    /// For several locks, call [`GuardTable::fenced_all`]. In MySQL, this call begins the snapshot, so a second one
    /// can fail if it has to wait for its mark.
    ///
    /// A rollback to an earlier savepoint also rolls back the mark: call this again before the next write.
    ///
    /// In PostgreSQL and MySQL, a [`Transaction`] that is only dropped (by `?`, for example) is rolled back when
    /// its connection is used next. A pool does that as soon as it gets the connection back. On your own
    /// connection it may never happen; then the mark stays locked, and the next holder waits until
    /// [the database ends the transaction](crate::enforcement::IdleTimeoutScript), by default forever.
    ///
    /// ```no_run
    /// # use fencepost_guards::{sequencer::Sequencer, sql::GuardTable};
    /// # async fn example(pool: sqlx::SqlitePool, guard: GuardTable<sqlx::Sqlite>, sequencer: Sequencer) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut tx = guard.fenced(pool.begin().await?, &sequencer).await?;
    /// sqlx::query("UPDATE invoices SET state = 'sent' WHERE id = 7").execute(&mut *tx).await?;
    /// tx.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`SqlError::Refused`] for a stale or foreign token, [`SqlError::Database`], [`SqlError::Isolation`],
    /// [`SqlError::Mark`] for an invalid stored mark, and [`SqlError::Unfit`] if a trigger interferes with the marks.
    pub async fn fenced<'c>(
        &self,
        mut transaction: Transaction<'c, DB>,
        sequencer: &Sequencer,
    ) -> Result<Transaction<'c, DB>, SqlError> {
        match self.raise(&mut transaction, sequencer).await {
            Ok(()) => Ok(transaction),
            Err(error) => Err(roll_back(transaction, error).await),
        }
    }

    /// Locks the mark, and raises it or refuses. After any error, the caller must roll back.
    pub(super) async fn raise(
        &self,
        transaction: &mut Transaction<'_, DB>,
        sequencer: &Sequencer,
    ) -> Result<(), SqlError> {
        if let Some(foreign) = self.rules().foreign(sequencer) {
            return Err(Refusal::Foreign(foreign).into());
        }
        match DB::raise(transaction, &self.marks, sequencer).await {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            // Triggers on the table may refuse before this statement does.
            Err(error)
                if matches!(
                    error.trigger_refusal(),
                    Some(TriggerRefusal::Stale { .. } | TriggerRefusal::IssuerChange)
                ) => {}
            Err(error) => {
                let reported = RefusingMark::of(&error).ok_or(error)?;
                return Err(self.reported_refusal(sequencer, reported));
            }
        }
        let mark = self
            .read(transaction, &sequencer.resource, DB::READ_NEWEST)
            .await?;
        Err(self.refusal(sequencer, mark.as_ref()))
    }

    /// The error for a token whose statement has failed with this mark.
    pub(super) fn reported_refusal(&self, sequencer: &Sequencer, mark: RefusingMark) -> SqlError {
        match parse::mark_with_issuer(self.table(), Some(mark.issuer), Some(mark.token)) {
            Ok(mark) => self.refusal(sequencer, mark.as_ref()),
            Err(invalid) => invalid,
        }
    }

    /// The error for a token that has not raised this mark.
    fn refusal(&self, sequencer: &Sequencer, mark: Option<&Mark>) -> SqlError {
        match self.rules().judge(sequencer, mark) {
            Err(refusal) => refusal.into(),
            // The statement and the rules implement the same condition. If they ever differ, admit nothing.
            Ok(()) => DB::raise_error(self.table()),
        }
    }

    /// The mark of a resource, for monitoring only: it may increase at any time.
    ///
    /// # Errors
    ///
    /// [`SqlError::Database`], and [`SqlError::Mark`] for an invalid stored mark.
    pub async fn mark(
        &self,
        connection: &mut DB::Connection,
        resource: &ResourceName,
    ) -> Result<Option<Mark>, SqlError> {
        self.read(connection, resource, "").await
    }

    /// The table, with its schema.
    pub(crate) fn table(&self) -> &TableName {
        &self.marks.table
    }

    pub(super) fn marks(&self) -> &MarksTable {
        &self.marks
    }

    pub(crate) fn rules(&self) -> &Rules {
        &self.marks.rules
    }

    async fn read(
        &self,
        connection: &mut DB::Connection,
        resource: &ResourceName,
        newest: &str,
    ) -> Result<Option<Mark>, SqlError> {
        let table = &self.marks.table;
        let mut sql = Statement::<DB>::new("SELECT ");
        sql.push(&DB::text_as_text(&quoted::<DB>("issuer")))
            .push(", ");
        sql.push(&DB::number_as_text(&quoted::<DB>("token")));
        sql.push(" FROM ")
            .push(&table.quoted::<DB>())
            .push(" WHERE ");
        sql.push_name("resource")
            .push(" = ")
            .bind_text(resource.as_str());
        sql.push(newest);
        let rows = DB::query(connection, sql).await?;
        let Some(cells) = rows.into_iter().next() else {
            return Ok(None);
        };
        let mut cells = cells.into_iter();
        let (issuer, token) = (cells.next().flatten(), cells.next().flatten());
        parse::mark_with_issuer(table, issuer, token)
    }
}

/// Rolls back a transaction that the caller has handed over, and returns `error`, which is the reason.
pub(crate) async fn roll_back<DB: SqlDatabase, E>(
    mut transaction: Transaction<'_, DB>,
    error: E,
) -> E {
    DB::before_rollback(&mut transaction).await;
    // This fails if the server has already ended the transaction. The first error says why.
    let _ = transaction.rollback().await;
    error
}

// Not derived, since a derive would require the same of `DB`.
impl<DB> Clone for GuardTable<DB> {
    fn clone(&self) -> Self {
        Self {
            marks: Arc::clone(&self.marks),
            dialect: PhantomData,
        }
    }
}

impl<DB> fmt::Debug for GuardTable<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.marks.fmt(f)
    }
}
