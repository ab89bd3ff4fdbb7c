-- On the table of marks: AFTER DELETE and AFTER UPDATE OF resource or issuer, for each row, and BEFORE TRUNCATE.
-- Guarantees that a mark stays, with its resource and its issuer. Without its mark, a resource would admit any token.
-- The statement of a client sets only the token, so it does not fire this function.
--
-- Only an UPDATE has a new row, so the first condition means DELETE or TRUNCATE.

BEGIN
  IF NEW.resource IS NULL THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF003', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: delete refused: with the row, the mark would be forgotten';
  ELSIF pg_catalog.textne(NEW.resource, OLD.resource) THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  ELSIF pg_catalog.textne(NEW.issuer, OLD.issuer) THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF005', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare';
  END IF;
  RETURN NULL;
END
