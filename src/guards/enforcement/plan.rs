//! The options of the triggers for one table.

use fencepost_core::guard::EqualTokens;

use super::{
    Dialect, EnforcementError, Script,
    name::{Name, Table, split},
    omitted_options::Omitted,
};

/// The default token column.
const TOKEN_COLUMN: &str = "fencing_token";
/// The default key column.
const KEY_COLUMN: &str = "id";

/// What happens to an UPDATE that does not set the token column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UnnamedToken {
    /// It is refused, since it carries no token. The default in PostgreSQL and SQLite. Triggers in MySQL and
    /// MariaDB cannot see which columns a statement sets; [`EqualTokens::Once`] refuses such a statement
    /// there, together with every equal token.
    Refuse,
    /// It passes, as if it carried the row's own token.
    Allow,
}

/// What happens to a DELETE. It carries no token, and a row that is deleted and created again has lost its
/// mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Deletes {
    /// It is refused, and so is TRUNCATE if possible. Mark rows as deleted instead.
    #[default]
    Refuse,
    /// It passes, and a separate table keeps the row's mark. A row created again with the
    /// same key needs a token that is not lower.
    KeepMark,
}

/// Triggers for one table whose rows carry their token.
///
/// The default columns are `id` (the key) and `fencing_token`. Applying the script fails before it changes
/// anything if a column is missing or has the wrong type.
///
/// The script replaces installed triggers. It fails if they have another token column or key, refuse equal tokens, or keep
/// the marks of deleted rows, unless you set that option. So a forgotten option cannot weaken them.
#[derive(Debug, Clone)]
pub struct Enforcement {
    pub(super) dialect: Dialect,
    pub(super) table: Table,
    pub(super) token: Name,
    pub(super) key: Vec<Name>,
    /// Further unique keys: SQLite's REPLACE removes rows that conflict in them.
    pub(super) unique: Vec<Vec<Name>>,
    /// A column that an UPDATE must not change: the issuer of a mark.
    pub(super) immutable_column: Option<Name>,
    pub(super) equal: EqualTokens,
    pub(super) unnamed: UnnamedToken,
    pub(super) deletes: Deletes,
    pub(super) adds_column: bool,
    pub(super) omitted: Omitted,
}

impl Enforcement {
    /// Triggers for `table` or `schema.table` (in PostgreSQL, `public` by default). Names are used exactly as
    /// written, including case. A part that contains a dot or a double quote must be in double quotes.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::Name`] for a name that this database does not accept.
    pub fn of_table(dialect: Dialect, table: &str) -> Result<Self, EnforcementError> {
        Ok(Self {
            dialect,
            table: Table::parse(dialect, table)?,
            token: Name::column(dialect, TOKEN_COLUMN)?,
            key: vec![Name::column(dialect, KEY_COLUMN)?],
            unique: Vec::new(),
            immutable_column: None,
            equal: EqualTokens::MayWriteAgain,
            unnamed: match dialect.is_mysql() {
                true => UnnamedToken::Allow,
                false => UnnamedToken::Refuse,
            },
            deletes: Deletes::Refuse,
            adds_column: false,
            omitted: Omitted {
                token: true,
                key: true,
                equal: true,
                deletes: true,
            },
        })
    }

    /// Sets the column that carries the token.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::Name`] for a name that this database does not accept.
    pub fn token_column(mut self, column: &str) -> Result<Self, EnforcementError> {
        self.token = Name::column(self.dialect, column)?;
        self.omitted.token = false;
        Ok(self)
    }

    /// Sets the columns that identify a row: the primary key, or another unique key.
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for names that this database does not accept, or for none.
    pub fn key<S: AsRef<str>>(mut self, columns: &[S]) -> Result<Self, EnforcementError> {
        self.key = parse_columns(self.dialect, columns)?;
        self.omitted.key = false;
        Ok(self)
    }

    /// Adds another unique key. SQLite's REPLACE removes rows that conflict in any unique key without firing
    /// their DELETE triggers; the other databases fire them.
    ///
    /// # Errors
    ///
    /// [`EnforcementError`] for names that this database does not accept, or for none.
    pub fn unique<S: AsRef<str>>(mut self, columns: &[S]) -> Result<Self, EnforcementError> {
        self.unique.push(parse_columns(self.dialect, columns)?);
        Ok(self)
    }

    /// Sets what a token equal to the row's mark may do.
    #[must_use]
    pub fn equal_tokens(mut self, equal: EqualTokens) -> Self {
        self.equal = equal;
        self.omitted.equal = false;
        self
    }

    /// Sets what happens to an UPDATE that does not set the token column.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::InvalidOptions`] for a refusal that MySQL and MariaDB cannot enforce.
    pub fn unnamed_token(mut self, unnamed: UnnamedToken) -> Result<Self, EnforcementError> {
        if unnamed == UnnamedToken::Refuse && self.dialect.is_mysql() {
            return Err(EnforcementError::InvalidOptions(
                "triggers in MySQL and MariaDB cannot see whether a statement sets the token column; refuse equal \
                 tokens instead, which also refuses such a statement",
            ));
        }
        self.unnamed = unnamed;
        Ok(self)
    }

    /// Sets what happens to a DELETE.
    #[must_use]
    pub fn deletes(mut self, deletes: Deletes) -> Self {
        self.deletes = deletes;
        self.omitted.deletes = false;
        self
    }

    /// Adds the token column first, with 0 in every existing row. [`Enforcement::undo`] keeps it, and
    /// [`Enforcement::undo_and_drop`] drops it.
    #[must_use]
    pub fn add_column(mut self) -> Self {
        self.adds_column = true;
        self
    }

    /// Parses a list of columns as `--key` takes it: separated by commas, with double quotes around a name
    /// that contains a comma or a double quote.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::InvalidOptions`] for mismatched quotes.
    pub fn columns(list: &str) -> Result<Vec<String>, EnforcementError> {
        split(list, ',').ok_or(EnforcementError::InvalidOptions(
            "a double quote is misplaced in the list of columns",
        ))
    }

    pub(super) fn validate(&self) -> Result<(), EnforcementError> {
        let repeated = |names: &[Name]| {
            let mut rest = names;
            while let Some((first, others)) = rest.split_first() {
                if others.contains(first) {
                    return true;
                }
                rest = others;
            }
            false
        };
        if self.key.contains(&self.token) || self.unique.iter().flatten().any(|c| *c == self.token)
        {
            return Err(EnforcementError::InvalidOptions(
                "the token column cannot be part of a key, since it changes with every grant",
            ));
        }
        if repeated(&self.key) || self.unique.iter().any(|columns| repeated(columns)) {
            return Err(EnforcementError::InvalidOptions(
                "a column is named twice in one key",
            ));
        }
        Ok(())
    }

    /// Starts the script that creates the triggers, with their limits in its header.
    pub(super) fn apply_script(&self, limits: &str) -> Script {
        let table = self.table.quoted();
        let head = format!("fencepost: triggers that refuse stale writes to {table}.\n{limits}");
        Script::new(self.dialect, head)
    }

    /// Adds the token column, if requested. `integer` is the dialect's 64-bit type.
    pub(super) fn add_column_step(&self, script: &mut Script, integer: &str) {
        let (table, token) = (self.table.quoted(), self.token.quoted());
        if self.adds_column {
            script.add_step(
                "Each row carries the token of its last write; 0 if no holder has written it yet.",
                format!("ALTER TABLE {table} ADD COLUMN {token} {integer} NOT NULL DEFAULT 0"),
            );
        }
    }

    /// The header of the script that drops the triggers.
    pub(super) fn undo_header(&self) -> String {
        format!(
            "fencepost: drop the triggers on {}, which then accepts stale writes again. All marks are kept, except those\n\
             in a column or a table that --drop-marks drops at the end.",
            self.table.quoted()
        )
    }

    /// The table that keeps the marks of deleted rows.
    pub(super) fn marks_table(&self) -> Table {
        self.table.related_table("marks")
    }

    /// The operator between a presented token and a mark by which the token is refused.
    pub(super) fn stale_operator(&self) -> &'static str {
        match self.equal {
            EqualTokens::MayWriteAgain => "<",
            EqualTokens::Once => "<=",
        }
    }

    /// An expression for the lowest token that passes a mark. The highest token has no successor.
    pub(super) fn required_token(&self, mark: &str) -> String {
        match self.equal {
            EqualTokens::MayWriteAgain => mark.to_owned(),
            EqualTokens::Once => {
                format!("CASE WHEN {mark} < 9223372036854775807 THEN {mark} + 1 ELSE {mark} END")
            }
        }
    }

    /// The condition that the token of the row `NEW` is stale for the kept mark of a deleted row.
    pub(super) fn is_stale_for(&self, mark: &str) -> String {
        let token = self.token.quoted();
        match self.equal {
            EqualTokens::MayWriteAgain => format!("NEW.{token} < {mark}"),
            // A row that no holder had written leaves no mark.
            EqualTokens::Once => format!("NEW.{token} <= {mark} AND {mark} > 0"),
        }
    }

    /// Drops triggers in MySQL, MariaDB or SQLite, where their names include that of the table.
    pub(super) fn drop_triggers(&self, script: &mut Script, parts: &[&str]) {
        for part in parts {
            let sql = format!("DROP TRIGGER IF EXISTS {}", self.table.object_name(part));
            script.add_step("", sql);
        }
    }

    /// `'a', 'b'`: the names of the key's columns, for catalogue queries.
    pub(super) fn key_names(&self) -> String {
        join_columns(&self.key, ", ", Name::literal)
    }

    /// `"a", "b"`: the key's columns.
    pub(super) fn key_list(&self) -> String {
        join_columns(&self.key, ", ", Name::quoted)
    }

    /// `ROW."a", ROW."b"`: the key of a row.
    pub(super) fn key_of(&self, row: &str) -> String {
        join_columns(&self.key, ", ", |column| {
            format!("{row}.{}", column.quoted())
        })
    }
}

/// Formats each name and joins the results.
pub(super) fn join_columns(
    names: &[Name],
    between: &str,
    form: impl Fn(&Name) -> String,
) -> String {
    names.iter().map(form).collect::<Vec<_>>().join(between)
}

fn parse_columns<S: AsRef<str>>(
    dialect: Dialect,
    texts: &[S],
) -> Result<Vec<Name>, EnforcementError> {
    if texts.is_empty() {
        return Err(EnforcementError::InvalidOptions(
            "a key needs at least one column",
        ));
    }
    texts
        .iter()
        .map(|text| Name::column(dialect, text.as_ref()))
        .collect()
}
