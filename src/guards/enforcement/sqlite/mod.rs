//! The triggers for SQLite.
//!
//! Three properties of SQLite shape them:
//!
//! - REPLACE removes rows without firing their DELETE triggers (`recursive_triggers` is off), so the INSERT
//!   trigger checks the rows that would be removed.
//! - Before SQLite 3.47, `RAISE` takes a fixed text only. The numbers of a refusal are therefore in the error
//!   of a function, and a fixed `RAISE` follows it.
//! - A trigger knows which columns a statement sets (`UPDATE OF`), but cannot pass that on in the row, so it
//!   leaves a note in a table.

mod checks;

use super::{
    Deletes, Enforcement, Script, UnnamedToken,
    name::Name,
    plan::join_columns,
    sql_file::{block_if, join_blocks, sql},
};

const LIMITS: &str = "\
SQLite has one writer at a time, so that refusals are exact whatever the transactions do. These triggers do not bind anyone
who may change the schema or the file itself (DROP TRIGGER, PRAGMA writable_schema, a restored copy), nor a program that
disables triggers (SQLITE_DBCONFIG_ENABLE_TRIGGER), or writes into a value with sqlite3_blob_write (Python's blobopen).
They do not see a row that REPLACE removes because of a unique key that was declared later, or of another row's rowid
(also UPDATE OR REPLACE). If a trigger of the table itself updates the table again, it must set the token column, too.
A migration that copies the table drops its triggers: apply this script again.
The numbers of a refusal are in the error of json_extract, which quotes its argument. With PRAGMA trusted_schema = OFF,
SQLite 3.38 to 3.40 forbids that function in triggers, and every write fails: upgrade SQLite, or leave the setting on.";

/// The names of the triggers. Each has a SQL file of the same name.
const TRIGGERS: [&str; 7] = [
    "insert", "update", "named", "unnamed", "delete", "keep", "judge",
];

pub(super) fn apply(plan: &Enforcement) -> Script {
    let mut script = plan.apply_script(LIMITS);
    plan.add_column_step(&mut script, "INTEGER");
    checks::preflight(plan, &mut script);
    plan.drop_triggers(&mut script, &TRIGGERS);
    if plan.deletes == Deletes::KeepMark {
        create_marks_table(plan, &mut script);
    }
    insert(plan, &mut script);
    update(plan, &mut script);
    match plan.deletes {
        Deletes::Refuse => script.add_step(
            "A DELETE carries no token, and a row created again would have lost its mark.",
            sql!(
                "delete.sql",
                trigger = plan.table.object_name("delete"),
                table = plan.table.without_schema()
            ),
        ),
        Deletes::KeepMark => keep_marks(plan, &mut script),
    }
    script
}

pub(super) fn undo(plan: &Enforcement) -> Script {
    let mut script = Script::new(plan.dialect, plan.undo_header());
    plan.drop_triggers(&mut script, &TRIGGERS);
    if plan.unnamed == UnnamedToken::Refuse {
        let note = plan.table.related_table("note").quoted();
        script.add_step("", format!("DROP TABLE IF EXISTS {note}"));
    }
    script
}

/// SQLite cannot change the type of a column, so existing marks move to a new table.
fn create_marks_table(plan: &Enforcement, script: &mut Script) {
    let (marks, key) = (plan.marks_table(), plan.key_list());
    let kept = marks.quoted();
    let create = format!(
        "CREATE TABLE IF NOT EXISTS {kept} AS SELECT {key}, {} FROM {} LIMIT 0",
        plan.token.quoted(),
        plan.table.quoted()
    );
    script.add_step(
        "Keeps the marks of deleted rows. Only the triggers write to it.",
        &create,
    );
    script.add_step(
        "Gives it the present names and types of these columns, and an index.",
        format!("CREATE TEMP TABLE fencepost_copy AS SELECT * FROM {kept}"),
    );
    for sql in [
        format!("DROP TABLE {kept}"),
        create,
        format!("INSERT INTO {kept} SELECT * FROM temp.fencepost_copy"),
        "DROP TABLE temp.fencepost_copy".to_owned(),
        format!(
            "CREATE INDEX {} ON {} ({key})",
            plan.table.object_name("marks_key"),
            marks.without_schema()
        ),
    ] {
        script.add_step("", sql);
    }
}

fn insert(plan: &Enforcement, script: &mut Script) {
    let table = plan.table.without_schema();
    let keep_issuer = |column: &Name| {
        sql!(
            "insert_keeps_issuer.sql",
            table = table,
            same_key = columns_conflict(&plan.key, "t", "NEW"),
            issuer = column.quoted(),
        )
    };
    script.add_step(
        "A new row carries a token, or 0 if no holder has written it yet. An INSERT that would remove or find a row\n\
         (REPLACE, or an upsert, which look alike here) is checked against that row's mark.",
        sql!(
            "insert.sql",
            trigger = plan.table.object_name("insert"),
            table = table,
            token = plan.token.quoted(),
            check_replaced_row = check_replaced_row(plan),
            keep_issuer = join_blocks(plan.immutable_column.iter().map(keep_issuer)),
            keep_other_rows = keep_other_rows(plan, "NEW"),
        ),
    );
}

fn check_replaced_row(plan: &Enforcement) -> String {
    let (table, token) = (plan.table.without_schema(), plan.token.quoted());
    let same_key = columns_conflict(&plan.key, "t", "NEW");
    match plan.deletes {
        Deletes::Refuse => sql!(
            "check_replaced_row.sql",
            table = table,
            token = token,
            same_key = same_key,
            stale_operator = plan.stale_operator(),
            required_token = plan.required_token(&format!("t.{token}")),
        ),
        Deletes::KeepMark => sql!(
            "keep_replaced_mark.sql",
            table = table,
            token = token,
            same_key = same_key,
            marks = plan.marks_table().without_schema(),
            key = plan.key_list(),
            replaced_key = plan.key_of("t"),
            mark_has_key = columns_equal(&plan.key, "t", "m"),
        ),
    }
}

/// `own_row` is the row whose key the statement writes: `NEW` for an INSERT, and `OLD` for an UPDATE.
fn keep_other_rows(plan: &Enforcement, own_row: &str) -> String {
    join_blocks(plan.unique.iter().map(|columns| {
        sql!(
            "keep_other_rows.sql",
            table = plan.table.without_schema(),
            conflicts = columns_conflict(columns, "t", "NEW"),
            is_own_row = columns_equal(&plan.key, "t", own_row),
        )
    }))
}

fn update(plan: &Enforcement, script: &mut Script) {
    let refuses_unnamed = plan.unnamed == UnnamedToken::Refuse;
    // These triggers must be created before the one below, so that they fire after it.
    if refuses_unnamed {
        refuse_unnamed_token(plan, script);
    }
    let token = plan.token.quoted();
    let notes = plan.table.related_table("note").without_schema();
    let keep_issuer = |column: &Name| sql!("update_keeps_issuer.sql", issuer = column.quoted());
    script.add_step(
        "Checks each row that an UPDATE changes. One refused row rolls back the whole statement.",
        sql!(
            "update.sql",
            trigger = plan.table.object_name("update"),
            table = plan.table.without_schema(),
            token = token,
            stale_operator = plan.stale_operator(),
            required_token = plan.required_token(&format!("OLD.{token}")),
            same_key = columns_equal(&plan.key, "OLD", "NEW"),
            keep_issuer = join_blocks(plan.immutable_column.iter().map(keep_issuer)),
            keep_other_rows = keep_other_rows(plan, "OLD"),
            begin_note = block_if(refuses_unnamed, || sql!("begin_note.sql", notes = notes)),
        ),
    );
}

fn refuse_unnamed_token(plan: &Enforcement, script: &mut Script) {
    let (table, notes) = (
        plan.table.without_schema(),
        plan.table.related_table("note"),
    );
    script.add_step(
        "Notes about the current UPDATE: whether its statement sets the token column.",
        format!(
            "CREATE TABLE IF NOT EXISTS {} (named INTEGER)",
            notes.quoted()
        ),
    );
    script.add_step(
        "Fires only for a statement that sets the token column.",
        sql!(
            "named.sql",
            trigger = plan.table.object_name("named"),
            table = table,
            token = plan.token.quoted(),
            notes = notes.without_schema(),
        ),
    );
    script.add_step(
        "An UPDATE that does not set the token column carries no token, and is refused.",
        sql!(
            "unnamed.sql",
            trigger = plan.table.object_name("unnamed"),
            table = table,
            notes = notes.without_schema(),
        ),
    );
}

fn keep_marks(plan: &Enforcement, script: &mut Script) {
    let (table, marks) = (
        plan.table.without_schema(),
        plan.marks_table().without_schema(),
    );
    let token = plan.token.quoted();
    script.add_step(
        "Keeps the mark of a deleted row.",
        sql!(
            "keep.sql",
            trigger = plan.table.object_name("keep"),
            table = table,
            marks = marks,
            key = plan.key_list(),
            token = token,
            old_key = plan.key_of("OLD"),
            mark_has_key = columns_equal(&plan.key, "OLD", "m"),
        ),
    );
    script.add_step(
        "Checks a new row against the mark that was kept of a deleted one. From then on, the row carries the mark.",
        sql!(
            "judge.sql",
            trigger = plan.table.object_name("judge"),
            table = table,
            marks = marks,
            token = token,
            required_token = plan.required_token(&format!("m.{token}")),
            mark_has_key = columns_equal(&plan.key, "NEW", "m"),
            is_stale = plan.is_stale_for(&format!("m.{token}")),
            marks_of_key = columns_equal(&plan.key, "NEW", &marks),
        ),
    );
}

/// `a.x IS b.x AND ...`: equal in all columns, nulls included, under the column's own collation.
fn columns_equal(columns: &[Name], left: &str, right: &str) -> String {
    join_columns(columns, " AND ", |column| {
        format!("{left}.{0} IS {right}.{0}", column.quoted())
    })
}

/// Like [`columns_equal`], but a null equals nothing, as in a unique key.
fn columns_conflict(columns: &[Name], left: &str, right: &str) -> String {
    join_columns(columns, " AND ", |column| {
        format!("{left}.{0} = {right}.{0}", column.quoted())
    })
}
