-- A query for the settings of the roles in the variables `app_role` and `login_role`, in this database. `wanted` is the value
-- with which a session of the application starts, and `present` that of the login. NULL stands for the server's default.
--
-- The login's settings IN DATABASE are the copy. Another one that the application lacks is the administrator's choice, so it
-- has no row. A role's setting overrides that of all roles (setrole 0), and one for a database overrides that for all.

SELECT name, present, CASE name WHEN 'role' THEN coalesce(nullif(of_app, 'none'), pg_get_userbyid(app_role)) ELSE of_app END AS wanted
FROM (SELECT lower(name) AS name,
    (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> login_role))[1] AS of_app,
    (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> app_role))[1] AS present
  FROM pg_db_role_setting, unnest(setconfig) WITH ORDINALITY AS entries (entry, place),
    split_part(entry, '=', 1) AS name, substr(entry, length(name) + 2) AS value
  WHERE setrole IN (0, app_role, login_role) AND name <> 'session_authorization'
    AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
  GROUP BY 1 HAVING bool_or(setrole = app_role OR setrole = login_role AND setdatabase <> 0 OR name = 'role')) AS settings
