-- Part of procedure.sql. Guarantees that the triggers can check each row of the table, and that the script does not take
-- the triggers of another table away. They follow a renamed table, and keep their names.
--
-- Blocks: fires_triggers.sql, cannot_observe.sql, and resource_column.sql for each column of the resource.

{fires_triggers}
{cannot_observe}
{check_resource_columns}
SET culprit = LEFT(CONCAT('fencepost: a renamed table has the triggers of this name; --undo removes them from it: ',
  (SELECT min(event_object_table) FROM information_schema.triggers WHERE trigger_schema = {schema}
    AND trigger_name IN ({trigger_names}) AND event_object_table <> {table_name})), 128);
IF culprit IS NOT NULL THEN
  SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
END IF;
