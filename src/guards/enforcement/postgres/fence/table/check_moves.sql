-- Part of apply.sql, with --exempt-inserts. An UPDATE that moves a row to another partition fires the AFTER trigger as a
-- DELETE and an INSERT, so its new resource would pass unchecked. A BEFORE trigger still sees it as an UPDATE.

/* A row that moves to another partition must not pass as an insert. */
IF (SELECT relkind FROM pg_class WHERE oid = {table}::regclass) = 'p' THEN
  {create_trigger}
END IF;
