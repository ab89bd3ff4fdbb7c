-- Guarantees that a new row has a token of 0 or more, and that REPLACE loses no mark through the keys of --key and --unique.
-- REPLACE removes the rows in its way without firing their DELETE triggers, so this trigger looks at them first. It cannot
-- tell REPLACE from a plain INSERT or an upsert, and checks all three alike. It misses a row that REPLACE removes because of
-- its rowid, or of a unique key that was declared after the script.
--
-- Blocks:
--
--     {check_replaced_row}  check_replaced_row.sql, or keep_replaced_mark.sql with --deletes keep-mark
--     {keep_issuer}         insert_keeps_issuer.sql, for --guard-table
--     {keep_other_rows}     keep_other_rows.sql, for each key of --unique

CREATE TRIGGER {trigger} BEFORE INSERT ON {table} FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW.{token}) <> 'integer' OR NEW.{token} < 0;
  {check_replaced_row}
  {keep_issuer}
  {keep_other_rows}
END
