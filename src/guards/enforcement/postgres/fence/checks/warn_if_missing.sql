-- A step of an undo. It may follow a DROP TABLE, so it continues. But a wrong name must not look like success.

IF to_regclass({table}) IS NULL THEN
  RAISE WARNING USING MESSAGE = 'fencepost: there is no table ' || {table} || '; names are case-sensitive';
END IF;
