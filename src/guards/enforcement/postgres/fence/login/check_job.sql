-- A DO block that `fencepost guard login` runs as the gate, after take_login. Guarantees that the job does not start if it could
-- see other rows than the application, because of a setting or a policy. It reads only catalogs that all roles see, and the
-- login's table, so it also works with the routines of every release. The caller sets the search path to pg_catalog.
--
-- Blocks: check_settings.sql, and check_policies.sql unless the user has allowed such policies.

DECLARE
  app_role oid;
  /* A newer holder may have renamed it by now. */
  login_role oid := (SELECT oid FROM pg_roles WHERE regexp_replace(rolname, '[0-9]+$', 'gate') = session_user AND rolname <> session_user);
BEGIN
  EXECUTE 'SELECT quote_ident(member_of)::regrole::oid FROM ' || quote_ident(session_user) || '.login' INTO STRICT app_role;
  {check_settings}
  {check_policies}
END
