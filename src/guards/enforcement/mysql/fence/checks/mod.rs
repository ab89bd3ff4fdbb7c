//! Stops a script whose triggers would miss writes, refuse valid ones, or stop a replica.

use super::table::{text, trigger_names};
use crate::enforcement::{
    RequiredFenceScript, Script,
    mysql::{run_procedure, schema},
    name::{Name, Table},
    sql_file::{block_if, join_blocks, sql},
};

pub(super) fn run(marks: &Table, script: &mut Script, checks: &[String]) {
    let why =
        "Stops here, before any table or trigger changes, unless the server and the tables fit.";
    let body = sql!("procedure.sql", checks = checks.join("\n"));
    run_procedure(marks, script, why, &body);
}

pub(super) fn server() -> String {
    sql!("server.sql")
}

pub(super) fn marks(marks: &Table) -> String {
    sql!(
        "marks.sql",
        schema = schema(marks),
        marks_name = marks.name().literal(),
        shown_name = text(marks.name().text()),
        quoted_name = text(&marks.without_schema()),
        fires_triggers = fires_triggers(marks, "--guard-table"),
        no_other_marks = no_other_marks(marks),
    )
}

pub(super) fn table(plan: &RequiredFenceScript) -> String {
    let table = &plan.table;
    let columns = plan.columns().map(|column| resource_column(table, column));
    sql!(
        "table.sql",
        schema = schema(table),
        table_name = table.name().literal(),
        trigger_names = trigger_names(table),
        fires_triggers = fires_triggers(table, "--require-fence"),
        cannot_observe = block_if(plan.observes, || sql!("cannot_observe.sql")),
        check_resource_columns = join_blocks(columns),
    )
}

pub(super) fn marks_are_unused(marks: &Table) -> String {
    sql!(
        "marks_are_unused.sql",
        schema = schema(marks),
        marks_name = marks.name().literal(),
        no_other_marks = no_other_marks(marks),
    )
}

fn no_other_marks(marks: &Table) -> String {
    sql!(
        "no_other_marks.sql",
        schema = schema(marks),
        marks_name = marks.name().literal()
    )
}

/// `option` is the option of the command that has named the table.
fn fires_triggers(table: &Table, option: &str) -> String {
    sql!(
        "fires_triggers.sql",
        option = option,
        table = table.quoted(),
        schema = schema(table),
        table_name = table.name().literal(),
        shown_name = text(table.name().text()),
    )
}

fn resource_column(table: &Table, column: &Name) -> String {
    sql!(
        "resource_column.sql",
        schema = schema(table),
        table_name = table.name().literal(),
        column_name = column.literal(),
        shown_name = text(column.text()),
    )
}
