-- Creates a function, and gives it to the table's owner, who can then apply the next migration. Stops if a third role
-- owns the name: CREATE OR REPLACE would keep the privileges that this role has chosen.

IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure({function_name}) AND pg_get_userbyid(proowner) <> current_user
  AND proowner <> (SELECT relowner FROM pg_class WHERE oid = {table}::regclass)) THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure({function_name})::text
    || '; give it to the owner of the table, or drop it';
END IF;
{create};
EXECUTE 'ALTER FUNCTION ' || to_regprocedure({function_name})::text
  || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = {table}::regclass)::regrole::text;
