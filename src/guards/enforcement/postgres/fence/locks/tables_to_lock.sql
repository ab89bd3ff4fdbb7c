-- An array of those among a table and its partitions that this role owns and that lack the trigger, or have it for an undo.
-- The parent comes first. The array is empty if the script has been applied before, so applying it again locks no table.

ARRAY(SELECT name FROM ({with_partitions} AND pg_has_role(relowner, 'USAGE')
  AND {exists} (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{trigger}') ORDER BY relispartition) AS found)
