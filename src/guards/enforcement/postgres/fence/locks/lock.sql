-- A step of a migration. Takes the locks for creating or dropping triggers, and limits how long other sessions wait
-- behind it: while the migration waits for a lock that blocks writers, the writers queue up behind it, too.
--
-- So it first takes SHARE UPDATE EXCLUSIVE, which blocks no writer, but makes autovacuum give way. All blocking locks then
-- share one short deadline. If the session has its own lock_timeout, that one applies instead. A broken trigger that a
-- later step replaces takes its own lock, with the same timeout.
--
-- {tables} joins the arrays of tables_to_lock.sql.

/* Waits for autovacuum first, which blocks no writer. The other locks have {timeout} together. */
DECLARE
  tables pg_catalog.text[] := {tables};
  next_table pg_catalog.text;
  deadline pg_catalog.timestamptz;
BEGIN
  FOREACH next_table IN ARRAY tables LOOP
    EXECUTE 'LOCK ONLY ' || next_table || ' IN SHARE UPDATE EXCLUSIVE MODE';
  END LOOP;
  deadline := clock_timestamp() + interval '{timeout}';
  FOREACH next_table IN ARRAY tables LOOP
    PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM deadline - clock_timestamp()))::int::text, true)
      WHERE old_timeout = '0';
    EXECUTE 'LOCK ONLY ' || next_table || ' IN {mode} MODE';
  END LOOP;
  PERFORM set_config('lock_timeout', '{timeout}', true) WHERE old_timeout = '0';
END;
