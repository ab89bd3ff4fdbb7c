-- A DO block, with --deletes keep-mark. Gives the function of keep.sql and the marks to the owner of the guarded table.
-- That function runs with its owner's rights. If a superuser kept it, it would lend that power to the table's owner,
-- who chooses the types that it handles.
--
-- {alter_function} and {alter_marks} are literals that end in OWNER TO.

BEGIN
  EXECUTE {alter_function} || quote_ident((SELECT pg_get_userbyid(relowner) FROM pg_catalog.pg_class WHERE oid = {table}::regclass));
  EXECUTE {alter_marks} || quote_ident((SELECT pg_get_userbyid(relowner) FROM pg_catalog.pg_class WHERE oid = {table}::regclass));
END
