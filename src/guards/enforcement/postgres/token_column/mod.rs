//! The triggers for PostgreSQL.
//!
//! Two triggers check an UPDATE. The first fires only for statements that set the token column (`UPDATE OF`)
//! and marks the row by making the token negative. The second fires for every UPDATE, reads the sign and
//! restores the token. This distinguishes a statement without a token from one that presents the row's own
//! token. Triggers fire in alphabetical order; these names sort last, so that they check the row after the
//! table's other triggers changed it.

mod marks;

use super::checks;
use crate::enforcement::{
    Deletes, Enforcement, Script, TriggerRefusal, UnnamedToken,
    name::{Table, literal},
    refusal::{CHANGED, REQUIRED, STALE},
};

const LIMITS: &str = "\
These triggers do not fire while they are disabled: ALTER TABLE ... DISABLE TRIGGER (the table's owner),
session_replication_role = replica (a superuser; logical replication applies rows that way),
pg_restore --disable-triggers. They do fire for COPY, MERGE, the actions of foreign keys and rows of partitions.
Tables that inherit (INHERITS) need their own triggers. A row cannot change its partition, since the columns that decide
it are part of the key. TRUNCATE of a single partition fires none: do not grant it there. If one branch of a MERGE sets the
token column, its other branches pass without a token, unless equal tokens are refused. After a change of the key or the
token column, print this script again and apply it. Names are used exactly as written: \"Accounts\" is not \"accounts\".";

/// Trigger names, which need to be unique within a table only.
const NAMED: &str = "zz_fencepost_1_named";
pub(super) const UPDATE: &str = "zz_fencepost_2_update";
const INSERT: &str = "zz_fencepost_3_insert";
const DELETE: &str = "zz_fencepost_4_delete";
const TRUNCATE: &str = "zz_fencepost_5_truncate";
pub(super) const KEEP: &str = "zz_fencepost_6_keep";

/// Any stale token, for its SQLSTATE.
pub(super) const STALE_REFUSAL: TriggerRefusal = TriggerRefusal::Stale {
    presented: 0,
    required: 0,
};

pub(in crate::enforcement) fn apply(plan: &Enforcement) -> Script {
    let mut script = plan.apply_script(LIMITS, "bigint");
    script.add_step(
        "Stops here, and changes nothing, unless the triggers can guard this table.",
        checks::preflight(plan),
    );
    insert(plan, &mut script);
    update(plan, &mut script);
    match plan.deletes {
        Deletes::Refuse => refuse_deletes(plan, &mut script),
        Deletes::KeepMark => marks::keep_marks(plan, &mut script),
    }
    let function = plan.table.object_name("delete");
    trigger(
        plan,
        &mut script,
        TRUNCATE,
        "BEFORE TRUNCATE",
        "STATEMENT",
        &function,
    );
    revoke(plan, &mut script);
    script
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

pub(in crate::enforcement) fn undo(plan: &Enforcement) -> Script {
    let table = plan.table.quoted();
    let mut script = Script::new(plan.dialect, plan.undo_header());
    for trigger in [NAMED, UPDATE, INSERT, DELETE, TRUNCATE, KEEP] {
        let sql = format!("DROP TRIGGER IF EXISTS {trigger} ON {table}");
        script.add_step("", sql);
    }
    for part in ["named", "update", "insert", "delete", "keep"] {
        let sql = format!("DROP FUNCTION IF EXISTS {}()", plan.table.object_name(part));
        script.add_step("", sql);
    }
    script
}

/// The table as a string literal.
pub(super) fn regclass(table: &Table) -> String {
    literal(crate::enforcement::Dialect::Postgres, &table.quoted())
}

/// Ends a block with a handler for the errors that follow a change of the table's columns. A function refers to
/// columns by name, and each session remembers their types.
fn explain_changes(block: &str) -> String {
    format!(
        "{block}EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN\n  \
         RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,\n    MESSAGE = '{CHANGED}';\nEND"
    )
}

/// Puts a body between dollar quotes that do not occur in it.
pub(super) fn dollar_quoted(before: &str, body: &str, after: &str) -> String {
    let tag = (0..)
        .map(|n| match n {
            0 => "$fencepost$".to_owned(),
            n => format!("$fencepost{n}$"),
        })
        .find(|tag| !body.contains(tag.as_str()))
        .expect("a finite text does not contain infinitely many tags");
    format!("{before}{tag}\n{body}\n{tag}{after}")
}

/// A trigger function.
fn function(plan: &Enforcement, part: &str, options: &str, body: &str) -> String {
    let signature = plan.table.object_name(part) + "()";
    create_function(&signature, "trigger", options, body)
}

/// The function looks up operators in `pg_catalog` only, regardless of the caller's search path.
pub(super) fn create_function(signature: &str, result: &str, options: &str, body: &str) -> String {
    let head = format!(
        "CREATE OR REPLACE FUNCTION {signature} RETURNS {result} LANGUAGE plpgsql{options}\n  \
         SET search_path = pg_catalog, pg_temp AS "
    );
    dollar_quoted(&head, body, "")
}

fn trigger(
    plan: &Enforcement,
    script: &mut Script,
    name: &str,
    when: &str,
    each: &str,
    function: &str,
) {
    let table = plan.table.quoted();
    script.add_step("", format!("DROP TRIGGER IF EXISTS {name} ON {table}"));
    script.add_step(
        "",
        format!(
            "CREATE TRIGGER {name} {when} ON {table}\n  FOR EACH {each} EXECUTE FUNCTION {function}()"
        ),
    );
}

/// `RAISE` with the refusal's code and the table's name.
pub(super) fn raise(refused: &TriggerRefusal) -> String {
    let message = format!("'{refused}'");
    raise_with(refused, &message)
}

fn raise_with(refused: &TriggerRefusal, message: &str) -> String {
    format!(
        "RAISE EXCEPTION USING ERRCODE = '{}', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,\n      \
         MESSAGE = {message};",
        refused.sqlstate()
    )
}

pub(super) fn raise_stale(presented: &str, required: &str) -> String {
    raise_with(&STALE_REFUSAL, &stale_message(presented, required))
}

pub(super) fn stale_message(presented: &str, required: &str) -> String {
    format!("'{STALE}' || {presented} || '{REQUIRED}' || ({required})")
}

fn insert(plan: &Enforcement, script: &mut Script) {
    let new = format!("NEW.{}", plan.token.quoted());
    let body = format!(
        "BEGIN\n  IF {new} IS NULL OR {new} < 0 THEN\n    {}\n  END IF;\n  RETURN NEW;\n",
        raise(&TriggerRefusal::NoToken)
    );
    script.add_step(
        "A new row carries a token, or 0 if no holder has written it yet. An upsert that finds a row is checked as the\n\
         update that it performs.",
        function(plan, "insert", "", &explain_changes(&body)),
    );
    let function = plan.table.object_name("insert");
    trigger(plan, script, INSERT, "BEFORE INSERT", "ROW", &function);
}

fn update(plan: &Enforcement, script: &mut Script) {
    let token = plan.token.quoted();
    if plan.unnamed == UnnamedToken::Refuse {
        let body = format!(
            "BEGIN\n  IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN\n    {}\n  END IF;\n  \
             NEW.{token} := -1 - NEW.{token};\n  RETURN NEW;\n",
            raise(&TriggerRefusal::NoToken)
        );
        script.add_step(
            "Fires only for a statement that sets the token column. It makes the token negative, by which the next trigger\n\
             recognizes such a statement, and then restores the token.",
            function(plan, "named", "", &explain_changes(&body)),
        );
        let function = plan.table.object_name("named");
        let when = format!("BEFORE UPDATE OF {token}");
        trigger(plan, script, NAMED, &when, "ROW", &function);
    } else {
        script.add_step(
            "",
            format!("DROP TRIGGER IF EXISTS {NAMED} ON {}", plan.table.quoted()),
        );
    }
    script.add_step(
        "Checks each row that an UPDATE changes. One refused row rolls back the whole statement. The trigger sees the\n\
         row as it is after waiting for earlier writers, at every isolation level.",
        function(plan, "update", "", &update_body(plan)),
    );
    let function = plan.table.object_name("update");
    trigger(plan, script, UPDATE, "BEFORE UPDATE", "ROW", &function);
}

fn update_body(plan: &Enforcement) -> String {
    let token = plan.token.quoted();
    let no_token = raise(&TriggerRefusal::NoToken);
    let named = match plan.unnamed {
        UnnamedToken::Refuse => format!(
            "  IF NEW.{token} < 0 THEN\n    presented := -1 - NEW.{token};\n  \
             ELSIF NEW.{token} IS NULL OR NEW.{token} = OLD.{token} THEN\n    {no_token}\n  ELSE\n    \
             presented := NEW.{token};\n  END IF;\n"
        ),
        UnnamedToken::Allow => format!(
            "  IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN\n    {no_token}\n  END IF;\n  \
             presented := NEW.{token};\n"
        ),
    };
    let refuses = plan.stale_operator();
    let stale = raise_stale("presented", &plan.required_token(&format!("OLD.{token}")));
    // `record_ne` compares as the key's index does. The operator `=` of an extension is outside the search path.
    let (moved, to) = (plan.key_of("OLD"), plan.key_of("NEW"));
    let mut body = format!(
        "DECLARE\n  presented bigint;\nBEGIN\n{named}  IF presented {refuses} OLD.{token} THEN\n    {stale}\n  END IF;\n  \
         IF record_ne(ROW({moved}), ROW({to})) THEN\n    {}\n  END IF;\n",
        raise(&TriggerRefusal::KeyChange)
    );
    if let Some(column) = &plan.immutable_column {
        let column = column.quoted();
        body += &format!(
            "  IF OLD.{column} IS DISTINCT FROM NEW.{column} THEN\n    {}\n  END IF;\n",
            raise(&TriggerRefusal::IssuerChange)
        );
    }
    explain_changes(&format!(
        "{body}  NEW.{token} := presented;\n  RETURN NEW;\n"
    ))
}

fn refuse_deletes(plan: &Enforcement, script: &mut Script) {
    create_delete_function(plan, script);
    let table = plan.table.quoted();
    script.add_step("", format!("DROP TRIGGER IF EXISTS {KEEP} ON {table}"));
    let function = plan.table.object_name("delete");
    trigger(plan, script, DELETE, "BEFORE DELETE", "ROW", &function);
}

fn create_delete_function(plan: &Enforcement, script: &mut Script) {
    script.add_step(
        "A DELETE carries no token, and a row created again would have lost its mark. The same is true of TRUNCATE.",
        function(
            plan,
            "delete",
            "",
            &format!("BEGIN\n  {}\nEND", raise(&TriggerRefusal::Delete)),
        ),
    );
}
