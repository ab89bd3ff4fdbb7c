//! Stops a script at a table that its triggers cannot guard.

use super::{
    super::{
        Deletes, Enforcement, Script,
        name::{Name, Table},
        plan::join_columns,
    },
    TRIGGERS,
};

/// Checks the catalogue in a procedure: MySQL can raise an error on a condition only inside one.
pub(super) fn preflight(plan: &Enforcement, script: &mut Script) {
    let checks = [
        check_table,
        check_columns,
        check_key,
        check_foreign_keys,
        check_names,
        check_definer,
    ];
    let body = checks.map(|check| check(plan)).concat();
    run_procedure(
        &plan.table,
        script,
        "Stops here, before any trigger is created, unless the table's engine has transactions (MyISAM and Aria keep the\n\
         rows that a refused statement wrote first), the columns have the right types, the key is unique, and no foreign\n\
         key deletes or moves rows.",
        &body,
    );
}

/// Creates a procedure, calls it and drops it.
pub(super) fn run_procedure(table: &Table, script: &mut Script, why: &str, body: &str) {
    let procedure = table.object_name("check");
    script.add_step("", format!("DROP PROCEDURE IF EXISTS {procedure}"));
    script.add_step(
        why,
        format!("CREATE PROCEDURE {procedure}()\nBEGIN\n{body}END"),
    );
    script.add_step("", format!("CALL {procedure}()"));
    script.add_step("", format!("DROP PROCEDURE {procedure}"));
}

/// The message has at most 117 characters.
pub(super) fn stop(condition: &str, text: &str) -> String {
    format!(
        "  IF {condition} THEN\n    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: {text}';\n  END IF;\n"
    )
}

pub(super) fn schema(table: &Table) -> String {
    table
        .schema()
        .map_or_else(|| "DATABASE()".to_owned(), Name::literal)
}

/// The condition for a table's rows in a view of `information_schema`.
pub(super) fn of_table(table: &Table) -> String {
    format!(
        "table_schema = {} AND table_name = {}",
        schema(table),
        table.name().literal()
    )
}

/// The query fails with the name of a missing table, and without the right to read it, which the triggers need.
fn check_table(plan: &Enforcement) -> String {
    let (table, of_table) = (plan.table.quoted(), of_table(&plan.table));
    format!("  DO (SELECT count(*) FROM {table} WHERE FALSE);\n")
        + &stop(
            &format!(
                "NOT EXISTS (SELECT 1 FROM information_schema.tables t JOIN information_schema.engines e ON e.engine = t.engine\n      \
             WHERE {of_table} AND e.transactions = 'YES')"
            ),
            "the table is a view, or its engine has no transactions and would keep half of a refused statement",
        )
}

fn check_columns(plan: &Enforcement) -> String {
    let of_table = of_table(&plan.table);
    let names = plan.key.iter().chain(&plan.immutable_column);
    let names: Vec<_> = names.map(Name::literal).collect();
    stop(
        &format!(
            "NOT EXISTS (SELECT 1 FROM information_schema.columns WHERE {of_table} AND column_name = {}\n      \
             AND data_type = 'bigint' AND column_type NOT LIKE '%unsigned%' AND is_nullable = 'NO'\n      \
             AND coalesce(generation_expression, '') = '')",
            plan.token.literal()
        ),
        "the token column must exist, as BIGINT NOT NULL and not generated; --add-column creates it",
    ) + &stop(
        &format!(
            "(SELECT count(*) FROM information_schema.columns WHERE {of_table} AND column_name IN ({})) < {}",
            names.join(", "),
            names.len()
        ),
        "the key columns do not exist; name them with --key",
    )
}

/// Only a table of marks needs a key without NULL. MariaDB adds the end of a row's version to each unique key of a
/// table with system versioning.
fn check_key(plan: &Enforcement) -> String {
    let (key, columns) = (join_columns(&plan.key, ", ", Name::literal), plan.key.len());
    let of_table = of_table(&plan.table);
    let (not_null, such) = match plan.deletes {
        Deletes::Refuse => ("", ""),
        Deletes::KeepMark => (" AND nullable <> 'YES'", " that are NOT NULL"),
    };
    stop(
        &format!(
            "NOT EXISTS (SELECT 1 FROM information_schema.statistics WHERE {of_table} AND non_unique = 0\n      \
             AND coalesce(column_name, '') NOT IN (SELECT column_name FROM information_schema.columns WHERE {of_table} AND generation_expression = 'ROW END')\n      \
             GROUP BY index_name HAVING count(*) = {columns} AND sum(column_name IN ({key}) AND sub_part IS NULL{not_null}) = {columns})"
        ),
        &format!(
            "the key is not a primary key, nor a unique key of whole columns{such}; name one with --key"
        ),
    )
}

/// The actions of foreign keys fire no trigger. Those that delete a row or change its key lose its mark.
fn check_foreign_keys(plan: &Enforcement) -> String {
    stop(
        &format!(
            "EXISTS (SELECT 1 FROM information_schema.referential_constraints r WHERE r.constraint_schema = {} AND r.table_name = {}\n      \
             AND (r.delete_rule = 'CASCADE' OR (r.update_rule IN ('CASCADE', 'SET NULL') OR r.delete_rule = 'SET NULL')\n      \
             AND r.constraint_name IN (SELECT constraint_name\n      \
             FROM information_schema.key_column_usage WHERE {} AND column_name IN ({}))))",
            schema(&plan.table),
            plan.table.name().literal(),
            of_table(&plan.table),
            join_columns(&plan.key, ", ", Name::literal)
        ),
        "a foreign key with CASCADE or SET NULL frees a key without a trigger, which loses its mark; use RESTRICT",
    )
}

/// Triggers follow a renamed table and keep their names, which are unique in a database.
fn check_names(plan: &Enforcement) -> String {
    let names = TRIGGERS.map(|part| plan.table.related_table(part).name().literal());
    stop(
        &format!(
            "EXISTS (SELECT 1 FROM information_schema.triggers WHERE trigger_schema = {} AND event_object_table <> {}\n      \
             AND trigger_name IN ({}))",
            schema(&plan.table),
            plan.table.name().literal(),
            names.join(", ")
        ),
        "a renamed table still has the triggers of this one; apply the script of --undo first, which removes them",
    )
}

/// MariaDB creates a trigger with the rights of the session's role, but runs it with those of the account alone.
fn check_definer(plan: &Enforcement) -> String {
    let mut lacks = vec![lacks_rights(&plan.table, &["TRIGGER", "SELECT"])];
    if plan.deletes == Deletes::KeepMark {
        let rights = ["SELECT", "INSERT", "UPDATE"];
        lacks.push(lacks_rights(&plan.marks_table(), &rights));
    }
    stop(
        &format!(
            "VERSION() LIKE '%MariaDB%' AND ({})",
            lacks.join("\n      OR ")
        ),
        "triggers run without roles: grant TRIGGER, SELECT, INSERT and UPDATE to this account itself",
    )
}

/// The condition that the account itself lacks one of these rights on the table.
fn lacks_rights(table: &Table, rights: &[&str]) -> String {
    let select = "SELECT grantee, privilege_type FROM information_schema";
    format!(
        "(SELECT count(DISTINCT privilege_type) FROM ({select}.user_privileges\n        \
         UNION ALL {select}.schema_privileges WHERE {} LIKE table_schema\n        \
         UNION ALL {select}.table_privileges WHERE {}) AS granted\n        \
         WHERE REPLACE(grantee, '''', '') = CURRENT_USER() AND privilege_type IN ('{}')) < {}",
        schema(table),
        of_table(table),
        rights.join("', '"),
        rights.len()
    )
}
