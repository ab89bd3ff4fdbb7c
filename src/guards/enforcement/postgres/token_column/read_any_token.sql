-- Part of update.sql, with --unnamed-token allow. Sets `presented` to a valid token. A statement that does not set the
-- column presents the row's own token.

IF NEW.{token} IS NULL OR NEW.{token} < 0 THEN
  RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
    MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
END IF;
presented := NEW.{token};
