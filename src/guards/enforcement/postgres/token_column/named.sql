-- BEFORE UPDATE OF the token column, for each row, unless --unnamed-token is allow. Guarantees that update.sql sees a
-- negative token if the statement has set the column.
--
-- From the row alone, a statement without a token looks like one that presents the row's own token. But PostgreSQL
-- fires this trigger only if the statement names the column. It passes that fact on in the row: token 7 becomes -8,
-- and 0 becomes -1. No valid token is negative, and update.sql, which fires next, restores it.
-- In a MERGE, one branch that names the column counts for all branches.

BEGIN
  IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  NEW.{token} := -1 - NEW.{token};
  RETURN NEW;
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
END
