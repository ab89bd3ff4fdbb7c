-- Part of update.sql, for --guard-table. A mark keeps its issuer, because tokens of two issuers have no common order.

IF OLD.{issuer} IS DISTINCT FROM NEW.{issuer} THEN
  RAISE EXCEPTION USING ERRCODE = 'ZF005', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
    MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare';
END IF;
