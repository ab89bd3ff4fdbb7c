-- Fails unless each table in the ARRAY has a required fence that works. Run it with `psql -v ON_ERROR_STOP=1`.
-- It also shows the idle timeout of their marks, and warns if there is none.
DO $$
DECLARE
  expected text[] := ARRAY['public.accounts'];
  broken text;
  marks_table text;
  idle_timeout text;
BEGIN
  SELECT string_agg(concat(table_name, ' (', coalesce(problem, mode, 'no requirement'), ')'), ', ') INTO broken
  FROM unnest(expected) AS tables (table_name)
  LEFT JOIN fencepost_required_fences() USING (table_name)
  WHERE (works AND mode = 'refuse') IS NOT TRUE;
  IF broken IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'broken fence on ' || broken;
  END IF;

  -- After a switch to this subscriber, its marks would be too low.
  SELECT string_agg(DISTINCT table_name, ', ') INTO broken
  FROM fencepost_required_fences() AS fence
  JOIN pg_subscription_rel AS data ON to_regclass(table_name) IN (data.srrelid, pg_partition_root(data.srrelid))
  WHERE table_name = ANY (expected) AND NOT EXISTS (
    SELECT FROM pg_subscription_rel WHERE srsubid = data.srsubid AND srrelid = to_regclass(fence.marks));
  IF broken IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'broken fence on ' || broken || ' (its subscription lacks the marks; publish them, too)';
  END IF;

  FOR marks_table IN SELECT DISTINCT marks FROM fencepost_required_fences() WHERE table_name = ANY (expected) LOOP
    SELECT substring(prosrc, '[0-9]+ms')::interval INTO idle_timeout FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
    WHERE tgrelid = to_regclass(marks_table) AND tgname = 'zz_fencepost_marks_idle' AND tgenabled IN ('O', 'A');
    IF idle_timeout IS NULL THEN
      RAISE WARNING USING MESSAGE = marks_table || ' has no idle timeout, so a frozen holder can block the others',
        HINT = 'Add it with the option --idle-timeout of fencepost guard sql.';
    ELSE
      RAISE NOTICE USING MESSAGE = marks_table || ' has an idle timeout of ' || idle_timeout;
    END IF;
  END LOOP;
END $$;
