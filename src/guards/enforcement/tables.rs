//! Scripts for the separate tables of fencing: marks, and an issuer.

use fencepost_core::guard::EqualTokens;

use super::{Deletes, Dialect, Enforcement, EnforcementError, Script, UnnamedToken, name::Name};

/// A table of marks, for data whose own tables cannot change. Its triggers ensure that a mark never falls,
/// keeps its issuer and is never deleted.
#[derive(Debug, Clone)]
pub struct GuardTableScript {
    plan: Enforcement,
}

impl GuardTableScript {
    /// The script for a table of this name, with the columns `resource`, `issuer` and `token`.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::Name`] for a name that this database does not accept.
    pub fn new(dialect: Dialect, table: &str) -> Result<Self, EnforcementError> {
        let mut plan = enforcement_of(dialect, table)?;
        plan.immutable_column = Some(Name::column(dialect, "issuer")?);
        Ok(Self { plan })
    }

    /// Generates the statements that create the table, if it does not exist, and its triggers. They first
    /// check the columns of an existing table.
    #[must_use]
    pub fn apply(&self) -> Script {
        apply_script(
            &self.plan,
            "Marks of resources whose own tables cannot change. Names compare byte for byte. An existing table of this name\n\
             keeps its marks, if it has these columns.",
            &create_marks(self.plan.dialect, &self.plan.table.quoted()),
        )
    }

    /// Generates the statement that creates the table, if it does not exist, without its triggers. A name without
    /// a schema follows the search path, as the other tables of a migration do.
    #[must_use]
    pub fn table_if_missing(&self) -> String {
        let table = match self.plan.table.names_schema() {
            true => self.plan.table.quoted(),
            false => self.plan.table.without_schema(),
        };
        create_marks(self.plan.dialect, &table)
    }

    /// Generates the statements that drop the triggers. The table keeps every mark.
    #[must_use]
    pub fn undo(&self) -> Script {
        undo_script(&self.plan)
    }

    /// Generates the statements that drop both, and with them every mark, even if the table existed before.
    /// Stale tokens pass a table that is created again.
    #[must_use]
    pub fn undo_and_drop(&self) -> Script {
        drop_script(&self.plan, "Drops the table, and with it every mark.")
    }
}

/// An issuer as a table, for use without a cluster. Its triggers ensure that a token never falls, and that a
/// row is never deleted, since it carries the last token of its resource.
#[derive(Debug, Clone)]
pub struct IssuerTableScript(Enforcement);

impl IssuerTableScript {
    /// The script for a table of this name, usually `lock_grants`.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::Name`] for a name that this database does not accept.
    pub fn new(dialect: Dialect, table: &str) -> Result<Self, EnforcementError> {
        let mut plan = enforcement_of(dialect, table)?;
        // Renewals and releases do not set a token.
        plan.unnamed = UnnamedToken::Allow;
        Ok(Self(plan))
    }

    /// Generates the statements that create the table, if it does not exist, and its triggers. They first
    /// check the columns of an existing table.
    #[must_use]
    pub fn apply(&self) -> Script {
        let dialect = self.0.dialect;
        apply_script(
            &self.0,
            "One row per resource: its last token, the holder, and the end of the lease by this database's clock\n\
             (microseconds since 1970). A row is never deleted, since its resource's tokens would start again. An existing\n\
             table of this name stays as it is, if it has these columns.",
            &create_table(dialect, &self.0.table.quoted(), &grant_columns(dialect)),
        )
    }

    /// Generates the statement that creates the table, if it does not exist, without its triggers.
    #[must_use]
    pub fn table_if_missing(&self) -> String {
        let dialect = self.0.dialect;
        create_table(dialect, &self.0.table.quoted(), &grant_columns(dialect))
    }

    /// Generates the statements that drop the triggers. The table keeps the last token of every resource.
    #[must_use]
    pub fn undo(&self) -> Script {
        undo_script(&self.0)
    }

    /// Generates the statements that drop both. Tokens would start again: never do this while a guard
    /// remembers higher ones.
    #[must_use]
    pub fn undo_and_drop(&self) -> Script {
        drop_script(
            &self.0,
            "Drops the table, and with it the last token of every resource. Guards may refuse the tokens of a new table.",
        )
    }
}

pub(super) fn create_marks(dialect: Dialect, table: &str) -> String {
    let text = column_types(dialect);
    // MySQL's guard inserts the row before it has a mark, and counts admissions.
    let (lowest, more) = match dialect.is_mysql() {
        true => (">= 0", ",\n  \"admissions\" BIGINT NOT NULL"),
        false => ("> 0", ""),
    };
    let columns = format!(
        "\"resource\" {} NOT NULL PRIMARY KEY,\n  \"issuer\" {} NOT NULL,\n  \
         \"token\" {} NOT NULL CHECK (\"token\" {lowest}){more}",
        text.resource, text.short, text.number
    );
    create_table(dialect, table, &columns)
}

fn grant_columns(dialect: Dialect) -> String {
    let types = column_types(dialect);
    format!(
        "\"resource\" {} NOT NULL PRIMARY KEY,\n  \"holder\" {} NOT NULL,\n  \
         \"token\" {number} NOT NULL CHECK (\"token\" > 0),\n  \"expires_at_us\" {number} NOT NULL",
        types.resource,
        types.short,
        number = types.number
    )
}

pub(super) fn enforcement_of(
    dialect: Dialect,
    table: &str,
) -> Result<Enforcement, EnforcementError> {
    Enforcement::of_table(dialect, table)?
        .token_column("token")?
        .key(&["resource"])
        .map(|plan| plan.equal_tokens(EqualTokens::MayWriteAgain))
        .map(|plan| plan.deletes(Deletes::Refuse))
}

/// Column types that compare names byte for byte.
struct ColumnTypes {
    resource: &'static str,
    short: &'static str,
    number: &'static str,
}

fn column_types(dialect: Dialect) -> ColumnTypes {
    match dialect {
        Dialect::Postgres => ColumnTypes {
            resource: "text COLLATE \"C\"",
            short: "text COLLATE \"C\"",
            number: "bigint",
        },
        // Binary types, since the text collations ignore case, accents or trailing blanks. 160 and 80
        // characters of at most 4 bytes.
        Dialect::MariaDb | Dialect::MySql => ColumnTypes {
            resource: "VARBINARY(640)",
            short: "VARBINARY(320)",
            number: "BIGINT",
        },
        Dialect::Sqlite => ColumnTypes {
            resource: "TEXT",
            short: "TEXT",
            number: "INTEGER",
        },
    }
}

fn create_table(dialect: Dialect, table: &str, columns: &str) -> String {
    let (columns, after) = match dialect {
        Dialect::Postgres => (columns.to_owned(), ""),
        Dialect::MariaDb | Dialect::MySql => (columns.replace('"', "`"), " ENGINE = InnoDB"),
        Dialect::Sqlite => (columns.to_owned(), " STRICT, WITHOUT ROWID"),
    };
    format!("CREATE TABLE IF NOT EXISTS {table} (\n  {columns}\n){after}")
}

/// Creates the table first, then adds the steps of [`Enforcement::apply`].
fn apply_script(plan: &Enforcement, why: &str, create: &str) -> Script {
    let triggers = plan.apply().expect("key and token are fixed and differ");
    let mut script = Script::new(plan.dialect, triggers.header());
    script.add_step(why, create);
    script.append(&triggers);
    script
}

fn undo_script(plan: &Enforcement) -> Script {
    plan.undo().expect("key and token are fixed and differ")
}

fn drop_script(plan: &Enforcement, why: &str) -> Script {
    let mut script = undo_script(plan);
    script.add_step(why, format!("DROP TABLE {}", plan.table.quoted()));
    script
}
