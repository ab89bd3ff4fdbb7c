//! Stops a script at a table that its triggers cannot guard.

use super::TRIGGERS;
use crate::enforcement::{
    Deletes, Enforcement, Script,
    mysql::{run_procedure, schema},
    name::{Name, Table},
    omitted_options::{self, Installed},
    sql_file::{join_blocks, sql},
};

/// This must come before the script adds the token column, because each statement commits.
pub(super) fn omitted_options(plan: &Enforcement, script: &mut Script) {
    let schema = schema(&plan.table);
    let name = |part| plan.table.related_table(part).name().literal();
    // The catalog may ignore case, but the tables `Orders` and `orders` have different triggers.
    let trigger = |part| {
        format!(
            "FROM information_schema.triggers\n  WHERE trigger_schema = {schema} AND trigger_name = CAST({} AS BINARY)",
            name(part)
        )
    };
    let installed = Installed {
        update_text: format!("(SELECT action_statement {})", trigger("update")),
        has_keep_trigger: format!("EXISTS (SELECT 1 {})", trigger("keep")),
        has_delete_trigger: format!("EXISTS (SELECT 1 {})", trigger("delete")),
        has_marks_table: format!(
            "EXISTS (SELECT 1 FROM information_schema.tables WHERE table_schema = {schema} AND table_name = {})",
            name("marks")
        ),
    };
    let checks = omitted_options::checks(plan, &installed).into_iter();
    let checks = join_blocks(checks.map(|(message, condition)| {
        sql!(
            "check_omitted.sql",
            message = message,
            condition = condition
        )
    }));
    if !checks.is_empty() {
        let why = "Stops here, and changes nothing, if an omitted option would weaken the installed triggers.";
        let body = format!("BEGIN\n  {}\nEND", checks.replace('\n', "\n  "));
        run_procedure(&plan.table, script, why, &body);
    }
}

pub(super) fn run(plan: &Enforcement, script: &mut Script) {
    run_procedure(
        &plan.table,
        script,
        "Stops here, before any trigger is created, unless the table's engine has transactions (MyISAM and Aria keep the\n\
         rows that a refused statement wrote first), the columns have the right types, the key is unique, and no foreign\n\
         key deletes or moves rows.",
        &body(plan),
    );
}

fn body(plan: &Enforcement) -> String {
    let fixed_columns = plan.key.iter().chain(&plan.immutable_column);
    let fixed_names: Vec<_> = fixed_columns.map(Name::literal).collect();
    let triggers = TRIGGERS.map(|part| plan.table.related_table(part).name().literal());
    let mut lacks = vec![lacks_rights(&plan.table, &["TRIGGER", "SELECT"])];
    let (and_not_null, that_are_not_null) = match plan.deletes {
        Deletes::Refuse => ("", ""),
        Deletes::KeepMark => {
            let rights = ["SELECT", "INSERT", "UPDATE"];
            lacks.push(lacks_rights(&plan.marks_table(), &rights));
            (" AND nullable <> 'YES'", " that are NOT NULL")
        }
    };
    sql!(
        "check.sql",
        table = plan.table.quoted(),
        schema = schema(&plan.table),
        table_name = plan.table.name().literal(),
        token_name = plan.token.literal(),
        key_names = plan.key_names(),
        key_length = plan.key.len(),
        fixed_names = fixed_names.join(", "),
        fixed_count = fixed_names.len(),
        and_not_null = and_not_null,
        that_are_not_null = that_are_not_null,
        trigger_names = triggers.join(", "),
        lacks_rights = lacks.join("\n  OR "),
    )
}

fn lacks_rights(table: &Table, rights: &[&str]) -> String {
    sql!(
        "lacks_rights.sql",
        schema = schema(table),
        table_name = table.name().literal(),
        rights = rights.join("', '"),
        rights_count = rights.len(),
    )
}
