//! Guards in an SQL database, where the mark commits together with what it protects.
//!
//! Reading the mark, comparing it and then writing is the classic mistake: a newer holder may write in
//! between, and the old one overwrites that. Here the comparison is part of the statement that writes, or of
//! a transaction that holds the mark locked. There are two ways:
//!
//! **The row carries its token** ([`GuardedTable`]). Best if the table can have one more column. Check and
//! write are one statement:
//!
//! ```sql
//! UPDATE accounts SET balance = ?, fencing_token = ? WHERE id = ? AND fencing_token <= ?;
//!
//! INSERT INTO accounts (id, balance, fencing_token) VALUES (?, ?, ?)
//!     ON CONFLICT (id) DO UPDATE SET balance = excluded.balance, fencing_token = excluded.fencing_token
//!     WHERE accounts.fencing_token <= excluded.fencing_token;
//! ```
//!
//! Such a statement reports "no rows" if it is refused, and also if the row does not exist; [`GuardedTable`]
//! distinguishes the two within the same transaction.
//!
//! `fencepost guard sql --dialect postgres --table accounts --add-column` prints a script that adds the column
//! and its [triggers](crate::enforcement). They keep an ORM from writing an old mark back, and refuse a DELETE,
//! with which the row would lose its mark. If rows are deleted under a lease, mark them as deleted instead, add
//! `--deletes keep-mark`, or use the other way.
//!
//! **A table of marks** ([`GuardTable`]), for data whose own tables cannot change, or if one resource
//! protects many rows. [`GuardTable::fenced`] locks the mark in your transaction, and the writes that follow
//! commit with it or not at all. [`GuardTable::fenced_all`] does the same for a group of locks.
//!
//! In both ways, a refusal is an error: see [`SqlError::refusal`].
//!
//! Both work with [`Sqlite`](sqlx::Sqlite), [`Postgres`](sqlx::Postgres) and [`MySql`](sqlx::MySql) (also
//! MariaDB), each behind its feature.
//!
//! **Isolation.** Both are correct at every isolation level that these servers offer, or refuse. After a
//! conflict with another transaction, the error's [`may_retry`](SqlError::may_retry) is true: run the whole
//! transaction again. `docs/reference/sql.md` describes the levels, and has all
//! statements for other languages.
//! The guarded statement, or [`GuardTable::fenced`], must come before the transaction's first read: another
//! holder may have changed what was read earlier, and no token can detect that. [`RowWrite::expect_version`]
//! can, for a row that has a version.
#![cfg_attr(
    not(any(feature = "sqlite", feature = "postgres", feature = "mysql")),
    allow(dead_code, unused_macros, reason = "only the drivers run statements")
)]

mod begin;
mod dialect;
mod error;
mod group;
mod guard_table;
mod guarded_row;
mod guarded_table;
mod names;
mod parse;
mod refusing_mark;
mod row_statements;
mod sql_guard;
mod statement;
mod table_info;

pub use dialect::SqlDatabase;
pub use error::{SqlError, trigger_refusal};
pub use group::GroupRefusal;
pub use guard_table::GuardTable;
pub use guarded_row::RowWrite;
pub use guarded_table::GuardedTable;
pub use sql_guard::SqlGuard;

// For the dialects, and for other tables next to the data.
#[allow(
    unused_imports,
    reason = "a build with a single dialect does not use everything"
)]
pub(crate) use {
    begin::begin,
    dialect::{
        Driver, MarksTable, TokenTriggers, TriggerCheck, Upsert, impl_statements,
        raise_on_conflict, upsert_marks,
    },
    guard_table::roll_back,
    names::{Identifier, TableName},
    refusing_mark::{REFUSES, is_refusal_of_mark},
    statement::{Cells, Statement, Syntax, comparison, execute, query, quoted},
    table_info::{Column, ColumnClass, TableInfo, by_index},
};
