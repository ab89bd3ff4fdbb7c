//! Stops a script at a table that its triggers cannot guard.

use super::{
    super::{Deletes, Enforcement, name::Name, plan::join_columns},
    KEEP, UPDATE, dollar_quoted, regclass,
};

/// Checks the catalogue and raises an error for anything that is missing.
pub(super) fn preflight(plan: &Enforcement) -> String {
    let table = regclass(&plan.table);
    let mut checks = check_exists(&table);
    for column in plan.key.iter().chain(&plan.immutable_column) {
        checks += &check_column(
            &table,
            column,
            " AND attgenerated = ''",
            "does not exist, or is generated, so that triggers cannot read it; name the columns of the key with --key",
        );
    }
    checks += &check_column(
        &table,
        &plan.token,
        " AND atttypid = 'bigint'::regtype AND attnotnull\n    AND attgenerated = '' AND attidentity <> 'a'",
        "must exist, as bigint NOT NULL and not generated, to carry the token; --add-column creates it",
    );
    checks += &check_validated(plan, &table);
    checks += &check_rows(&table);
    checks += &stop(
        &lacks_key(plan, &table),
        "the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key",
    );
    checks += &check_owners(plan, &table);
    if plan.deletes == Deletes::KeepMark {
        checks += &check_renamed(plan, &table);
    }
    let body = format!("DECLARE\n  culprit text;\nBEGIN\n{checks}END");
    dollar_quoted("DO ", &body, "")
}

pub(super) fn check_exists(table: &str) -> String {
    format!(
        "  IF to_regclass({table}) IS NULL THEN\n    \
             RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || {table},\n      \
             HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';\n  \
         END IF;\n"
    )
}

pub(super) fn stop(condition: &str, text: &str) -> String {
    format!(
        "  IF {condition} THEN\n    RAISE EXCEPTION USING MESSAGE = 'fencepost: {text}';\n  END IF;\n"
    )
}

/// Stops if the query finds a table or a constraint, and names it at the start of the message.
pub(super) fn stop_if_found(query: &str, text: &str) -> String {
    format!("  culprit := ({query});\n")
        + &stop("culprit IS NOT NULL", &format!("' || culprit || ' {text}"))
}

/// From PostgreSQL 18 on, a column with `attnotnull` can still have NULL in old rows.
fn check_validated(plan: &Enforcement, table: &str) -> String {
    let (key, token) = (
        join_columns(&plan.key, ", ", Name::literal),
        plan.token.literal(),
    );
    stop_if_found(
        &format!(
            "SELECT min(conname::text) FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND attnum = conkey[1]\n    \
             WHERE conrelid = {table}::regclass AND contype = 'n' AND NOT convalidated AND attname IN ({key}, {token})"
        ),
        "is NOT VALID, so that the key or the token may be NULL; run ALTER TABLE ... VALIDATE CONSTRAINT first",
    )
}

/// Refuses a table with rows that a crash loses, or that fire no trigger.
fn check_rows(table: &str) -> String {
    stop_if_found(
        &format!(
            "SELECT min(oid::regclass::text) FROM pg_catalog.pg_class WHERE relpersistence <> 'p' AND (oid = {table}::regclass\n    \
             OR oid IN (SELECT relid FROM pg_partition_tree({table}) WHERE isleaf))"
        ),
        "is temporary or unlogged, so that a crash would lose its marks",
    ) + &check_heirs(table, UPDATE)
}

/// Refuses a table that inherits from this one, and lacks the trigger.
pub(super) fn check_heirs(table: &str, trigger: &str) -> String {
    stop_if_found(
        &format!(
            "SELECT min(c.oid::regclass::text) FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid\n    \
             WHERE inhparent = {table}::regclass AND NOT c.relispartition\n    \
             AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = '{trigger}')"
        ),
        "inherits from the table, and its rows would not be checked; guard it first",
    )
}

/// The condition that no unique index has the columns of the key.
///
/// The columns after the first `indnkeyatts` are those of INCLUDE. An index with another collation, or with the
/// operator class of another type, can tell values apart that the column, and so the triggers, take for equal.
pub(super) fn lacks_key(plan: &Enforcement, table: &str) -> String {
    let (key, columns) = (join_columns(&plan.key, ", ", Name::literal), plan.key.len());
    format!(
        "NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = {table}::regclass AND i.indisunique AND i.indimmediate\n    \
             AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = {columns} AND {columns} = (SELECT count(DISTINCT a.attnum)\n    \
             FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]\n    \
             LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation\n    \
             WHERE a.attnotnull AND a.attname IN ({key}) AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])\n    \
             AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)\n    \
             WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid)))"
    )
}

/// Refuses names that another role has taken: the owner of a function or of the marks table could change it
/// later.
fn check_owners(plan: &Enforcement, table: &str) -> String {
    let class = format!("FROM pg_catalog.pg_class WHERE oid = {table}::regclass");
    let owners = format!(
        "(SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner {class})"
    );
    let space = format!("(SELECT relnamespace {class})");
    let own = ["named", "update", "insert", "delete", "keep"]
        .map(|part| plan.table.related_table(part).name().literal())
        .join(", ");
    stop(
        &format!(
            "EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = {space} AND pronargs = 0\n    \
             AND proname IN ({own}) AND proowner NOT IN {owners})"
        ),
        "another role owns a function with the name of one that this script creates; apply the script of --undo first, which drops it",
    ) + &stop(
        &format!(
            "EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = {space}\n    \
             AND relname = {} AND relowner NOT IN {owners})",
            plan.marks_table().name().literal()
        ),
        "another role owns a table with the name of the table of marks; if it has the marks, give it to the owner of the guarded table, and otherwise drop it",
    )
}

/// The marks of a renamed table still have its old name. The script would start again with none.
fn check_renamed(plan: &Enforcement, table: &str) -> String {
    let marks = regclass(&plan.marks_table());
    stop(
        &format!(
            "to_regclass({marks}) IS NULL\n    \
             AND EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = {table}::regclass AND tgname = '{KEEP}')"
        ),
        &format!(
            "the table of marks is not ' || {marks} || '; if the table was renamed or moved, do the same with its marks'\n      \
             || ', and otherwise apply the script of --undo first"
        ),
    )
}

pub(super) fn check_column(table: &str, column: &Name, and: &str, trouble: &str) -> String {
    let column = column.literal();
    stop(
        &format!(
            "NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = {table}::regclass\n    \
             AND attname = {column} AND NOT attisdropped AND attnum > 0{and})"
        ),
        &format!("column ' || {column} || ' of the table {trouble}"),
    )
}
