//! The locks of a migration. While it waits for one, the writers of a busy table wait behind it.

use super::super::{super::name::Table, regclass};

/// For locks that block no writer. Autovacuum gives way after `deadlock_timeout`, which is 1 s by default.
pub(super) const PATIENT_TIMEOUT: &str = "2s";
/// For all other locks together. If a writer uses the tables in another order, the migration must give up before
/// `deadlock_timeout` ends the writer's transaction.
pub(super) const BLOCKING_TIMEOUT: &str = "500ms";

/// A query for the `oid` and the `name` of a table and its local partitions.
pub(super) fn with_partitions(table: &Table) -> String {
    let table = format!("to_regclass({})", regclass(table));
    format!(
        "SELECT oid, oid::regclass::text AS name FROM pg_class c WHERE relkind <> 'f'\n    \
         AND oid IN (SELECT {table} UNION SELECT relid FROM pg_partition_tree({table}))"
    )
}

/// Lets migrations with the same marks take turns, because two transactions cannot replace a function at once.
pub(super) fn take_turn(marks: &Table) -> String {
    let marks = regclass(marks);
    format!(
        "  PERFORM pg_advisory_xact_lock(hashtext('fencepost migration'), hashtext({marks}));\n"
    )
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
    let names = triggers.iter().map(|(table, trigger)| {
        format!(
            "ARRAY(SELECT name FROM ({} AND pg_has_role(relowner, 'USAGE')\n    \
             AND {exists} (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{trigger}') ORDER BY relispartition) AS found)",
            with_partitions(table)
        )
    });
    let names = names.collect::<Vec<_>>().join("\n    || ");
    format!(
        "  /* Waits for autovacuum first, which blocks no writer. The other locks have {BLOCKING_TIMEOUT} together. */
  DECLARE
    tables pg_catalog.text[] := {names};
    next_table pg_catalog.text;
    deadline pg_catalog.timestamptz;
  BEGIN
    FOREACH next_table IN ARRAY tables LOOP
      EXECUTE 'LOCK ONLY ' || next_table || ' IN SHARE UPDATE EXCLUSIVE MODE';
    END LOOP;
    deadline := clock_timestamp() + interval '{BLOCKING_TIMEOUT}';
    FOREACH next_table IN ARRAY tables LOOP
      PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM deadline - clock_timestamp()))::int::text, true)
        WHERE old_timeout = '0';
      EXECUTE 'LOCK ONLY ' || next_table || ' IN {mode} MODE';
    END LOOP;
    PERFORM set_config('lock_timeout', '{BLOCKING_TIMEOUT}', true) WHERE old_timeout = '0';
  END;\n"
    )
}
