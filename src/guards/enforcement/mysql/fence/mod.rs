//! Required fences in MySQL: a table accepts a write only if the transaction has raised the mark of the row's resource.
//!
//! A trigger on the [`marks`] records each raised mark in a table, together with the name of its transaction. We call this
//! record a *note*. The triggers on a [`table`] with data then look for a note with each row's resource and the name of their
//! own transaction. PostgreSQL has the same design, but keeps its notes in settings.
//!
//! **The invariant: if a note names the running transaction, the mark has accepted that transaction's token, and the
//! transaction still locks the mark.** `marks/note.sql` shows why a note does not count after its transaction, and why a
//! refused token makes none. It assumes that programs raise marks with `marks/fence.sql` or a client library.
//!
//! For example, a holder presents token 33, writes and commits. If the same connection then writes without a fence, the row
//! of the note is still there, but it names the earlier transaction, so the write fails.
//!
//! A holder that pauses after its fence can still write and commit, even after its lease has expired. That is safe, because
//! the next holder waits for the mark's lock, and so comes after it. The session's `wait_timeout` ends an idle holder, and a
//! waiter gives up after `innodb_lock_wait_timeout`.
//!
//! In the scripts, each statement commits by itself. So [`checks`] come first, and after every later step, valid writes pass
//! and a protected table is still protected. The triggers call no routine, because a dump omits routines by default.

mod checks;
mod marks;
mod table;

use crate::enforcement::{Dialect, RequiredFenceScript, Script, name::Table};

const LIMITS: &str = "\
A migration or a repair runs CALL fencepost_allow_unfenced() in its transaction. This guards against mistakes, not
against a user who may run any SQL. These fire no trigger, and so are not refused: TRUNCATE (it needs the DROP
privilege: do not grant it), ALTER TABLE, and the actions of foreign keys that are added later.
The triggers run as the account that applies this script, so use one that stays. With binary logging, it needs SUPER,
or log_bin_trust_function_creators = 1. Each statement commits by itself: if the script stops, apply it again.
Also apply it again after you rebuild the table as a copy, or rename a column of the resource.
mysqldump silently omits the triggers unless its account has TRIGGER. docs/guards/required-fence-mysql.md has a check.";

pub(in crate::enforcement) fn apply_requirement(plan: &RequiredFenceScript) -> Script {
    let header = format!(
        "fencepost: refuse writes whose transaction has not raised the mark of their resource.\n{LIMITS}"
    );
    script(&header, |script| {
        let marks = &plan.marks.table;
        let checks = [checks::server(), checks::marks(marks), checks::table(plan)];
        checks::run(marks, script, &checks);
        marks::apply(marks, script);
        table::apply(plan, script);
    })
}

pub(in crate::enforcement) fn undo_requirement(table: &Table) -> Script {
    let header =
        "fencepost: let one table accept writes without a fence again. The marks stay protected.";
    script(header, |script| table::undo(table, script))
}

pub(in crate::enforcement) fn apply_function(marks: &Table) -> Script {
    let header = "fencepost: create fencepost_fence(resource, issuer, token), and protect the marks against lowering.";
    script(header, |script| {
        checks::run(marks, script, &[checks::server(), checks::marks(marks)]);
        marks::apply(marks, script);
    })
}

pub(in crate::enforcement) fn undo_function(marks: &Table) -> Script {
    let header = "fencepost: drop fencepost_fence and all that came with it. All marks are kept.";
    script(header, |script| {
        checks::run(marks, script, &[checks::marks_are_unused(marks)]);
        marks::undo(marks, script);
    })
}

fn script(header: &str, add_steps: impl FnOnce(&mut Script)) -> Script {
    let mut script = Script::new(Dialect::MySql, header);
    script.add_step(
        "While a statement waits for a table, its users wait, too. The default limit is a year.",
        "SET @fencepost_timeout = @@lock_wait_timeout,\n  \
         lock_wait_timeout = CAST(IF(@@lock_wait_timeout = 31536000, 2, @@lock_wait_timeout) AS UNSIGNED)",
    );
    add_steps(&mut script);
    script.add_step("", "SET lock_wait_timeout = @fencepost_timeout");
    script
}

/// A trigger for each row.
struct Trigger {
    name: String,
    /// The name of a copy that does the work while the trigger is replaced. MySQL has no CREATE OR REPLACE, and
    /// LOCK TABLES would also lock the notes, in another order than writers do.
    spare: String,
}

impl Trigger {
    /// `create` returns the statement that creates the trigger. Its argument fills `{trigger}`, and may begin with IF NOT EXISTS.
    fn replace(&self, script: &mut Script, why: &str, create: impl Fn(&str) -> String) {
        let Self { name, spare } = self;
        script.add_step(why, create(&format!("IF NOT EXISTS {spare}")));
        script.add_step("", format!("DROP TRIGGER IF EXISTS {name}"));
        script.add_step("The same under its lasting name.", create(name));
        script.add_step("", format!("DROP TRIGGER {spare}"));
    }

    fn remove(&self, script: &mut Script) {
        for name in [&self.name, &self.spare] {
            script.add_step("", format!("DROP TRIGGER IF EXISTS {name}"));
        }
    }
}
