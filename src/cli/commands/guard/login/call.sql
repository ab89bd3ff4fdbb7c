-- The input of psql. It calls take_login, which is in the schema that has the name of the gate.
--
-- take_login ends the sessions of earlier holders. If one of them builds an index with CONCURRENTLY, an invalid index
-- stays behind, and IF NOT EXISTS then skips it. So this lets such a build finish first. That needs no record which an
-- interrupted call could lose, and it works with the routines of every release.
--
-- The first line of the output has the SQLSTATE and the login, which is empty after an error. Each further line names an
-- invalid index of the application, after `new` if this call has seen it fail, and otherwise after `old`.
--
-- The last statement fails if the job could see other rows than the application. It comes after take_login, which copies the
-- settings, and after the list of indexes, which a later call would report as old.

\set ON_ERROR_STOP on
SET search_path = pg_catalog, pg_temp;
SELECT ARRAY(SELECT indexrelid FROM pg_index WHERE NOT indisvalid AND NOT EXISTS (SELECT FROM (
  {index_builds}
) AS build WHERE is_of_login AND newest_index = indexrelid)) AS old_indexes \gset

\set ON_ERROR_STOP off
DO $$
DECLARE
  deadline timestamptz := clock_timestamp() + interval '{patience}';
  last_seen timestamptz := '-infinity';
  last_unblocked timestamptz := clock_timestamp();
  ends_sessions boolean;
  awaited text;
  announced text;
BEGIN
  LOOP
    SELECT concat('an earlier holder to build ',
        coalesce('the index ' || (SELECT indexrelid::regclass FROM pg_index WHERE indexrelid = newest_index AND NOT indisvalid),
          'an index in the database ' || datname),
        ' (process ', pid, ', blocked by process ' || (array_remove(pg_blocking_pids(pid), pg_backend_pid()))[1], ')')
      INTO awaited FROM (
        {index_builds}
      ) AS build WHERE is_of_login ORDER BY newest_index, pid LIMIT 1;
    IF FOUND THEN
      -- Otherwise the build belongs to this holder or a newer one.
      EXECUTE format('SELECT (token, evicted) < ({token}, true) AND database = current_database() FROM %I.login', session_user)
        INTO ends_sessions;
      EXIT WHEN ends_sessions IS NOT TRUE;
      last_seen := clock_timestamp();
      -- A build waits for older transactions. One of a frozen holder ends only with the take-over.
      IF NOT EXISTS (SELECT FROM (
        {index_builds}
      ) AS build JOIN pg_stat_activity AS blocker ON blocker.pid = ANY (pg_blocking_pids(build.pid))
        WHERE is_of_login AND blocker.usename = (SELECT usename FROM pg_stat_activity WHERE pid = build.pid)
          AND blocker.pid NOT IN (SELECT pid FROM pg_stat_progress_create_index))
      THEN
        last_unblocked := last_seen;
      END IF;
      EXIT WHEN last_seen - last_unblocked > least(interval '5 seconds', interval '{patience}' / 2);
      IF awaited IS DISTINCT FROM announced THEN
        RAISE INFO USING MESSAGE = 'fencepost: waiting for ' || awaited;
        announced := awaited;
      END IF;
      IF last_seen > deadline THEN
        RAISE lock_not_available;
      END IF;
    ELSE
      -- A job that still runs may be about to begin its next build.
      EXIT WHEN clock_timestamp() > last_seen + interval '1 second';
    END IF;
    PERFORM pg_sleep(0.1);
    -- The build waits for all older transactions, including this one.
    COMMIT;
  END LOOP;
END
$$;
\if :ERROR
\else
  CALL :"USER".take_login(:'resource', :'issuer', '{token}', '{patience}') \gset
\endif
\echo :SQLSTATE :login
\if :ERROR
  \quit
\endif

\set ON_ERROR_STOP on
-- The index of a partitioned table is invalid on purpose until all its partitions are attached.
SELECT CASE WHEN indexrelid = ANY (:'old_indexes') THEN 'old ' ELSE 'new ' END || indexrelid::regclass
FROM pg_index JOIN pg_class ON oid = indexrelid
WHERE NOT indisvalid AND relkind = 'i'
  AND EXISTS (SELECT FROM pg_roles
    WHERE regexp_replace(rolname, '[0-9]+$', 'gate') = session_user AND pg_has_role(pg_roles.oid, relowner, 'USAGE'))
  AND NOT EXISTS (SELECT FROM (
    {index_builds}
  ) AS build WHERE datname = current_database() AND relation = indrelid)
ORDER BY 1;

{check_job};
