-- Runs check_row.sql for the old row BEFORE each UPDATE and DELETE, and for the new row AFTER each INSERT. An old row is
-- checked before it changes, because a stored function that handles the error would keep the change. A new row is complete
-- only afterwards, with its AUTO_INCREMENT key.

CREATE TRIGGER {trigger} {time} {event} ON {table} FOR EACH ROW
BEGIN
  {check_row}
END
