//! The scripts for PostgreSQL, and the quoting that they share.

mod checks;
pub(super) mod fence;
mod token_column;

pub(super) use token_column::{apply, undo};

use super::{
    Dialect,
    name::{Table, literal},
};

/// A string literal of a text.
fn text(value: &str) -> String {
    literal(Dialect::Postgres, value)
}

/// The table as a string literal.
fn regclass(table: &Table) -> String {
    text(&table.quoted())
}

/// Puts a body between dollar quotes that do not occur in it.
fn dollar_quoted(body: &str) -> String {
    let tag = (0..)
        .map(|n| match n {
            0 => "$fencepost$".to_owned(),
            n => format!("$fencepost{n}$"),
        })
        .find(|tag| !body.contains(tag.as_str()))
        .expect("a finite text does not contain infinitely many tags");
    format!("{tag}\n{body}\n{tag}")
}

/// A statement that runs a block of PL/pgSQL once.
fn do_block(body: &str) -> String {
    format!("DO {}", dollar_quoted(body))
}

/// The function looks up operators in `pg_catalog` only, regardless of the caller's search path.
fn create_function(signature: &str, result: &str, options: &str, body: &str) -> String {
    format!(
        "CREATE OR REPLACE FUNCTION {signature} RETURNS {result} LANGUAGE plpgsql{options}\n  \
         SET search_path = pg_catalog, pg_temp AS {}",
        dollar_quoted(body)
    )
}
