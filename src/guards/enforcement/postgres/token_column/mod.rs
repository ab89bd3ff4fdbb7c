//! The triggers for a table whose rows carry their token, in PostgreSQL. Each SQL file is the body of a function or of
//! a `DO` block, or a part of one.
//!
//! Triggers fire in alphabetical order. These names sort last, so that they check a row after the table's other triggers
//! have changed it. Their numbers make `named.sql` run before `update.sql`.

mod marks;

use super::{checks, create_function, do_block, regclass};
use crate::enforcement::{
    Deletes, Enforcement, Script, UnnamedToken,
    name::Name,
    omitted_options::{self, Installed},
    sql_file::{block_if, join_blocks, sql},
};

const LIMITS: &str = "\
These triggers do not fire while they are disabled: ALTER TABLE ... DISABLE TRIGGER (the table's owner),
session_replication_role = replica (a superuser; logical replication applies rows that way),
pg_restore --disable-triggers. They do fire for COPY, MERGE, the actions of foreign keys and rows of partitions.
A change of a large object (lo_put, lowrite, lo_unlink) fires none, even if a row refers to it.
Tables that inherit (INHERITS) need their own triggers. A row cannot change its partition, since the columns that decide
it are part of the key. TRUNCATE of a single partition fires none: do not grant it there. If one branch of a MERGE sets the
token column, its other branches pass without a token, unless equal tokens are refused. After a change of the key or the
token column, print this script again and apply it. Names are used exactly as written: \"Accounts\" is not \"accounts\".";

/// Trigger names, which need to be unique within a table only.
const NAMED: &str = "zz_fencepost_1_named";
const UPDATE: &str = "zz_fencepost_2_update";
const INSERT: &str = "zz_fencepost_3_insert";
const DELETE: &str = "zz_fencepost_4_delete";
const TRUNCATE: &str = "zz_fencepost_5_truncate";
const KEEP: &str = "zz_fencepost_6_keep";

/// The ends of the names of the functions. Each has a SQL file of the same name.
const FUNCTIONS: [&str; 5] = ["named", "update", "insert", "delete", "keep"];

pub(in crate::enforcement) fn apply(plan: &Enforcement) -> Script {
    let mut script = plan.apply_script(LIMITS);
    plan.add_column_step(&mut script, "bigint");
    script.add_step(
        "Stops here, and changes nothing, unless the triggers can guard this table.",
        do_block(&check(plan)),
    );
    insert(plan, &mut script);
    update(plan, &mut script);
    delete(plan, &mut script);
    revoke(plan, &mut script);
    script
}

pub(in crate::enforcement) fn undo(plan: &Enforcement) -> Script {
    let mut script = Script::new(plan.dialect, plan.undo_header());
    for trigger in [NAMED, UPDATE, INSERT, DELETE, TRUNCATE, KEEP] {
        drop_trigger(plan, &mut script, trigger);
    }
    for part in FUNCTIONS {
        let sql = format!("DROP FUNCTION IF EXISTS {}()", plan.table.object_name(part));
        script.add_step("", sql);
    }
    script
}

fn check(plan: &Enforcement) -> String {
    let (table, marks) = (regclass(&plan.table), plan.marks_table());
    let key_columns = plan.key.iter().chain(&plan.immutable_column);
    let check_key_column = |name: &Name| {
        sql!(
            "check_key_column.sql",
            table = table,
            column_name = name.literal()
        )
    };
    let functions = FUNCTIONS.map(|part| plan.table.related_table(part).name().literal());
    let check_renamed = || sql!("check_renamed.sql", table = table, marks = regclass(&marks));
    sql!(
        "check.sql",
        table = table,
        token_name = plan.token.literal(),
        key_names = plan.key_names(),
        function_names = functions.join(", "),
        marks_name = marks.name().literal(),
        check_exists = checks::exists(&plan.table),
        check_omitted = check_omitted(plan),
        check_key_columns = join_blocks(key_columns.map(check_key_column)),
        check_heirs = checks::heirs(&plan.table, UPDATE),
        lacks_key = checks::lacks_key(&regclass(&plan.table), &plan.key_names(), plan.key.len()),
        check_renamed = block_if(plan.deletes == Deletes::KeepMark, check_renamed),
    )
}

fn check_omitted(plan: &Enforcement) -> String {
    let table = regclass(&plan.table);
    let trigger = |name| {
        format!(
            "FROM pg_catalog.pg_trigger WHERE tgrelid = {table}::regclass AND tgname = '{name}'"
        )
    };
    let installed = Installed {
        update_text: format!(
            "(SELECT prosrc FROM pg_catalog.pg_proc\n  WHERE oid = (SELECT tgfoid {}))",
            trigger(UPDATE)
        ),
        has_keep_trigger: format!("EXISTS (SELECT {})", trigger(KEEP)),
        has_delete_trigger: format!("EXISTS (SELECT {})", trigger(DELETE)),
        has_marks_table: format!("to_regclass({}) IS NOT NULL", regclass(&plan.marks_table())),
    };
    let checks = omitted_options::checks(plan, &installed).into_iter();
    join_blocks(checks.map(|(message, condition)| {
        sql!(
            "check_omitted.sql",
            message = message,
            condition = condition
        )
    }))
}

fn insert(plan: &Enforcement, script: &mut Script) {
    let body = sql!("insert.sql", token = plan.token.quoted());
    script.add_step(
        "A new row carries a token, or 0 if no holder has written it yet. An upsert that finds a row is checked as the\n\
         update that it performs.",
        function(plan, "insert", "", &body),
    );
    trigger(plan, script, INSERT, "BEFORE INSERT", "ROW", "insert");
}

fn update(plan: &Enforcement, script: &mut Script) {
    let token = plan.token.quoted();
    if plan.unnamed == UnnamedToken::Refuse {
        script.add_step(
            "Fires only for a statement that sets the token column. It makes the token negative, by which the next trigger\n\
             recognizes such a statement, and then restores the token.",
            function(plan, "named", "", &sql!("named.sql", token = token)),
        );
        let when = format!("BEFORE UPDATE OF {token}");
        trigger(plan, script, NAMED, &when, "ROW", "named");
    } else {
        drop_trigger(plan, script, NAMED);
    }
    script.add_step(
        "Checks each row that an UPDATE changes. One refused row rolls back the whole statement. The trigger sees the\n\
         row as it is after waiting for earlier writers, at every isolation level.",
        function(plan, "update", "", &update_body(plan)),
    );
    trigger(plan, script, UPDATE, "BEFORE UPDATE", "ROW", "update");
}

fn update_body(plan: &Enforcement) -> String {
    let token = plan.token.quoted();
    let read_token = match plan.unnamed {
        UnnamedToken::Refuse => sql!("read_named_token.sql", token = token),
        UnnamedToken::Allow => sql!("read_any_token.sql", token = token),
    };
    let keep_issuer = |column: &Name| sql!("keep_issuer.sql", issuer = column.quoted());
    sql!(
        "update.sql",
        token = token,
        stale_operator = plan.stale_operator(),
        required_token = plan.required_token(&format!("OLD.{token}")),
        old_key = plan.key_of("OLD"),
        new_key = plan.key_of("NEW"),
        read_token = read_token,
        keep_issuer = join_blocks(plan.immutable_column.iter().map(keep_issuer)),
    )
}

fn delete(plan: &Enforcement, script: &mut Script) {
    script.add_step(
        "A DELETE carries no token, and a row created again would have lost its mark. The same is true of TRUNCATE.",
        function(plan, "delete", "", &sql!("delete.sql")),
    );
    match plan.deletes {
        Deletes::Refuse => {
            drop_trigger(plan, script, KEEP);
            trigger(plan, script, DELETE, "BEFORE DELETE", "ROW", "delete");
        }
        Deletes::KeepMark => marks::keep_marks(plan, script),
    }
    trigger(
        plan,
        script,
        TRUNCATE,
        "BEFORE TRUNCATE",
        "STATEMENT",
        "delete",
    );
}

/// Firing a trigger needs no privilege on its function, but using the function in a new trigger does.
fn revoke(plan: &Enforcement, script: &mut Script) {
    let named = (plan.unnamed == UnnamedToken::Refuse).then_some("named");
    let keep = (plan.deletes == Deletes::KeepMark).then_some("keep");
    let parts = ["update", "insert", "delete"];
    for (n, part) in parts.into_iter().chain(named).chain(keep).enumerate() {
        let why = match n {
            0 => "Other roles must not use these functions in triggers of their own.",
            _ => "",
        };
        script.add_step(
            why,
            format!(
                "REVOKE ALL ON FUNCTION {}() FROM PUBLIC",
                plan.table.object_name(part)
            ),
        );
    }
}

/// Creates one of the [`FUNCTIONS`].
fn function(plan: &Enforcement, part: &str, options: &str, body: &str) -> String {
    let signature = plan.table.object_name(part) + "()";
    create_function(&signature, "trigger", options, body)
}

/// Replaces a trigger, which calls one of the [`FUNCTIONS`].
fn trigger(
    plan: &Enforcement,
    script: &mut Script,
    name: &str,
    when: &str,
    each: &str,
    part: &str,
) {
    let (table, function) = (plan.table.quoted(), plan.table.object_name(part));
    drop_trigger(plan, script, name);
    script.add_step(
        "",
        format!(
            "CREATE TRIGGER {name} {when} ON {table}\n  FOR EACH {each} EXECUTE FUNCTION {function}()"
        ),
    );
}

fn drop_trigger(plan: &Enforcement, script: &mut Script, name: &str) {
    let table = plan.table.quoted();
    script.add_step("", format!("DROP TRIGGER IF EXISTS {name} ON {table}"));
}
