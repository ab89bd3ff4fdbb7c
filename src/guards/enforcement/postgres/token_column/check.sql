-- A DO block that runs before the script creates any trigger. It guarantees what the triggers assume: each row has a
-- token that is not NULL, a key identifies one row, a crash loses no row, and every row fires the triggers.
-- Its error rolls back the script's transaction.
--
-- From PostgreSQL 18 on, a column with attnotnull can still have NULL in old rows, if its constraint is NOT VALID.
-- The checks of the owners refuse names that another role has taken, because it could change those objects later.
--
-- Blocks: ../checks/exists.sql, check_omitted.sql, check_key_column.sql, ../checks/heirs.sql, ../checks/lacks_key.sql,
-- check_renamed.sql.

DECLARE
  culprit text;
BEGIN
  {check_exists}
  {check_omitted}
  {check_key_columns}
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = {table}::regclass
    AND attname = {token_name} AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull
    AND attgenerated = '' AND attidentity <> 'a') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || {token_name}
      || ' of the table must exist, as bigint NOT NULL and not generated, to carry the token; --add-column creates it';
  END IF;
  culprit := (SELECT min(conname::text) FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND attnum = conkey[1]
    WHERE conrelid = {table}::regclass AND contype = 'n' AND NOT convalidated AND attname IN ({key_names}, {token_name}));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit
      || ' is NOT VALID, so that the key or the token may be NULL; run ALTER TABLE ... VALIDATE CONSTRAINT first';
  END IF;
  culprit := (SELECT min(oid::regclass::text) FROM pg_catalog.pg_class WHERE relpersistence <> 'p' AND (oid = {table}::regclass
    OR oid IN (SELECT relid FROM pg_partition_tree({table}) WHERE isleaf)));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  {check_heirs}
  IF {lacks_key} THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = {table}::regclass) AND pronargs = 0
    AND proname IN ({function_names}) AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = {table}::regclass)) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; apply the script of --undo first, which drops it';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = {table}::regclass)
    AND relname = {marks_name} AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = {table}::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; '
      || 'if it has the marks, give it to the owner of the guarded table, and otherwise drop it';
  END IF;
  {check_renamed}
END
