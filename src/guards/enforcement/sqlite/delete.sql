-- Unless --deletes is keep-mark. Guarantees that no DELETE loses a mark with its row. Otherwise a stale holder could insert
-- the row again, with any token.

CREATE TRIGGER {trigger} BEFORE DELETE ON {table} FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: delete refused: with the row, the mark would be forgotten') WHERE TRUE;
END
