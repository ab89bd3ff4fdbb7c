-- An array of those among a table and its partitions whose trigger this role will create or drop, with the parent first.
-- It is empty if nothing has to change, so applying a script again locks no table.

ARRAY(SELECT name FROM ({with_partitions} AND pg_has_role(relowner, 'USAGE')
  AND {exists} (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{trigger}') ORDER BY relispartition) AS found)
