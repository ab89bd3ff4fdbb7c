-- A condition that is true unless a unique index ensures one row, and so one mark, for each key. The index must be
-- valid, complete and not deferrable, and have exactly the columns of the key, which must be NOT NULL.
--
-- The columns after the first indnkeyatts are those of INCLUDE. An index with another collation, or with the operator
-- class of another type, can tell values apart that the column, and so the triggers, take for equal.

NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = {table}::regclass AND i.indisunique AND i.indimmediate
  AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = {key_length} AND {key_length} = (SELECT count(DISTINCT a.attnum)
  FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
  LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
  WHERE a.attnotnull AND a.attname IN ({key_names}) AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
  WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid)))
