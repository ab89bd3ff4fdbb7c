//! A table whose rows carry their own mark.

use std::{fmt, marker::PhantomData, sync::Arc};

use fencepost_core::{
    guard::{Foreign, Rules},
    resource::ResourceName,
    sequencer::Sequencer,
};

use super::{
    RowWrite, SqlDatabase, SqlError,
    dialect::{TokenTriggers, TriggerCheck},
    names::{Identifier, TableName},
    table_info::ColumnClass,
};

/// A table in which every row carries the token of its last write.
///
/// Opening it checks that the table is suitable. Each of these mistakes would silently admit a stale write,
/// or block every write: a token column that compares as text (`'9' > '10'`), rounds (a float cannot
/// distinguish 2^53 from 2^53 + 1), is too narrow or may be NULL; a key that is not unique, or whose
/// collation treats different names as equal; a table that a crash empties, or that has no transactions.
///
/// Each write also requires the triggers of `fencepost guard sql --table`, unless you declare an
/// [`unmapped_column`](GuardedTable::unmapped_column). In MySQL and MariaDB, only [`open`](GuardedTable::open) looks
/// for them. MySQL hides them from an account without the privilege TRIGGER, so there only you can check them.
///
/// `DB` is the database: `GuardedTable::<sqlx::Postgres>::open(...)`.
pub struct GuardedTable<DB> {
    pub(super) definition: Arc<TableDefinition>,
    dialect: PhantomData<fn() -> DB>,
}

/// The definition of a guarded table.
#[derive(Debug, Clone)]
pub(super) struct TableDefinition {
    pub(super) table: TableName,
    pub(super) key: Vec<Identifier>,
    /// How the key columns compare, in their order.
    pub(super) classes: Vec<ColumnClass>,
    pub(super) token: Identifier,
    pub(super) rules: Rules,
    pub(super) triggers: TokenTriggers,
    /// No ORM maps the token column, so the table needs no triggers.
    is_unmapped: bool,
}

impl TableDefinition {
    /// The check that each write must pass, if any.
    pub(super) fn trigger_check<DB: SqlDatabase>(&self) -> Option<TriggerCheck<DB>> {
        DB::TRIGGER_CHECK.filter(|_| !self.is_unmapped)
    }

    /// Fails if the table needs triggers, and lacked them when it was opened.
    pub(super) fn check_opened_with_triggers(&self) -> Result<(), SqlError> {
        match self.triggers.are_missing && !self.is_unmapped {
            true => Err(self.lacks_triggers("mysql", " and open the table again")),
            false => Ok(()),
        }
    }

    /// The error for a table without triggers. `afterwards` is what to do once they are there.
    pub(super) fn lacks_triggers(&self, dialect: &str, afterwards: &str) -> SqlError {
        let table = self.table.display_name();
        let mut command = format!("fencepost guard sql --dialect {dialect} --table {table}");
        let key: Vec<_> = self.key.iter().map(Identifier::name).collect();
        if key != ["id"] {
            command = format!("{command} --key {}", key.join(","));
        }
        if self.token.name() != "fencing_token" {
            command = format!("{command} --token-column {}", self.token.name());
        }
        self.table.unfit(format!(
            "it lacks the triggers that keep its marks from falling, so an ORM could write an old token back; \
             apply the script of `{command}` (add `--unnamed-token allow` if an ORM also saves these rows, and \
             `--deletes keep-mark` if you delete any){afterwards}, or declare with `.unmapped_column()` that no ORM maps the column"
        ))
    }
}

impl<DB: SqlDatabase> GuardedTable<DB> {
    /// Opens `table`, whose rows are identified by the columns `key` and carry their mark in the column
    /// `token`. Do this once, at startup.
    ///
    /// In PostgreSQL and MySQL the table may be given as `schema.table`. A name without a schema is resolved
    /// once, on this connection (search path, current database), and means the same table on every other
    /// connection.
    ///
    /// # Errors
    ///
    /// [`SqlError::Identifier`] for an invalid name, [`SqlError::Unfit`] for a table that cannot be guarded
    /// (the message says what to change), [`SqlError::Database`].
    pub async fn open(
        connection: &mut DB::Connection,
        table: &str,
        key: &[&str],
        token: &str,
        rules: Rules,
    ) -> Result<Self, SqlError> {
        let mut table = TableName::parse::<DB>(table)?;
        let key: Result<Vec<_>, _> = key.iter().map(|name| Identifier::column(name)).collect();
        let (key, token) = (key?, Identifier::column(token)?);
        let table_info = DB::table_info(connection, &table, &key).await?;
        table_info.check::<DB>(&table, &key, &token)?;
        let class = |column| Ok(table_info.column::<DB>(&table, column)?.class);
        let classes: Result<Vec<_>, SqlError> = key.iter().map(class).collect();
        let classes = classes?;
        table.schema = table_info.schema;
        let triggers = DB::token_triggers(connection, &table).await?;
        let definition = TableDefinition {
            table,
            key,
            classes,
            token,
            rules,
            triggers,
            is_unmapped: false,
        };
        Ok(Self {
            definition: Arc::new(definition),
            dialect: PhantomData,
        })
    }

    /// Declares that no ORM maps the token column, so that writes do not require the table's triggers.
    ///
    /// Without triggers, a program that saves a whole row writes back the mark that it has read, and stale tokens
    /// pass again. A deleted row also loses its mark.
    #[must_use]
    pub fn unmapped_column(mut self) -> Self {
        Arc::make_mut(&mut self.definition).is_unmapped = true;
        self
    }

    /// Begins a write to one row under a grant.
    ///
    /// `protected_by` is the resource whose holder may write this row. Derive it from the row and never from
    /// the request: this keeps a token for one account from writing another.
    #[must_use]
    pub fn write(&self, protected_by: &ResourceName, sequencer: &Sequencer) -> RowWrite<'_, DB> {
        let foreign = if *protected_by == sequencer.resource {
            self.definition.rules.foreign(sequencer)
        } else {
            Some(Foreign::Resource {
                presented: sequencer.resource.clone(),
                expected: protected_by.clone(),
            })
        };
        RowWrite::new(&self.definition, sequencer.token, foreign)
    }
}

// Not derived, since a derive would require the same of `DB`.
impl<DB> Clone for GuardedTable<DB> {
    fn clone(&self) -> Self {
        Self {
            definition: Arc::clone(&self.definition),
            dialect: PhantomData,
        }
    }
}

impl<DB> fmt::Debug for GuardedTable<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.definition.fmt(f)
    }
}
