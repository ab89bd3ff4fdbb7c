//! Migrations after which the database itself requires fenced transactions.

use super::{
    Dialect, Enforcement, EnforcementError, mysql,
    name::{Name, Table},
    postgres::fence,
    tables::enforcement_of,
    template::{self, Part},
};

/// The migration for `fencepost_fence(resource, issuer, token)`, which fences a transaction without a library.
/// It also protects the marks against lowering. Each [`RequiredFenceScript`] includes it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct FenceFunctionScript {
    marks: Enforcement,
}

impl FenceFunctionScript {
    /// The migration for an existing table of marks, named as for [`Enforcement::of_table`].
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for an invalid name, or another database than PostgreSQL and MySQL.
    pub fn new(dialect: Dialect, guard_table: &str) -> Result<Self, EnforcementError> {
        if !matches!(dialect, Dialect::Postgres | Dialect::MySql) {
            return Err(EnforcementError::InvalidOptions(
                "required fences and fencepost_fence need PostgreSQL or MySQL: triggers in MariaDB and SQLite cannot \
                 identify their transaction; fence each transaction with a library, or guard a token column with \
                 --table",
            ));
        }
        let marks = enforcement_of(dialect, guard_table)?;
        Ok(Self { marks })
    }

    /// Generates one statement for PostgreSQL, which runs inside or outside a transaction, or a file for `mysql`.
    #[must_use]
    pub fn apply(&self) -> String {
        match self.marks.dialect {
            Dialect::MySql => mysql::fence::apply_function(&self.marks.table).to_string(),
            _ => fence::apply_function(&self.marks),
        }
    }

    /// Generates the SQL that drops the functions and triggers, and keeps the marks. It fails while a
    /// table requires a fence in these marks.
    #[must_use]
    pub fn undo(&self) -> String {
        match self.marks.dialect {
            Dialect::MySql => mysql::fence::undo_function(&self.marks.table).to_string(),
            _ => fence::undo_function(&self.marks.table),
        }
    }
}

/// The migration after which a row changes only in a transaction that has raised the mark of its resource.
/// Other writes fail with [`TriggerRefusal::Unfenced`](super::TriggerRefusal::Unfenced).
///
/// ```
/// use fencepost_guards::enforcement::{Dialect, RequiredFenceScript};
///
/// let accounts = RequiredFenceScript::new(Dialect::Postgres, "fencing_marks", "accounts", "accounts/{id}")?;
/// assert!(accounts.observe().apply().contains("RAISE WARNING"));
/// # Ok::<(), fencepost_guards::enforcement::EnforcementError>(())
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RequiredFenceScript {
    pub(super) marks: Enforcement,
    pub(super) table: Table,
    pub(super) template: String,
    pub(super) resource: Vec<Part>,
    pub(super) exempt_columns: Vec<Name>,
    pub(super) exempts_inserts: bool,
    pub(super) observes: bool,
}

impl RequiredFenceScript {
    /// The migration for `table` and an existing table of marks, both named as for [`Enforcement::of_table`].
    /// `resource` is a constant, or has columns in braces. A brace itself is written twice.
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for an invalid name or resource, or another database than PostgreSQL and MySQL.
    pub fn new(
        dialect: Dialect,
        guard_table: &str,
        table: &str,
        resource: &str,
    ) -> Result<Self, EnforcementError> {
        let FenceFunctionScript { marks } = FenceFunctionScript::new(dialect, guard_table)?;
        let table = Table::parse(dialect, table)?;
        if table.quoted() == marks.table.quoted() {
            return Err(EnforcementError::InvalidOptions(
                "the table of marks cannot require a fence itself; name the table with your data",
            ));
        }
        if dialect == Dialect::MySql && table.schema() != marks.table.schema() {
            return Err(EnforcementError::InvalidOptions(
                "in MySQL, the table and its marks must be in one database; name it for both, or for neither",
            ));
        }
        Ok(Self {
            marks,
            table,
            template: resource.to_owned(),
            resource: template::parse(dialect, resource)?,
            exempt_columns: Vec::new(),
            exempts_inserts: false,
            observes: false,
        })
    }

    /// Accepts new rows without a fence. A stale writer can then create a deleted row again.
    #[must_use]
    pub fn exempt_inserts(mut self) -> Self {
        self.exempts_inserts = true;
        self
    }

    /// Adds columns that an UPDATE may change without a fence. All others stay protected, also later ones.
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for an invalid name, a column of the resource, or another database than PostgreSQL.
    pub fn exempt_columns<S: AsRef<str>>(
        mut self,
        columns: &[S],
    ) -> Result<Self, EnforcementError> {
        let dialect = self.marks.dialect;
        for column in columns {
            if dialect != Dialect::Postgres {
                return Err(EnforcementError::InvalidOptions(
                    "--exempt-columns needs PostgreSQL: a trigger in MySQL would not protect columns that are added \
                     later; move these columns to another table, or call fencepost_allow_unfenced() before their writes",
                ));
            }
            let column = Name::column(dialect, column.as_ref())?;
            if self.columns().any(|name| *name == column) {
                return Err(EnforcementError::Name {
                    what: "column",
                    name: column.text().to_owned(),
                    dialect: "--exempt-columns",
                    reason: "it is part of the resource, so a change would move the row to another lock",
                });
            }
            if !self.exempt_columns.contains(&column) {
                self.exempt_columns.push(column);
            }
        }
        Ok(self)
    }

    /// Reports writes without a fence as warnings, and accepts them. MySQL cannot do this, so its script stops.
    #[must_use]
    pub fn observe(mut self) -> Self {
        self.observes = true;
        self
    }

    /// Generates one statement for PostgreSQL, which runs inside or outside a transaction, or a file for `mysql`.
    /// It replaces an earlier requirement of the table.
    #[must_use]
    pub fn apply(&self) -> String {
        match self.marks.dialect {
            Dialect::MySql => mysql::fence::apply_requirement(self).to_string(),
            _ => fence::apply_requirement(self),
        }
    }

    /// Generates the SQL that removes only this table's requirement, whatever its options were.
    #[must_use]
    pub fn undo(&self) -> String {
        match self.marks.dialect {
            Dialect::MySql => mysql::fence::undo_requirement(&self.table).to_string(),
            _ => fence::undo_requirement(&self.table),
        }
    }

    /// The columns in the resource.
    pub(super) fn columns(&self) -> impl Iterator<Item = &Name> {
        self.resource.iter().filter_map(|part| match part {
            Part::Column(name) => Some(name),
            Part::Text(_) => None,
        })
    }
}
