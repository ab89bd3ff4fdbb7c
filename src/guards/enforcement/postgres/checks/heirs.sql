-- Stops a script if a table inherits from this one (INHERITS), and lacks the trigger. An UPDATE of the parent also
-- changes the rows of such a table, but fires only that table's row triggers. Partitions get copies of the parent's.

culprit := (SELECT min(c.oid::regclass::text) FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid
  WHERE inhparent = {table}::regclass AND NOT c.relispartition
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = '{trigger}'));
IF culprit IS NOT NULL THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' inherits from the table, and its rows would not be checked; guard it first';
END IF;
