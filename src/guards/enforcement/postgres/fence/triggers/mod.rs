//! The triggers that a migration creates, and that [`super::status`] looks for.
//!
//! Databases store these names, and the SQL files search the catalogue for them. So a changed definition needs a new name.
//! Triggers fire in alphabetical order, so `zz_` puts them after the table's own.

use crate::enforcement::{
    name::Table,
    postgres::{regclass, text},
    sql_file::sql,
};

pub(super) const NOTE: &str = "zz_fencepost_marks_note";
/// Each trigger on a table of marks, with its function. The usual statement for marks fires only the first.
pub(super) const ON_MARKS: [(Trigger, &str); 3] = [
    (RAISES, "note"),
    (CHANGES, "protect"),
    (TRUNCATES, "protect"),
];
const RAISES: Trigger = Trigger {
    name: NOTE,
    when: "AFTER INSERT OR UPDATE OF token",
    each: "ROW",
};
const CHANGES: Trigger = Trigger {
    name: "zz_fencepost_marks_keep",
    when: "AFTER UPDATE OF resource, issuer OR DELETE",
    each: "ROW",
};
const TRUNCATES: Trigger = Trigger {
    name: "zz_fencepost_marks_truncate",
    when: "BEFORE TRUNCATE",
    each: "STATEMENT",
};

/// Fires after the write, so it sees the row as other triggers have left it, and an upsert as what it has done.
pub(super) const ON_ROWS: Trigger = Trigger {
    name: "zz_fencepost_required_rows",
    when: "AFTER INSERT OR UPDATE OR DELETE",
    each: "ROW",
};
/// Only with `--exempt-inserts`, on a partitioned table. `table/check_moves.sql` says why.
pub(super) const ON_MOVES: Trigger = Trigger {
    name: "zz_fencepost_required_moves",
    when: "BEFORE UPDATE",
    each: "ROW",
};
/// `table/apply.sql` creates this one on each partition.
pub(super) const TRUNCATE: &str = "zz_fencepost_required_truncate";

#[derive(Clone, Copy)]
pub(super) struct Trigger {
    pub(super) name: &'static str,
    pub(super) when: &'static str,
    pub(super) each: &'static str,
}

impl Trigger {
    pub(super) fn create(self, table: &Table, function: &str) -> String {
        sql!(
            "create.sql",
            trigger = self.name,
            when = self.when,
            each = self.each,
            works = self.works(),
            table = table.quoted(),
            table_class = regclass(table),
            function = function,
            function_name = text(function),
        )
    }

    pub(super) fn remove(self, table: &Table) -> String {
        format!(
            "DROP TRIGGER IF EXISTS {} ON {};",
            self.name,
            table.quoted()
        )
    }

    /// The condition that a row of `pg_trigger` is enabled, and was not narrowed to fewer events, columns or rows.
    pub(super) fn works(self) -> String {
        const BITS: [&str; 6] = ["ROW", "BEFORE", "INSERT", "DELETE", "UPDATE", "TRUNCATE"];
        let has = |word| u32::from(self.when.contains(word) || self.each == word);
        let kind: u32 = (0..).zip(BITS).map(|(bit, word)| has(word) << bit).sum();
        let columns = self.when.split_once(" OF ");
        let columns = columns.map_or(0, |(_, list)| list.split(',').count());
        format!(
            "tgenabled IN ('O', 'A') AND tgtype = {kind} AND cardinality(tgattr) = {columns} AND tgqual IS NULL"
        )
    }
}
