//! The locks of a migration. While it waits for one, the writers of a busy table wait behind it.

use crate::enforcement::{name::Table, postgres::regclass, sql_file::sql};

/// For locks that block no writer. Autovacuum gives way after `deadlock_timeout`, which is 1 s by default.
pub(super) const PATIENT_TIMEOUT: &str = "2s";
/// For all other locks together. If a writer uses the tables in another order, the migration must give up before
/// `deadlock_timeout` ends the writer's transaction.
pub(super) const BLOCKING_TIMEOUT: &str = "500ms";

pub(super) fn with_partitions(table: &Table) -> String {
    sql!("with_partitions.sql", table = regclass(table))
}

/// Lets migrations with the same marks take turns, because two transactions cannot replace a function at once.
pub(super) fn take_turn(marks: &Table) -> String {
    let marks = regclass(marks);
    format!("PERFORM pg_advisory_xact_lock(hashtext('fencepost migration'), hashtext({marks}));")
}

/// Locks, in this order, the tables and partitions that lack their trigger.
pub(super) fn to_create(triggers: &[(&Table, &str)]) -> String {
    lock(triggers, "NOT EXISTS", "SHARE ROW EXCLUSIVE")
}

/// Locks the table and the partitions that have the trigger.
pub(super) fn to_drop(table: &Table, trigger: &str) -> String {
    lock(&[(table, trigger)], "EXISTS", "ACCESS EXCLUSIVE")
}

fn lock(triggers: &[(&Table, &str)], exists: &str, mode: &str) -> String {
    let arrays = triggers.iter().map(|(table, trigger)| {
        sql!(
            "tables_to_lock.sql",
            with_partitions = with_partitions(table),
            exists = exists,
            trigger = trigger,
        )
    });
    sql!(
        "lock.sql",
        tables = arrays.collect::<Vec<_>>().join("\n  || "),
        mode = mode,
        timeout = BLOCKING_TIMEOUT,
    )
}
