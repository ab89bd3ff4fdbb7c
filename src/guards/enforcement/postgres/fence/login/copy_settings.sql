-- Part of apply.sql and of rename_login in routines.sql. Gives `login_role` the settings of `app_role` in this database, because
-- a member does not inherit them. It skips those that the present role may not set, and check_settings.sql decides whether the
-- job can do without them. Only a superuser may store a custom setting, or from PostgreSQL 15 on a role with SET ON PARAMETER.
-- PostgreSQL refuses the setting `role` in a SECURITY DEFINER function, so only the script copies that one.
--
-- The application chooses the values, so nothing here looks a name up while its search path is in effect.
--
-- Blocks: compare_settings.sql, and {on_failure}, a statement.

DECLARE
  setting record;
  change text;
  old_value text;
BEGIN
  FOR setting IN {compare_settings}
  LOOP
    CONTINUE WHEN setting.wanted IS NOT DISTINCT FROM setting.present;
    change := concat('ALTER ROLE ', login_role::regrole, ' IN DATABASE ', quote_ident(current_database()),
      ' SET ', replace(quote_ident(setting.name), '.', '"."'));
    BEGIN
      IF setting.wanted IS NULL THEN
        EXECUTE change || ' TO DEFAULT';
      ELSIF setting.name IN ('search_path', 'temp_tablespaces', 'local_preload_libraries', 'session_preload_libraries') THEN
        /* A literal would become one item of the list. FROM CURRENT copies a value without reading it as SQL. */
        change := change || ' FROM CURRENT';
        old_value := current_setting(setting.name);
        PERFORM pg_catalog.set_config(setting.name, setting.wanted, true);
        EXECUTE change;
        PERFORM pg_catalog.set_config(setting.name, old_value, true);
      ELSE
        EXECUTE change || ' TO ' || quote_literal(setting.wanted);
      END IF;
    EXCEPTION WHEN OTHERS THEN
      {on_failure}
    END;
  END LOOP;
END;
