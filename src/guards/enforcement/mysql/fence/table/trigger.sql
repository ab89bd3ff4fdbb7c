-- Runs check_row.sql for the old row BEFORE each UPDATE and DELETE, and for the new row AFTER each INSERT.
--
-- If a stored function or a trigger catches our error with a handler, MySQL does not undo the row's change. So an old row
-- is checked before it changes. A new row is complete only afterwards, with its AUTO_INCREMENT key. Such a handler can
-- therefore keep an unfenced INSERT or move, and the manual warns of that.

CREATE TRIGGER {trigger} {time} {event} ON {table} FOR EACH ROW
BEGIN
  {check_row}
END
