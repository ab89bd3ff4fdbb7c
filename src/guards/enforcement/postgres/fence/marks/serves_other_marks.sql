-- A condition that is true if the schema's fencepost_fence raises the marks of another table that is still in use. It
-- looks for that table's name in the function's source, so fence.sql must keep the words `AS mark` after it.

EXISTS (SELECT FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
  JOIN pg_namespace n ON n.oid = relnamespace WHERE tgname = 'zz_fencepost_marks_note' AND nspname = {schema_name} AND relname <> {marks_name}
  AND strpos((SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure({fence})), '."' || replace(relname, '"', '""') || '" AS mark') > 0)
