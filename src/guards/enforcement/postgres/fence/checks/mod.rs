//! Stops a migration whose triggers would miss writes, or refuse valid ones.

use super::{
    super::{
        super::{Enforcement, RequiredFenceScript, name::Table},
        checks::{check_column, check_exists, check_heirs, lacks_key, stop, stop_if_found},
        regclass,
    },
    marks::fence_serves_another,
    migration::function_oid,
    table::{from_triggers_that_need, function},
    triggers::{HAS_ONE_TEXT, ROWS},
};

pub(super) fn marks(plan: &Enforcement) -> String {
    let marks = regclass(&plan.table);
    let exists = stop(
        &format!("to_regclass({marks}) IS NULL"),
        &format!(
            "there is no table of marks ' || {marks}\n      \
             || '; name the one that your programs use with --guard-table, or create it first with --no-triggers"
        ),
    );
    let is_plain = stop(
        &format!(
            "(SELECT relkind <> 'r' OR relpersistence <> 'p' FROM pg_class WHERE oid = {marks}::regclass)\n    \
             OR EXISTS (SELECT FROM pg_inherits WHERE {marks}::regclass IN (inhparent, inhrelid))"
        ),
        "the table of marks must be a plain, logged table, without partitions or inheritance",
    );
    let has_columns = stop(
        &format!(
            "3 <> (SELECT count(*) FROM pg_attribute WHERE attrelid = {marks}::regclass AND attnotnull\n    \
             AND (attname = 'token' AND atttypid = 'bigint'::regtype OR attname IN ('resource', 'issuer')\n    \
             AND atttypid IN ('text'::regtype, 'varchar'::regtype) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation)))\n    \
             OR {}",
            lacks_key(plan, &marks)
        ),
        &format!(
            "' || {marks} || ' is not a table of marks; it needs the columns and the key that --no-triggers prints"
        ),
    );
    format!(
        "  /* Stops unless the table of marks is there, and fits. */\n{exists}{is_plain}{has_columns}"
    )
}

pub(super) fn table(plan: &RequiredFenceScript) -> String {
    let table = regclass(&plan.table);
    let mut checks =
        "  /* Stops unless the triggers can check all rows of the table. */\n".to_owned();
    checks += &check_exists(&table);
    checks += &stop_if_found(
        &format!(
            "SELECT oid::regclass::text FROM pg_class WHERE oid = {table}::regclass AND (relkind NOT IN ('r', 'p') OR relispartition)"
        ),
        "is a view, a foreign table or a partition; name the table that has all rows",
    );
    checks += &check_heirs(&table, ROWS);
    checks += &stop_if_found(
        &format!(
            "SELECT min(tgrelid::regclass::text) FROM pg_trigger WHERE tgname = '{ROWS}' AND tgparentid = 0\n    \
             AND tgfoid = {} AND tgrelid <> {table}::regclass",
            function_oid(&function(&plan.table))
        ),
        "was renamed, and still uses the function of this table; first apply or undo the script for its new name",
    );
    // No trigger can read a virtual column, and the one for moved rows cannot read a stored one either.
    let (readable, trouble) = match plan.exempts_inserts {
        true => (" AND attgenerated = ''", "generated"),
        false => (" AND attgenerated <> 'v'", "virtual"),
    };
    let trouble =
        format!("does not exist, or is {trouble}; the names in --resource are case-sensitive");
    for column in plan.columns() {
        checks += &check_column(&table, column, readable, &trouble);
        checks += &check_column(
            &table,
            column,
            HAS_ONE_TEXT,
            "has a type whose text may depend on the session; use integers, numeric, text, uuid, boolean or an enum in --resource",
        );
    }
    for column in &plan.exempt_columns {
        let trouble = "does not exist; the names in --exempt-columns are case-sensitive";
        checks += &check_column(&table, column, "", trouble);
    }
    checks
}

/// An undo may follow a DROP TABLE, but a wrong name must not look like success.
pub(super) fn warn_if_missing(table: &Table) -> String {
    let table = regclass(table);
    format!(
        "  IF to_regclass({table}) IS NULL THEN\n    \
         RAISE WARNING USING MESSAGE = 'fencepost: there is no table ' || {table} || '; names are case-sensitive';\n  END IF;\n"
    )
}

pub(super) fn function_is_free(marks: &Table) -> String {
    stop(
        &fence_serves_another(marks),
        "fencepost_fence serves another table of marks in this schema; move one of them to another schema",
    )
}

pub(super) fn marks_are_unused(marks: &Table) -> String {
    stop_if_found(
        &format!(
            "SELECT min(coalesce(pg_partition_root(tgrelid), tgrelid::regclass)::text)\n      {}",
            from_triggers_that_need(marks)
        ),
        "still requires a fence in these marks; undo that first",
    )
}
