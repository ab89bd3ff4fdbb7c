-- Part of table.sql. Stops at a misspelled exempt column, whose valid writes the triggers would refuse.

IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = {table}::regclass
  AND attname = {column_name} AND NOT attisdropped AND attnum > 0) THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || {column_name} || ' of the table does not exist; the names in --exempt-columns are case-sensitive';
END IF;
