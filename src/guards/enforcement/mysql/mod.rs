//! The scripts for MySQL and MariaDB, and the helpers that they share.

pub(super) mod fence;
mod token_column;

pub(super) use token_column::{apply, undo};

use super::{
    Script,
    name::{Name, Table},
};

/// Creates a procedure, calls it and drops it. Only inside a procedure can MySQL raise an error on a condition.
fn run_procedure(table: &Table, script: &mut Script, why: &str, body: &str) {
    let procedure = table.object_name("check");
    script.add_step("", format!("DROP PROCEDURE IF EXISTS {procedure}"));
    script.add_step(why, format!("CREATE PROCEDURE {procedure}()\n{body}"));
    script.add_step("", format!("CALL {procedure}()"));
    script.add_step("", format!("DROP PROCEDURE {procedure}"));
}

/// An expression for the name of a table's database.
fn schema(table: &Table) -> String {
    table
        .schema()
        .map_or_else(|| "DATABASE()".to_owned(), Name::literal)
}
