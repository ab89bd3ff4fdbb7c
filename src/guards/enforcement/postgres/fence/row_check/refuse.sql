-- Part of row_check.sql. Refuses the write: the error aborts the statement, and with it the transaction or the savepoint.

RAISE EXCEPTION USING ERRCODE = 'ZF006', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
  MESSAGE = concat('fencepost: write without a fence: ', TG_OP, ' on ', coalesce(pg_partition_root(TG_RELID), TG_RELID::regclass), ' ', problem,
    '; it changes ' || nullif(changed, '')),
  HINT = {hint};
