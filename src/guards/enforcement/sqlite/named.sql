-- Unless --unnamed-token is allow. SQLite fires this trigger only if the statement sets the token column. A trigger cannot
-- pass that fact on in the row, so it adds a 1 to a table, which unnamed.sql reads.

CREATE TRIGGER {trigger} BEFORE UPDATE OF {token} ON {table} FOR EACH ROW
BEGIN
  INSERT INTO {notes} (named) VALUES (1);
END
