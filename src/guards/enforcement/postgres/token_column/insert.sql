-- BEFORE INSERT, for each row. Guarantees that a new row has a token of 0 or more. named.sql assumes that older rows have
-- one too, which the script does not check. An upsert that finds a row also fires the triggers for UPDATE, which compare
-- the tokens.
--
-- A function refers to columns by name, and each session remembers their types. So a write fails after a change of
-- these columns, and the handler at the end says what to do.

BEGIN
  IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  RETURN NEW;
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
END
