//! Required fences: a table accepts a write only if the transaction has raised the mark of the row's resource.
//!
//! A trigger on the table of marks makes a *note* of each mark that the transaction raises, and a trigger on the
//! data looks for this note. The mark stays locked until the transaction ends, so a note proves that no newer
//! holder has been admitted. Clients need to know nothing of this: their statement for marks changes no row if the
//! token is stale, and so makes no note.
//!
//! | module | generates |
//! |---|---|
//! | [`note`] | the expressions that write and find notes |
//! | [`triggers`] | the names and events of all triggers |
//! | [`marks`] | what all tables share: the triggers on the marks, and the functions that programs call |
//! | [`table`] | the triggers on one table with data |
//! | [`row_check`] | their function |
//! | [`status`] | the list of protected tables |
//! | [`idle`] | the idle timeout of fenced transactions, a separate migration that needs no requirement |
//! | [`login`] | a fenced login, a separate script that needs no requirement either |
//! | [`checks`] | the conditions under which a migration stops |
//! | [`locks`] | the locks that it takes first |
//! | [`migration`] | the statement around all this, and the creation of functions and triggers |
//!
//! `tests/cli/recorded_sql` has the resulting SQL.
//!
//! Two functions run for each write, and PostgreSQL prepares their expressions again in each transaction. So a valid
//! write takes a short path through them, which names `pg_catalog` everywhere and has no operators, instead of
//! setting the search path. This halves their cost. All other code sets the search path first.
//!
//! No object has the name of one for token columns, so the scripts that undo those leave these in place. No
//! function runs with its owner's rights. Any session can forge a note: this guards against mistakes.

mod checks;
pub(in super::super) mod idle;
mod locks;
pub(in super::super) mod login;
mod marks;
mod migration;
mod note;
mod row_check;
mod status;
mod table;
mod triggers;

use super::super::{Enforcement, RequiredFenceScript, name::Table};

const LIMITS: &str = "\
A migration or a repair calls fencepost_allow_unfenced() first, which lasts until fencepost_end_unfenced() or the
end of its transaction. fencepost_required_fences() lists the protected tables, and checks their triggers.
This guards against mistakes, not against a user who may run any SQL. The triggers do not fire while they are
disabled, with session_replication_role = replica, or for ALTER TABLE and DROP TABLE, also of a partition.
Apply this again after you add a partition, rebuild a table, or rename the marks or a column that this names.
A table that inherits from this one needs its own script.";

pub(in super::super) fn apply_requirement(plan: &RequiredFenceScript) -> String {
    let verb = if plan.observes { "report" } else { "refuse" };
    let header = format!(
        "fencepost: {verb} writes whose transaction has not raised the mark of their resource.\n{LIMITS}"
    );
    // Locks the marks first, as writers do. This also waits for transactions that have raised one without a note.
    let steps = [
        checks::marks(&plan.marks),
        checks::table(plan),
        locks::take_turn(&plan.marks.table),
        locks::to_create(&[
            (&plan.marks.table, triggers::NOTE),
            (&plan.table, triggers::TRUNCATE),
        ]),
        marks::apply(&plan.marks.table),
        table::apply(plan),
    ];
    migration::statement(&header, &[&plan.marks.table, &plan.table], &steps)
}

pub(in super::super) fn undo_requirement(table: &Table) -> String {
    let header = "fencepost: let one table accept writes without a fence again. The marks stay protected, and other\n\
                  tables and fencepost_fence keep working.";
    let steps = [
        checks::warn_if_missing(table),
        locks::to_drop(table, triggers::TRUNCATE),
        table::undo(table),
    ];
    migration::statement(header, &[table], &steps)
}

pub(in super::super) fn apply_function(plan: &Enforcement) -> String {
    let header = "fencepost: create fencepost_fence(resource, issuer, token), and protect the marks against lowering.";
    let steps = [
        checks::marks(plan),
        checks::function_is_free(&plan.table),
        locks::take_turn(&plan.table),
        locks::to_create(&[(&plan.table, triggers::NOTE)]),
        marks::apply(&plan.table),
    ];
    migration::statement(header, &[&plan.table], &steps)
}

pub(in super::super) fn undo_function(table: &Table) -> String {
    let header =
        "fencepost: drop fencepost_fence and the triggers that came with it. All marks are kept.";
    let steps = [
        checks::warn_if_missing(table),
        locks::take_turn(table),
        checks::marks_are_unused(table),
        locks::to_drop(table, triggers::NOTE),
        marks::undo(table),
    ];
    migration::statement(header, &[table], &steps)
}
