//! Stops a script whose omitted options would weaken the installed triggers.
//!
//! Users apply a script again after migrations and upgrades, and it replaces all triggers. A script that names an option
//! changes it on purpose, and is not checked. The other options need no check: `--unnamed-token` has the strictest default
//! that its database allows, and SQLite's script refuses a table with a unique key that `--unique` omits.

use super::{Dialect, Enforcement, name::literal};

/// Which options have their default only because the caller has not set them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Omitted {
    pub(super) token: bool,
    pub(super) key: bool,
    pub(super) equal: bool,
    pub(super) deletes: bool,
}

/// SQL expressions for what an earlier script has installed.
pub(super) struct Installed {
    /// The text of `update.sql`, or NULL without that trigger.
    pub(super) update_text: String,
    pub(super) has_keep_trigger: String,
    pub(super) has_delete_trigger: String,
    pub(super) has_marks_table: String,
}

/// Returns a message for each omitted option, with the condition under which the script must stop. A condition may be NULL.
///
/// MySQL allows a message 128 characters, including the prefix `fencepost: `.
pub(super) fn checks(plan: &Enforcement, installed: &Installed) -> Vec<(&'static str, String)> {
    let position = |piece: String| {
        let (text, piece) = (&installed.update_text, literal(plan.dialect, &piece));
        match plan.dialect {
            Dialect::Postgres => format!("strpos({text}, {piece})"),
            // The other databases ignore the case of a column's name.
            _ => format!("instr(lower({text}), {})", piece.to_lowercase()),
        }
    };
    let mut checks = Vec::new();
    if plan.omitted.token {
        checks.push((
            "the installed triggers are for another token column; name the column with --token-column",
            position(format!("OLD.{}", plan.token.quoted())) + " = 0",
        ));
    }
    if plan.omitted.key {
        // The comparison of the old and the new key is in parentheses, so this finds no key with further columns.
        let (first, last) = (
            position(format!("(OLD.{}", plan.key_list())),
            position(format!("NEW.{})", plan.key_list())),
        );
        checks.push((
            "the installed triggers are for another key; name its columns with --key",
            format!("{first} = 0\n  OR {last} = 0"),
        ));
    }
    if plan.omitted.equal {
        checks.push((
            "the installed triggers refuse equal tokens; repeat --equal-tokens refuse, or pass --equal-tokens allow",
            position(" <= OLD.".to_owned()) + " > 0",
        ));
    }
    if plan.omitted.deletes {
        // The marks outlast the triggers, which a migration drops when it copies the table.
        checks.push((
            "the table has marks of deleted rows; repeat --deletes keep-mark, or pass --deletes refuse to ignore them",
            format!(
                "{}\n  OR {}\n  AND NOT {}",
                installed.has_keep_trigger, installed.has_marks_table, installed.has_delete_trigger
            ),
        ));
    }
    checks
}
