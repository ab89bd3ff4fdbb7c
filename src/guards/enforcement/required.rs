//! Migrations after which PostgreSQL itself requires fenced transactions.

use super::{
    Dialect, Enforcement, EnforcementError,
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
    /// [`EnforcementError`] for an invalid name, or another database than PostgreSQL.
    pub fn new(dialect: Dialect, guard_table: &str) -> Result<Self, EnforcementError> {
        if dialect != Dialect::Postgres {
            return Err(EnforcementError::InvalidOptions(
                "required fences and fencepost_fence need PostgreSQL: triggers in MySQL, MariaDB and SQLite have no \
                 state that ends with the transaction; fence each transaction with a library, or guard a token \
                 column with --table",
            ));
        }
        let marks = enforcement_of(dialect, guard_table)?;
        Ok(Self { marks })
    }

    /// Generates one statement, which runs inside or outside a transaction.
    #[must_use]
    pub fn apply(&self) -> String {
        fence::apply_function(&self.marks)
    }

    /// Generates the statement that drops the functions and triggers, and keeps the marks. It fails while a
    /// table requires a fence in these marks.
    #[must_use]
    pub fn undo(&self) -> String {
        fence::undo_function(&self.marks.table)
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
    pub(super) resource: Vec<Part>,
    pub(super) exempts_inserts: bool,
    pub(super) observes: bool,
}

impl RequiredFenceScript {
    /// The migration for `table` and an existing table of marks, both named as for [`Enforcement::of_table`].
    /// `resource` is a constant, or has columns in braces. A brace itself is written twice.
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for an invalid name or resource, or another database than PostgreSQL.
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
        Ok(Self {
            marks,
            table,
            resource: template::parse(dialect, resource)?,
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

    /// Reports writes without a fence as warnings, and accepts them.
    #[must_use]
    pub fn observe(mut self) -> Self {
        self.observes = true;
        self
    }

    /// Generates one statement, which runs inside or outside a transaction. It replaces an earlier
    /// requirement of the table.
    #[must_use]
    pub fn apply(&self) -> String {
        fence::apply_requirement(self)
    }

    /// Generates the statement that removes only this table's requirement, whatever its options were.
    #[must_use]
    pub fn undo(&self) -> String {
        fence::undo_requirement(&self.table)
    }

    /// The columns in the resource.
    pub(super) fn columns(&self) -> impl Iterator<Item = &Name> {
        self.resource.iter().filter_map(|part| match part {
            Part::Column(name) => Some(name),
            Part::Text(_) => None,
        })
    }
}
