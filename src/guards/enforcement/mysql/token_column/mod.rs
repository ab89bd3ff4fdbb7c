//! The triggers for a table whose rows carry their token, in MariaDB and MySQL, which accept the same statements here.
//!
//! These triggers cannot see which columns a statement sets, so an UPDATE without a token looks like one that
//! presents the row's own token. Some writes fire no trigger at all. The script's header documents both.

mod checks;
mod marks;

use fencepost_core::guard::EqualTokens;

use crate::enforcement::{
    Deletes, Enforcement, Script,
    name::Name,
    plan::join_columns,
    sql_file::{block_if, join_blocks, sql},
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

/// The names of the triggers that stay. Each has a SQL file of the same name.
const TRIGGERS: [&str; 5] = ["update", "insert", "delete", "keep", "judge"];

/// The names of the triggers that exist only while a script runs. With an underscore, they could be those of another table.
const BARRIERS: [&str; 3] = ["noupdate", "noinsert", "nodelete"];

pub(in crate::enforcement) fn apply(plan: &Enforcement) -> Script {
    let limits = match plan.equal {
        EqualTokens::MayWriteAgain => format!("{LIMITS}\n{UNNAMED}"),
        EqualTokens::Once => LIMITS.to_owned(),
    };
    let mut script = plan.apply_script(&limits);
    checks::omitted_options(plan, &mut script);
    plan.add_column_step(&mut script, "BIGINT");
    checks::run(plan, &mut script);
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
    update(plan, &mut script);
    insert(plan, &mut script);
    match plan.deletes {
        Deletes::Refuse => {
            refuse_deletes(plan, &mut script);
            plan.drop_triggers(&mut script, &["keep", "judge"]);
        }
        Deletes::KeepMark => {
            marks::keep_marks(plan, &mut script);
            plan.drop_triggers(&mut script, &["delete"]);
        }
    }
    plan.drop_triggers(&mut script, &BARRIERS);
    script.add_step("", "UNLOCK TABLES");
    script
}

pub(in crate::enforcement) fn undo(plan: &Enforcement) -> Script {
    let mut script = Script::new(plan.dialect, plan.undo_header());
    plan.drop_triggers(&mut script, &TRIGGERS);
    plan.drop_triggers(&mut script, &BARRIERS);
    script.add_step(
        "Exists only if the check stopped an earlier run.",
        format!(
            "DROP PROCEDURE IF EXISTS {}",
            plan.table.object_name("check")
        ),
    );
    script
}

fn create_barriers(plan: &Enforcement, script: &mut Script) {
    let mut why = "Until the end of this script, three triggers refuse all writes, in case it stops half-way.";
    for (part, event) in BARRIERS.into_iter().zip(["UPDATE", "INSERT", "DELETE"]) {
        let create = sql!(
            "barrier.sql",
            trigger = plan.table.object_name(part),
            event = event,
            table = plan.table.quoted(),
        );
        script.add_step(std::mem::take(&mut why), create);
    }
}

fn update(plan: &Enforcement, script: &mut Script) {
    let token = plan.token.quoted();
    let same_key = join_columns(&plan.key, " AND ", |column| {
        format!("OLD.{0} <=> NEW.{0}", column.quoted())
    });
    let keep_issuer = |column: &Name| sql!("keep_issuer.sql", issuer = column.quoted());
    let create = sql!(
        "update.sql",
        trigger = plan.table.object_name("update"),
        table = plan.table.quoted(),
        token = token,
        stale_operator = plan.stale_operator(),
        required_token = plan.required_token(&format!("OLD.{token}")),
        same_key = same_key,
        keep_issuer = join_blocks(plan.immutable_column.iter().map(keep_issuer)),
    );
    let why = "Checks each row that an UPDATE changes, also by ON DUPLICATE KEY. One refused row rolls back the whole\n\
               statement. The trigger sees the row as it is once locked, at every isolation level.";
    replace_trigger(plan, script, "update", why, create);
}

fn insert(plan: &Enforcement, script: &mut Script) {
    let create = sql!(
        "insert.sql",
        trigger = plan.table.object_name("insert"),
        table = plan.table.quoted(),
        token = plan.token.quoted(),
        judge_early = block_if(plan.deletes == Deletes::KeepMark, || marks::judge_early(
            plan
        )),
    );
    let why = "A new row carries a token, or 0 if no holder has written it yet.";
    replace_trigger(plan, script, "insert", why, create);
}

fn refuse_deletes(plan: &Enforcement, script: &mut Script) {
    let create = sql!(
        "delete.sql",
        trigger = plan.table.object_name("delete"),
        table = plan.table.quoted(),
    );
    let why = "A DELETE carries no token, and a row created again would have lost its mark. This also refuses REPLACE\n\
               over an existing row, which deletes it first.";
    replace_trigger(plan, script, "delete", why, create);
}

/// MySQL has no CREATE OR REPLACE TRIGGER.
fn replace_trigger(plan: &Enforcement, script: &mut Script, part: &str, why: &str, create: String) {
    plan.drop_triggers(script, &[part]);
    script.add_step(why, create);
}
