-- Part of accept_exempt_update.sql and warn.sql. For an UPDATE, sets `changed` to the names of the protected columns that
-- it has changed. It builds a query from the table's present columns, so a column that is added later is protected, too.
--
-- - Values are compared as stored, because some types have no =, and others take different values for equal.
-- - A generated column changes only with another one, which may be exempt. So it counts only if it is in the resource.
-- - An old snapshot of pg_attribute would miss a migration. So the columns come from two functions that ignore
--   snapshots, and above READ COMMITTED the query tries all 1600 numbers that a column can have.
-- - has_column_privilege returns NULL for a missing column. PostgreSQL 13 does so only if the privilege is not granted on
--   the whole table, so the query asks for one that PUBLIC can never have.
-- - chr(36) is a dollar sign, which a driver could take for a parameter.

IF TG_OP = 'UPDATE' THEN
  EXECUTE (SELECT concat('SELECT array_to_string(ARRAY[', string_agg(concat(
      'CASE WHEN record_image_ne(ROW((', chr(36), '1).', quote_ident(attname), '), ROW((', chr(36), '2).', quote_ident(attname),
      ')) THEN ', quote_literal(quote_ident(attname)), ' END'), ', ' ORDER BY attnum), ']::text[], '', '')')
    FROM (SELECT attnum, (pg_identify_object_as_address('pg_class'::regclass, TG_RELID, attnum)).object_names[3] AS attname
      FROM generate_series(1, coalesce((SELECT relnatts FROM pg_class WHERE oid = TG_RELID
        AND current_setting('transaction_isolation') = 'read committed'), 1600)) AS attnum
      WHERE has_column_privilege('public', TG_RELID, attnum::int2, 'SELECT WITH GRANT OPTION') IS NOT NULL OFFSET 0) AS present
    WHERE attname <> ALL (ARRAY[{exempt_names}]::text[]) AND (attname = ANY (ARRAY[{resource_names}]::text[])
      OR attnum <> ALL (ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = TG_RELID AND attgenerated <> ''))))
    INTO changed USING OLD, NEW;
END IF;
