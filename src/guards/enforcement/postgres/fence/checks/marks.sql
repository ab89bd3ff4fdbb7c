-- A step of a migration. Guarantees that the table of marks has at most one row for each resource, which survives a crash
-- and fires the triggers. A nondeterministic collation would let two resources share a mark.

/* Stops unless the table of marks is there, and fits. */
IF to_regclass({marks}) IS NULL THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table of marks ' || {marks}
    || '; name the one that your programs use with --guard-table, or create it first with --no-triggers';
END IF;
IF (SELECT relkind <> 'r' OR relpersistence <> 'p' FROM pg_class WHERE oid = {marks}::regclass)
  OR EXISTS (SELECT FROM pg_inherits WHERE {marks}::regclass IN (inhparent, inhrelid)) THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: the table of marks must be a plain, logged table, without partitions or inheritance';
END IF;
IF 3 <> (SELECT count(*) FROM pg_attribute WHERE attrelid = {marks}::regclass AND attnotnull
  AND (attname = 'token' AND atttypid = 'bigint'::regtype OR attname IN ('resource', 'issuer')
  AND atttypid IN ('text'::regtype, 'varchar'::regtype) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation)))
  OR {lacks_key} THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || {marks} || ' is not a table of marks; it needs the columns and the key that --no-triggers prints';
END IF;
