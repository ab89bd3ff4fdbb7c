-- BEFORE UPDATE, for each row. Guarantees that the token of a row never falls, and that its key never changes.
--
-- PostgreSQL locks the row before it fires this trigger. If another transaction has changed the row meanwhile, OLD is
-- the newest version at READ COMMITTED, and the statement fails at the higher isolation levels. So the comparison and
-- the write are one atomic step. A changed key would leave the old key without a mark.
--
-- record_ne compares as the key's index does. The operator = of an extension would be outside the search path.
--
-- {stale_operator} is <, or <= with --equal-tokens refuse. {required_token} is the lowest token that would pass.
-- Blocks: read_named_token.sql or read_any_token.sql, and keep_issuer.sql.

DECLARE
  presented bigint;
BEGIN
  {read_token}
  IF presented {stale_operator} OLD.{token} THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: stale fencing token: presented ' || presented || ', required ' || ({required_token});
  END IF;
  IF record_ne(ROW({old_key}), ROW({new_key})) THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  {keep_issuer}
  NEW.{token} := presented;
  RETURN NEW;
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
END
