-- Part of status.sql. Names a table on which the trigger does not work. If there is none, min() and so the text are NULL.

(SELECT '{trigger} on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
  WHERE {tables}
  AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{trigger}' AND {works})),
