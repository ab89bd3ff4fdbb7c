-- With --deletes keep-mark. Guarantees that the table {marks} has a tombstone for a deleted row, with at least its token.
-- judge.sql checks a new row against that.
--
-- The table has no unique key, so a key may have several tombstones.

CREATE TRIGGER {trigger} AFTER DELETE ON {table} FOR EACH ROW
BEGIN
  INSERT INTO {marks} ({key}, {token}) SELECT {old_key}, OLD.{token} WHERE TRUE
    AND NOT EXISTS (SELECT 1 FROM {marks} AS m WHERE {mark_has_key} AND m.{token} >= OLD.{token});
END
