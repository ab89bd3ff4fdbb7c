//! Triggers that refuse stale writes in the database itself.
//!
//! A guarded statement says `WHERE ... AND fencing_token <= ?`. One forgotten condition or one manual script
//! lets a stale holder overwrite its successor. With these triggers the table itself refuses such a
//! statement from any client, and rolls it back.
//!
//! The *mark* of a resource is the highest token that has been accepted for it. There are two places for it:
//!
//! - With [`Enforcement`], each row has its mark in a *token column*, and each write sets that column.
//! - With [`RequiredFenceScript`], in PostgreSQL and MySQL, the marks are in a separate table. A write must then be part of a
//!   *fenced transaction*: one that has first presented its token to the mark of the row's resource. With
//!   [`IdleTimeoutScript`], PostgreSQL ends the fenced transaction of a frozen holder.
//!
//! This module only generates text: commented statements to review and apply, and the statements that undo
//! them. It opens no connection. Undoing keeps every mark unless you ask to drop them
//! ([`Enforcement::undo_and_drop`]), since a script cannot know whether the column or the table existed
//! before.
//!
//! ```
//! use fencepost_guards::enforcement::{Dialect, Enforcement};
//!
//! let accounts = Enforcement::of_table(Dialect::Postgres, "accounts")?.add_column();
//! let (apply, undo) = (accounts.apply()?, accounts.undo()?);
//! assert!(apply.to_string().contains("CREATE TRIGGER"));
//! assert!(undo.to_string().contains("DROP TRIGGER"));
//! # Ok::<(), fencepost_guards::enforcement::EnforcementError>(())
//! ```
//!
//! The rules and limits of a token column:
//!
//! - An UPDATE must present a token that is not lower than the row's mark (with
//!   [`EqualTokens::Once`](fencepost_core::guard::EqualTokens::Once): a higher one). The triggers check every
//!   row of the statement, and one refused row rolls back the whole statement.
//! - An UPDATE that does not set the token column carries no token. It is refused if the database can detect
//!   it ([`UnnamedToken`]). Maintenance scripts write `SET fencing_token = fencing_token`.
//! - An INSERT must set a token, or 0 for a row that no holder has written yet. REPLACE and upserts are
//!   checked as the update or delete that they perform.
//! - A row cannot be deleted, nor its key changed, unless its mark is kept elsewhere ([`Deletes`]): a row
//!   created again would have lost its mark.
//! - Anyone who may change the schema can disable a trigger, and some operations fire none (`TRUNCATE` and
//!   cascading foreign keys in MySQL and MariaDB). Each script lists those of its database.
//!
//! A refusal is a database error with a text and a code that [`TriggerRefusal`] parses.
//!
//! # Reading the SQL
//!
//! The body of each function, procedure and trigger is in a `.sql` file in the source of this module. The file begins with
//! what the routine guarantees, and why. Rust chooses the files and fills in quoted values, by the two rules of `sql_file.rs`.
//! `tests/cli/recorded_sql` has whole scripts as they are printed.
//!
//! With a required fence, a write meets these files, in this order:
//!
//! | step | in `postgres/fence/` | in `mysql/fence/` |
//! |---|---|---|
//! | The transaction is about to lock a mark. If there is an idle timeout, it applies from here on. | `idle/limit_idle_time.sql` | |
//! | Its token raises and locks the mark. The libraries do the same with their own statements. | `marks/fence.sql` | `marks/fence.sql` |
//! | A trigger on the marks records the admission in a *note*, which counts only in this transaction. | `marks/note.sql` | `marks/note.sql` |
//! | The write fires a trigger on the data, | `row_check/row_check.sql` | `table/trigger.sql`, `table/move_trigger.sql` |
//! | which looks for the note of the row's resource, | `row_check/find_note.sql` or `row_check/find_row_notes.sql` | `table/check_row.sql` |
//! | and otherwise refuses the write. | `row_check/refuse.sql` | `table/check_row.sql` |
//! | Meanwhile, no DELETE can remove the mark. | `marks/protect.sql` | `marks/keep.sql` |
//!
//! With a token column, a write meets these:
//!
//! | statement | in `postgres/token_column/` | in `mysql/token_column/` | in `sqlite/` |
//! |---|---|---|---|
//! | UPDATE | `named.sql`, `update.sql` | `update.sql` | `update.sql`, `named.sql`, `unnamed.sql` |
//! | INSERT | `insert.sql` | `insert.sql` | `insert.sql` |
//! | DELETE | `delete.sql` | `delete.sql` | `delete.sql` |
//! | DELETE with [`Deletes::KeepMark`] | `keep.sql` | `keep.sql` | `keep.sql` |
//! | INSERT with [`Deletes::KeepMark`] | `insert.sql`, `keep.sql` | `judge_early.sql`, `judge.sql` | `insert.sql`, `judge.sql` |
//!
//! A *fenced login* checks no single write. It is a database role that `postgres/fence/login/routines.sql` takes away from
//! earlier holders before a job starts. The other files are the functions for bypasses and for the status, the steps of the
//! scripts, and blocks. A block has its own file only if it has several users, is repeated, or depends on an option.
//!
//! # Text that is stored
//!
//! Databases keep what the scripts of all releases have installed, and a script must replace, check and undo all of it. So
//! these parts are a stored format, while the rest of the text may change:
//!
//! - The names of all objects and settings, and the notes that each `marks/note.sql` describes.
//! - The pieces of a table's function that `postgres/fence/status/status.sql` lists, including their white space.
//! - In `fencepost_fence`, the quoted name of the marks, which shows the scripts what table it serves. In PostgreSQL, `AS mark`
//!   follows after one blank.
//! - In MySQL's triggers, the name `fencepost_notes` and the codes of the refusals. An undo searches for the name, and
//!   `examples/recipes/check_fences.mysql.sql` for both.
//! - In each `update.sql` of a token column, the pieces that `omitted_options.rs` searches for.
//! - The timeout in `postgres/fence/idle/limit_idle_time.sql`, and the comment on the schema of a login.

mod error;
mod idle_timeout;
mod login;
mod mysql;
mod name;
mod omitted_options;
mod plan;
mod postgres;
mod refusal;
mod required;
mod script;
mod sql_file;
mod sqlite;
mod tables;
mod template;

pub use error::EnforcementError;
pub use idle_timeout::IdleTimeoutScript;
#[doc(hidden)]
pub use login::LoginScript;
pub use name::Dialect;
pub use plan::{Deletes, Enforcement, UnnamedToken};
pub use refusal::TriggerRefusal;
pub use required::{FenceFunctionScript, RequiredFenceScript};
pub use script::{Script, Step};
pub use tables::{GuardTableScript, IssuerTableScript};

impl Enforcement {
    /// Generates the statements that create the triggers.
    ///
    /// # Errors
    ///
    /// [`EnforcementError::InvalidOptions`] if a column has two roles.
    pub fn apply(&self) -> Result<Script, EnforcementError> {
        self.validate()?;
        Ok(match self.dialect {
            Dialect::Postgres => postgres::apply(self),
            Dialect::MariaDb | Dialect::MySql => mysql::apply(self),
            Dialect::Sqlite => sqlite::apply(self),
        })
    }

    /// Generates the statements that drop the triggers of [`Enforcement::apply`] with the same settings. The
    /// token column and the marks of deleted rows stay, so no mark is lost.
    ///
    /// # Errors
    ///
    /// As [`Enforcement::apply`].
    pub fn undo(&self) -> Result<Script, EnforcementError> {
        self.validate()?;
        Ok(match self.dialect {
            Dialect::Postgres => postgres::undo(self),
            Dialect::MariaDb | Dialect::MySql => mysql::undo(self),
            Dialect::Sqlite => sqlite::undo(self),
        })
    }

    /// Like [`Enforcement::undo`], but then drops the marks: the column, if [`Enforcement::add_column`] was
    /// set, and the table with the marks of deleted rows. Stale tokens pass a column that is created again.
    ///
    /// # Errors
    ///
    /// As [`Enforcement::apply`].
    pub fn undo_and_drop(&self) -> Result<Script, EnforcementError> {
        let mut script = self.undo()?;
        if self.deletes == Deletes::KeepMark {
            script.add_step(
                "Drops the marks of deleted rows.",
                format!("DROP TABLE IF EXISTS {}", self.marks_table().quoted()),
            );
        }
        if self.adds_column {
            let (table, token) = (self.table.quoted(), self.token.quoted());
            script.add_step(
                "Drops the column, and with it every mark.",
                format!("ALTER TABLE {table} DROP COLUMN {token}"),
            );
        }
        Ok(script)
    }
}
