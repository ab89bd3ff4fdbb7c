-- The block around apply.sql or undo.sql. It gives them the quoted names `marks` and `limiter`, which are variables because
-- the schema can depend on the search path. The advisory lock is the one under which the libraries create the marks, so
-- they cannot collide. The check of the schema ensures that a new table does not hide the marks in a later schema.

DECLARE
  marks_schema pg_catalog.text := {schema};
  marks pg_catalog.text := quote_ident(marks_schema) || '.' || quote_ident({marks_name});
  limiter pg_catalog.text := quote_ident(marks_schema) || '.' || quote_ident({function_name}) || '()';
BEGIN
  PERFORM pg_advisory_xact_lock(hashtext('fencepost marks'));
  {check_schema}
  {steps}
END;
