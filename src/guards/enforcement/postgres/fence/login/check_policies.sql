-- Part of apply.sql. Warns of row security policies that would treat the job differently from the application. It only
-- searches their text, so it never stops the script.

/* The job has the rights of the application, but not its session_user. Such a policy would hide rows without an error. */
BEGIN
  FOR item IN SELECT polname, polrelid::regclass AS guarded FROM pg_policy
    WHERE concat(pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid),
      (SELECT string_agg(prosrc, ' ') FROM pg_depend JOIN pg_proc p ON p.oid = refobjid
        WHERE classid = 'pg_policy'::regclass AND objid = pg_policy.oid AND refclassid = 'pg_proc'::regclass)) ~* 'session_user'
  LOOP
    RAISE WARNING USING MESSAGE = concat('fencepost: the policy ', item.polname, ' on ', item.guarded, ' uses session_user, so it may hide rows from the job'),
      HINT = 'In the job, session_user is the login, whose name changes. Compare with current_user instead.';
  END LOOP;
EXCEPTION WHEN lock_not_available THEN
  RAISE WARNING 'fencepost: a table is locked, so the policies were not checked for session_user';
END;
