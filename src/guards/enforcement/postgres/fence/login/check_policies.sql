-- Part of check_job.sql. Stops at a policy that applies to the job, and uses session_user, which is the login there. Only a
-- superuser could give the job the session_user of the application.
--
-- Blocks: compare_settings.sql and uses_session_user.sql.

DECLARE
  acting_role oid := coalesce((SELECT to_regrole(quote_ident(wanted))::oid FROM (
    {compare_settings}
  ) AS compared WHERE name = 'role'), app_role);
  item record;
BEGIN
  FOR item IN SELECT p.oid, polname, polrelid::regclass AS guarded
    FROM pg_policy p JOIN pg_class c ON c.oid = polrelid JOIN pg_roles r ON r.oid = acting_role
    WHERE relrowsecurity AND NOT (rolsuper OR rolbypassrls) AND (relforcerowsecurity OR NOT pg_has_role(r.oid, relowner, 'USAGE'))
      AND EXISTS (SELECT FROM unnest(polroles) AS target WHERE target = 0 OR pg_has_role(r.oid, target, 'USAGE'))
      AND (has_any_column_privilege(r.oid, c.oid, 'SELECT, INSERT, UPDATE') OR has_table_privilege(r.oid, c.oid, 'DELETE'))
    ORDER BY p.oid
  LOOP
    RAISE INFO USING MESSAGE = concat('fencepost: waiting for the table ', item.guarded, ', to read its policies');
    IF (SELECT {uses_session_user}
      FROM pg_policy WHERE oid = item.oid)
    THEN
      RAISE object_not_in_prerequisite_state USING
        MESSAGE = concat('fencepost: the policy ', item.polname, ' on ', item.guarded, ' uses session_user, so it may hide rows from the job'),
        HINT = 'In the job, session_user is the login, whose name changes. Compare with current_user instead. '
          || 'If this policy does not affect the job, add --allow-session-user.';
    END IF;
  END LOOP;
END;
