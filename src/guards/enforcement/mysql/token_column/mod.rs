//! The triggers for MariaDB and MySQL, which accept the same statements here.
//!
//! These triggers cannot see which columns a statement sets, so an UPDATE without a token looks like one that
//! presents the row's own token. Some writes fire no trigger at all. The script's header documents both.

mod marks;

use fencepost_core::guard::EqualTokens;

use super::checks;
use crate::enforcement::{
    Deletes, Enforcement, Script, TriggerRefusal,
    plan::join_columns,
    refusal::{CHANGED, REQUIRED, STALE},
};

const LIMITS: &str = "\
These fire no trigger, and so are not refused: TRUNCATE (it needs the DROP privilege: do not grant it); ALTER TABLE ...
DROP, TRUNCATE or EXCHANGE PARTITION; CREATE OR REPLACE TABLE; the actions of foreign keys (CASCADE, SET NULL: do not
declare them on this table); a replica that applies row events. With --deletes keep-mark, do not grant CREATE TEMPORARY
TABLES: a temporary table can hide the table of marks from its own session.
The triggers run as the account that applies this script, so use one that stays. If it is dropped or loses its rights, all
writes fail until another account applies the script. After a change of the key or the token column, print the script again
and apply it. Each statement commits by itself. If the script is interrupted, writes may fail until it is applied again. With
binary logging, creating triggers needs SUPER, or log_bin_trust_function_creators = 1. Names are used exactly as written.";

const UNNAMED: &str = "\
An UPDATE that does not set the token column looks like one that presents the row's own token, and passes. With
--equal-tokens refuse, every UPDATE must carry a higher token, so that such a statement is refused.";

/// The names of the triggers that stay.
pub(super) const TRIGGERS: [&str; 5] = ["update", "insert", "delete", "keep", "judge"];

/// The names of the triggers that exist only while a script runs. With an underscore, they could be those of another table.
const BARRIERS: [&str; 3] = ["noupdate", "noinsert", "nodelete"];

pub(in crate::enforcement) fn apply(plan: &Enforcement) -> Script {
    let limits = match plan.equal {
        EqualTokens::MayWriteAgain => format!("{LIMITS}\n{UNNAMED}"),
        EqualTokens::Once => LIMITS.to_owned(),
    };
    let mut script = plan.apply_script(&limits, "BIGINT");
    checks::preflight(plan, &mut script);
    let marks = match plan.deletes {
        Deletes::Refuse => String::new(),
        Deletes::KeepMark => {
            marks::create_table(plan, &mut script);
            format!(", {} WRITE", plan.marks_table().quoted())
        }
    };
    script.add_step(
        "Writers wait while the triggers are replaced, so that none passes unchecked.",
        format!("LOCK TABLES {} WRITE{marks}", plan.table.quoted()),
    );
    create_barriers(plan, &mut script);
    replace_trigger(
        plan,
        &mut script,
        "Checks each row that an UPDATE changes, also by ON DUPLICATE KEY. One refused row rolls back the whole\n\
         statement. The trigger sees the row as it is once locked, at every isolation level.",
        ("update", "BEFORE UPDATE"),
        &update_body(plan),
    );
    let token = plan.token.quoted();
    let no_token = format!(
        "  IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN\n    {}\n  END IF;\n",
        signal(&TriggerRefusal::NoToken)
    );
    replace_trigger(
        plan,
        &mut script,
        "A new row carries a token, or 0 if no holder has written it yet.",
        ("insert", "BEFORE INSERT"),
        &no_token,
    );
    match plan.deletes {
        Deletes::Refuse => {
            replace_trigger(
                plan,
                &mut script,
                "A DELETE carries no token, and a row created again would have lost its mark. This also refuses REPLACE\n\
                 over an existing row, which deletes it first.",
                ("delete", "BEFORE DELETE"),
                &format!("  {}\n", signal(&TriggerRefusal::Delete)),
            );
            drop_triggers(plan, &mut script, &["keep", "judge"]);
        }
        Deletes::KeepMark => {
            marks::keep_marks(plan, &mut script);
            drop_triggers(plan, &mut script, &["delete"]);
        }
    }
    drop_triggers(plan, &mut script, &BARRIERS);
    script.add_step("", "UNLOCK TABLES");
    script
}

pub(in crate::enforcement) fn undo(plan: &Enforcement) -> Script {
    let mut script = Script::new(plan.dialect, plan.undo_header());
    drop_triggers(plan, &mut script, &TRIGGERS);
    drop_triggers(plan, &mut script, &BARRIERS);
    script.add_step(
        "Exists only if the check stopped an earlier run.",
        format!(
            "DROP PROCEDURE IF EXISTS {}",
            plan.table.object_name("check")
        ),
    );
    script
}

/// A script that fails loses its lock, possibly after it has dropped a trigger. These triggers then refuse all writes.
/// They also show that the account may create triggers: with binary logging, MySQL lets it drop ones that it cannot
/// create. MySQL has IF NOT EXISTS from 8.0.29 on; each server reads only its own comment.
fn create_barriers(plan: &Enforcement, script: &mut Script) {
    let mut why = "Until the end of this script, three triggers refuse all writes, in case it stops half-way.";
    for (part, event) in BARRIERS.into_iter().zip(["UPDATE", "INSERT", "DELETE"]) {
        script.add_step(
            std::mem::take(&mut why),
            format!(
                "CREATE TRIGGER /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */ {} BEFORE {event} ON {} FOR EACH ROW\n  \
                 SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: the script of fencepost guard sql stopped half-way, so apply it again'",
                plan.table.object_name(part),
                plan.table.quoted()
            ),
        );
    }
}

fn drop_triggers(plan: &Enforcement, script: &mut Script, parts: &[&str]) {
    for part in parts {
        let sql = format!("DROP TRIGGER IF EXISTS {}", plan.table.object_name(part));
        script.add_step("", sql);
    }
}

/// The errors of a trigger after a change of the table's columns: an unknown column, and a key that the table of
/// marks cannot store (out of range, truncated, of another type, too long) or compare.
const CHANGE_ERRORS: &str = "1054, 1264, 1265, 1292, 1366, 1406, 1267";

/// MySQL has no CREATE OR REPLACE TRIGGER. The body may use the variables that are declared here.
fn replace_trigger(
    plan: &Enforcement,
    script: &mut Script,
    why: &str,
    (part, when): (&str, &str),
    body: &str,
) {
    drop_triggers(plan, script, &[part]);
    script.add_step(
        why,
        format!(
            "CREATE TRIGGER {} {when} ON {} FOR EACH ROW\nBEGIN\n  \
             DECLARE fencepost_text VARCHAR(128);\n  DECLARE fencepost_mark BIGINT;\n  \
             DECLARE EXIT HANDLER FOR {CHANGE_ERRORS}\n    {}\n{body}END",
            plan.table.object_name(part),
            plan.table.quoted(),
            signal_changed()
        ),
    );
}

fn signal_changed() -> String {
    format!("SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{CHANGED}';")
}

pub(super) fn signal(refused: &TriggerRefusal) -> String {
    format!(
        "SIGNAL SQLSTATE '{}' SET MESSAGE_TEXT = '{refused}';",
        refused.sqlstate()
    )
}

/// SIGNAL takes no expression, so the message goes through a variable.
pub(super) fn signal_stale(presented: &str, required: &str) -> String {
    let some = TriggerRefusal::Stale {
        presented: 0,
        required: 0,
    };
    format!(
        "SET fencepost_text = CONCAT('{STALE}', {presented}, '{REQUIRED}', {required});\n    \
         SIGNAL SQLSTATE '{}' SET MESSAGE_TEXT = fencepost_text;",
        some.sqlstate()
    )
}

fn update_body(plan: &Enforcement) -> String {
    let token = plan.token.quoted();
    let stale = signal_stale(
        &format!("NEW.{token}"),
        &plan.required_token(&format!("OLD.{token}")),
    );
    let same = join_columns(&plan.key, " AND ", |column| {
        format!("OLD.{0} <=> NEW.{0}", column.quoted())
    });
    let mut body = format!(
        "  IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN\n    {}\n  END IF;\n  \
         IF NEW.{token} {} OLD.{token} THEN\n    {stale}\n  END IF;\n  \
         IF NOT ({same}) THEN\n    {}\n  END IF;\n",
        signal(&TriggerRefusal::NoToken),
        plan.stale_operator(),
        signal(&TriggerRefusal::KeyChange)
    );
    if let Some(column) = &plan.immutable_column {
        body += &format!(
            "  IF NOT (OLD.{0} <=> NEW.{0}) THEN\n    {1}\n  END IF;\n",
            column.quoted(),
            signal(&TriggerRefusal::IssuerChange)
        );
    }
    body
}
