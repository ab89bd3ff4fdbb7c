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

use fencepost_core::guard::EqualTokens;

use super::{
    Deletes, Enforcement, Script, TriggerRefusal, UnnamedToken,
    name::Name,
    plan::join_columns,
    refusal::{REQUIRED, STALE},
};

const LIMITS: &str = "\
SQLite has one writer at a time, so that refusals are exact whatever the transactions do. These triggers do not bind anyone
who may change the schema or the file itself (DROP TRIGGER, PRAGMA writable_schema, a restored copy), nor a program that
disables triggers (SQLITE_DBCONFIG_ENABLE_TRIGGER). They do not see a row that REPLACE removes because of a unique key
that was declared later, or of another row's rowid (also UPDATE OR REPLACE). If a trigger of the table itself updates the table
again, it must set the token column, too. A migration that copies the table drops its triggers: apply this script again.
The numbers of a refusal are in the error of json_extract, which quotes its argument.";

/// Trigger names, in the order of their creation.
const TRIGGERS: [&str; 7] = [
    "insert", "update", "named", "unnamed", "delete", "keep", "judge",
];

pub(super) fn apply(plan: &Enforcement) -> Script {
    let mut script = plan.apply_script(LIMITS, "INTEGER");
    checks::preflight(plan, &mut script);
    for part in TRIGGERS {
        script.add_step(
            "",
            format!("DROP TRIGGER IF EXISTS {}", plan.table.object_name(part)),
        );
    }
    if plan.deletes == Deletes::KeepMark {
        create_marks_table(plan, &mut script);
    }
    insert(plan, &mut script);
    update(plan, &mut script);
    match plan.deletes {
        Deletes::Refuse => script.add_step(
            "A DELETE carries no token, and a row created again would have lost its mark.",
            trigger(
                plan,
                "delete",
                "BEFORE DELETE",
                &raise(&TriggerRefusal::Delete, "TRUE"),
            ),
        ),
        Deletes::KeepMark => keep_marks(plan, &mut script),
    }
    script
}

pub(super) fn undo(plan: &Enforcement) -> Script {
    let mut script = Script::new(plan.dialect, plan.undo_header());
    for part in TRIGGERS {
        script.add_step(
            "",
            format!("DROP TRIGGER IF EXISTS {}", plan.table.object_name(part)),
        );
    }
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

fn trigger(plan: &Enforcement, part: &str, when: &str, body: &str) -> String {
    format!(
        "CREATE TRIGGER {} {when} ON {} FOR EACH ROW\nBEGIN\n{body}END",
        plan.table.object_name(part),
        plan.table.without_schema()
    )
}

fn raise(refused: &TriggerRefusal, condition: &str) -> String {
    format!("  SELECT RAISE(ABORT, '{refused}') WHERE {condition};\n")
}

/// Passes the text with its numbers to a function as an invalid path, which the function's error quotes.
/// If some version of SQLite accepts that path, the fixed text that follows still causes a refusal.
fn raise_stale(presented: &str, required: &str, from: &str, condition: &str) -> String {
    format!(
        "  SELECT json_extract('{{}}', '{STALE}' || {presented} || '{REQUIRED}' || ({required})) {from}WHERE {condition};\n  \
         SELECT RAISE(ABORT, 'fencepost: stale fencing token') {from}WHERE {condition};\n"
    )
}

fn no_token(plan: &Enforcement) -> String {
    let token = plan.token.quoted();
    raise(
        &TriggerRefusal::NoToken,
        &format!("typeof(NEW.{token}) <> 'integer' OR NEW.{token} < 0"),
    )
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

fn insert(plan: &Enforcement, script: &mut Script) {
    let (table, token) = (plan.table.without_schema(), plan.token.quoted());
    let mut body = no_token(plan);
    let there = columns_conflict(&plan.key, "t", "NEW");
    match plan.deletes {
        Deletes::Refuse => {
            let condition = format!(
                "{there} AND NEW.{token} {} t.{token}",
                plan.stale_operator()
            );
            body += &raise_stale(
                &format!("NEW.{token}"),
                &plan.required_token(&format!("t.{token}")),
                &format!("FROM {table} AS t "),
                &condition,
            );
        }
        Deletes::KeepMark => {
            body += &copy_mark(plan, &format!("FROM {table} AS t WHERE {there}"), "t")
        }
    }
    if let Some(column) = &plan.immutable_column {
        let same = columns_equal(std::slice::from_ref(column), "t", "NEW");
        body += &raise(
            &TriggerRefusal::IssuerChange,
            &format!("EXISTS (SELECT 1 FROM {table} AS t WHERE {there} AND NOT ({same}))"),
        );
    }
    for columns in &plan.unique {
        let others = columns_conflict(columns, "t", "NEW");
        let same = columns_equal(&plan.key, "t", "NEW");
        body += &raise(
            &TriggerRefusal::Delete,
            &format!("EXISTS (SELECT 1 FROM {table} AS t WHERE {others} AND NOT ({same}))"),
        );
    }
    script.add_step(
        "A new row carries a token, or 0 if no holder has written it yet. An INSERT that would remove or find a row\n\
         (REPLACE, or an upsert, which look alike here) is checked against that row's mark.",
        trigger(plan, "insert", "BEFORE INSERT", &body),
    );
}

fn update(plan: &Enforcement, script: &mut Script) {
    let token = plan.token.quoted();
    let mut body = no_token(plan);
    body += &raise_stale(
        &format!("NEW.{token}"),
        &plan.required_token(&format!("OLD.{token}")),
        "",
        &format!("NEW.{token} {} OLD.{token}", plan.stale_operator()),
    );
    let moved = columns_equal(&plan.key, "OLD", "NEW");
    body += &raise(&TriggerRefusal::KeyChange, &format!("NOT ({moved})"));
    if let Some(column) = &plan.immutable_column {
        let same = columns_equal(std::slice::from_ref(column), "OLD", "NEW");
        body += &raise(&TriggerRefusal::IssuerChange, &format!("NOT ({same})"));
    }
    for columns in &plan.unique {
        let (others, same) = (
            columns_conflict(columns, "t", "NEW"),
            columns_equal(&plan.key, "t", "OLD"),
        );
        body += &raise(
            &TriggerRefusal::Delete,
            &format!(
                "EXISTS (SELECT 1 FROM {} AS t WHERE {others} AND NOT ({same}))",
                plan.table.without_schema()
            ),
        );
    }
    if plan.unnamed == UnnamedToken::Refuse {
        refuse_unnamed_token(plan, script);
        let note = plan.table.related_table("note").without_schema();
        body += &format!("  INSERT INTO {note} (named) VALUES (0);\n");
    }
    script.add_step(
        "Checks each row that an UPDATE changes. One refused row rolls back the whole statement.",
        trigger(plan, "update", "BEFORE UPDATE", &body),
    );
}

/// Refuses an UPDATE that does not set the token column, by notes in a table. Each updated row first adds a
/// 0, and a statement that sets the token column adds a 1. After the row, the last note must be a 1, and the
/// notes of the row are deleted. Notes that UPDATE OR IGNORE left behind after a broken constraint are
/// therefore never read. The trigger that was created last fires first, so the one that adds the 0 is created
/// last; in another order, every UPDATE would be refused.
fn refuse_unnamed_token(plan: &Enforcement, script: &mut Script) {
    let note = plan.table.related_table("note");
    let (whole, bare) = (note.quoted(), note.without_schema());
    script.add_step(
        "Notes about the current UPDATE: whether its statement sets the token column.",
        format!("CREATE TABLE IF NOT EXISTS {whole} (named INTEGER)"),
    );
    let when = format!("BEFORE UPDATE OF {}", plan.token.quoted());
    script.add_step(
        "Fires only for a statement that sets the token column.",
        trigger(
            plan,
            "named",
            &when,
            &format!("  INSERT INTO {bare} (named) VALUES (1);\n"),
        ),
    );
    let without = raise(
        &TriggerRefusal::NoToken,
        &format!("(SELECT named FROM {bare} ORDER BY rowid DESC LIMIT 1) IS NOT 1"),
    );
    script.add_step(
        "An UPDATE that does not set the token column carries no token, and is refused.",
        trigger(
            plan,
            "unnamed",
            "AFTER UPDATE",
            &format!(
                "{without}  DELETE FROM {bare} WHERE rowid >= (SELECT max(rowid) FROM {bare} WHERE named = 0);\n"
            ),
        ),
    );
}

/// Keeps the marks of the selected rows unless a higher one is kept already. It uses plain statements: in a
/// trigger, the outer statement's OR REPLACE or OR IGNORE would override an upsert's clause.
fn copy_mark(plan: &Enforcement, rows: &str, row: &str) -> String {
    let (kept, token) = (plan.marks_table().without_schema(), plan.token.quoted());
    let columns = plan.key_of(row);
    let known = columns_equal(&plan.key, row, "m");
    let key = plan.key_list();
    format!(
        "  INSERT INTO {kept} ({key}, {token}) SELECT {columns}, {row}.{token} {rows}\n    \
         AND NOT EXISTS (SELECT 1 FROM {kept} AS m WHERE {known} AND m.{token} >= {row}.{token});\n"
    )
}

fn keep_marks(plan: &Enforcement, script: &mut Script) {
    let (kept, token) = (plan.marks_table().without_schema(), plan.token.quoted());
    script.add_step(
        "Keeps the mark of a deleted row.",
        trigger(
            plan,
            "keep",
            "AFTER DELETE",
            &copy_mark(plan, "WHERE TRUE", "OLD"),
        ),
    );
    let known = columns_equal(&plan.key, "NEW", "m");
    let gone = columns_equal(&plan.key, "NEW", &kept);
    let refuses = match plan.equal {
        EqualTokens::MayWriteAgain => format!("NEW.{token} < m.{token}"),
        // A row that no holder had written leaves no mark.
        EqualTokens::Once => format!("NEW.{token} <= m.{token} AND m.{token} > 0"),
    };
    let body = raise_stale(
        &format!("NEW.{token}"),
        &plan.required_token(&format!("m.{token}")),
        &format!("FROM {kept} AS m "),
        &format!("{known} AND {refuses}"),
    ) + &format!("  DELETE FROM {kept} WHERE {gone};\n");
    script.add_step(
        "Checks a new row against the mark that was kept of a deleted one. From then on, the row carries the mark.",
        trigger(plan, "judge", "AFTER INSERT", &body),
    );
}
