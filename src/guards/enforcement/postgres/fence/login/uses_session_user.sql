-- A condition for a row of pg_policy, in apply.sql and check_job.sql. It searches the text of the policy, and of the functions
-- that the policy calls itself. A test with pg_has_role does not count, because the login has all roles of the application.
--
-- pg_get_expr waits for an exclusive lock on the table.

replace(lower(concat_ws(' ', '', pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid),
    (SELECT string_agg(pg_get_functiondef(p.oid), ' ') FROM pg_depend JOIN pg_proc p ON p.oid = refobjid AND prokind = 'f'
      WHERE classid = 'pg_policy'::regclass AND objid = pg_policy.oid AND refclassid = 'pg_proc'::regclass), '')),
  'pg_has_role(session_user', '') ~ '[^a-z0-9_.]session_user[^a-z0-9_]'
