-- Creates or repairs a login, inside block.sql. Guarantees that the lock has one login in this database, whose role has
-- the highest token that the role's name or the table has kept. Only the gate may call the routines that rename it.
--
-- {name} is the name of the login, and {app} the role of --member-of.
-- Blocks: uses_session_user.sql, borrow_roles.sql, routines.sql, copy_settings.sql, check_settings.sql and ../checks/marks.sql.

/* Earlier minor releases accept session_authorization from any user, or ignore the setting role. */
culprit := CASE version / 10000 WHEN 13 THEN 18 WHEN 14 THEN 15 WHEN 15 THEN 10 WHEN 16 THEN 6 WHEN 17 THEN 2 END;
IF version < 130000 OR mod(version, 10000) < culprit::int THEN
  RAISE feature_not_supported USING
    MESSAGE = 'fencepost: a fenced login needs at least PostgreSQL 13.18, 14.15, 15.10, 16.6 or 17.2, not ' || current_setting('server_version'),
    HINT = 'Update the server. Earlier releases do not notice a job that uses other credentials.';
ELSIF current_user = {app_name} AND NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
  RAISE invalid_grant_operation USING MESSAGE = 'fencepost: the role in --member-of cannot apply this, because it cannot grant itself',
    HINT = 'Create a role for the job, give it the tables with ALTER TABLE ... OWNER TO, and name it in --member-of. '
      || 'See docs/reference/login.md#if-you-have-only-one-role.';
ELSIF version >= 160000 AND NOT pg_has_role({app_name}, 'MEMBER WITH ADMIN OPTION') THEN
  RAISE insufficient_privilege USING MESSAGE = 'fencepost: ' || current_user || ' may not grant the role ' || {app_name},
    HINT = concat('As the creator of that role, run: GRANT ', quote_ident({app_name}), ' TO ', quote_ident(current_user), ' WITH ADMIN OPTION'),
    DETAIL = 'If you cannot act as its creator, give the tables to a new role. See docs/reference/login.md#if-you-have-only-one-role.';
END IF;
/* Each of two logins would leave the sessions of the other running. */
culprit := (SELECT min(nspname::text) FROM pg_namespace
  WHERE nspname <> '{name}_gate' AND obj_description(oid, 'pg_namespace') = {comment});
IF culprit IS NOT NULL THEN
  RAISE duplicate_object USING MESSAGE = 'fencepost: this lock already has a login, with the gate ' || culprit || '; all its holders must use that one';
END IF;
/* The job has the rights of the application, but not its session_user. Such a policy would hide rows without an error.
   This only warns, because fencepost guard login refuses the policies that apply to the job. */
BEGIN
  FOR item IN SELECT polname, polrelid::regclass AS guarded FROM pg_policy
    WHERE {uses_session_user}
  LOOP
    RAISE WARNING USING MESSAGE = concat('fencepost: the policy ', item.polname, ' on ', item.guarded,
      ' uses session_user, so it may hide rows from the job'),
      HINT = 'In the job, session_user is the login, whose name changes. Compare with current_user instead.';
  END LOOP;
EXCEPTION WHEN lock_not_available THEN
  RAISE WARNING 'fencepost: a table is locked, so the policies were not checked for session_user';
END;

/* The owner runs the routines. It cannot log in, because CREATEROLE is nearly a superuser before PostgreSQL 16. */
IF '{name}_gate_owner' <> ALL (roles) THEN
  CREATE ROLE "{name}_gate_owner" NOLOGIN CREATEROLE;
END IF;
IF '{name}_gate' <> ALL (roles) THEN
  CREATE ROLE "{name}_gate" LOGIN;
END IF;
{borrow_roles}

IF gate_schema IS NULL THEN
  CREATE SCHEMA "{name}_gate" AUTHORIZATION "{name}_gate_owner";
END IF;
/* After a restore without the roles, the role that restored these objects owns them. */
ALTER SCHEMA "{name}_gate" OWNER TO "{name}_gate_owner";
ALTER TABLE IF EXISTS "{name}_gate".login OWNER TO "{name}_gate_owner";
FOR item IN SELECT oid::regprocedure AS routine FROM pg_proc WHERE pronamespace = gate_schema LOOP
  EXECUTE 'ALTER ROUTINE ' || item.routine || ' OWNER TO "{name}_gate_owner"';
END LOOP;

/* As their owner, so that the default privileges of other roles do not apply to the new objects. */
SET LOCAL ROLE "{name}_gate_owner";
CREATE TABLE IF NOT EXISTS "{name}_gate".login (
  resource text COLLATE "C" PRIMARY KEY,
  issuer text COLLATE "C" NOT NULL,
  member_of text COLLATE "C" NOT NULL,
  database text COLLATE "C" NOT NULL DEFAULT current_database(),
  token bigint NOT NULL DEFAULT 0,
  /* Whether the sessions of all lower tokens have ended. */
  evicted boolean NOT NULL DEFAULT false
);
SELECT * INTO stored FROM "{name}_gate".login FOR UPDATE;
/* If only the table was dropped, the schema shows that the roles belong here, unless another database has it too. */
IF NOT FOUND AND cardinality(roles) > 0 AND (obj_description(gate_schema, 'pg_namespace') IS DISTINCT FROM {comment}
  OR EXISTS (SELECT FROM pg_shdepend JOIN pg_database d ON d.oid = dbid
    WHERE refobjid = '{name}_gate_owner'::regrole AND datname <> current_database())) THEN
  RAISE duplicate_object USING MESSAGE = 'fencepost: these roles exist, but not for a login of this database: ' || array_to_string(roles, ', '),
    HINT = 'All databases of a server share its roles. Choose another name for --login, or drop the roles if nothing uses them.';
ELSIF NOT FOUND THEN
  INSERT INTO "{name}_gate".login VALUES ({resource}, {issuer}, {app_name}) RETURNING * INTO stored;
ELSIF (stored.resource, stored.issuer, stored.member_of) <> ({resource}, {issuer}, {app_name}) THEN
  RAISE duplicate_object USING MESSAGE = concat('fencepost: the login {name} exists with the resource ', to_json(stored.resource),
    ', the issuer ', to_json(stored.issuer), ' and the role ', to_json(stored.member_of), '; to change them, apply --undo first');
END IF;
IF cardinality(logins) > 1 THEN
  RAISE duplicate_object USING MESSAGE = 'fencepost: only one of these roles may exist: ' || array_to_string(logins, ', ');
END IF;
COMMENT ON SCHEMA "{name}_gate" IS {comment};
/* After a restore, either the role or the table can have the higher token. */
UPDATE "{name}_gate".login SET token = substring(logins[1], '[0-9]+$')::bigint, evicted = false
  WHERE token < substring(logins[1], '[0-9]+$')::bigint;
login := (SELECT '{name}_' || token FROM "{name}_gate".login);

{routines}

PERFORM "{name}_gate".check_database();
PERFORM set_config('role', old_role, true);

IF cardinality(logins) = 0 THEN
  /* It may belong to an earlier login, and no call of the gate could end it. */
  culprit := (SELECT min(pid) FROM pg_stat_activity WHERE usesysid IS NOT NULL AND usename IS NULL);
  IF culprit IS NOT NULL THEN
    RAISE object_in_use USING MESSAGE = 'fencepost: the server process ' || culprit || ' is a session of a dropped role, and may still write',
      HINT = 'Stop its client, or wait until it has ended.';
  END IF;
  EXECUTE 'CREATE ROLE ' || quote_ident(login) || ' LOGIN';
ELSIF logins[1] <> login THEN
  EXECUTE 'ALTER ROLE ' || quote_ident(logins[1]) || ' RENAME TO ' || quote_ident(login);
END IF;
IF NOT pg_has_role(login, {app_name}, 'USAGE') THEN
  EXECUTE 'GRANT ' || quote_ident({app_name}) || ' TO ' || quote_ident(login);
END IF;
IF NOT pg_has_role('{name}_gate_owner', login, 'MEMBER WITH ADMIN OPTION') THEN
  EXECUTE 'GRANT ' || quote_ident(login) || ' TO "{name}_gate_owner" WITH ADMIN OPTION';
END IF;
/* The job acts as the role of the application, so its new tables have the usual owner. */
EXECUTE 'ALTER ROLE ' || quote_ident(login) || ' SET role = ' || quote_literal({app_name});
/* Settings such as search_path are not inherited. */
DECLARE
  app_role oid := quote_ident({app_name})::regrole;
  login_role oid := login::regrole;
BEGIN
  {copy_settings}
  {check_settings}
END;

/* Other defaults of the database could lose a rename in a crash, or fail a call that has to wait. */
ALTER ROLE "{name}_gate" SET synchronous_commit = on;
ALTER ROLE "{name}_gate" SET default_transaction_isolation = 'read committed';
ALTER ROLE "{name}_gate" SET statement_timeout = 0;
IF NOT has_database_privilege('{name}_gate', current_database(), 'CONNECT') THEN
  EXECUTE 'GRANT CONNECT ON DATABASE ' || quote_ident(current_database()) || ' TO "{name}_gate"';
END IF;
REVOKE ALL ON ALL ROUTINES IN SCHEMA "{name}_gate" FROM PUBLIC;
GRANT EXECUTE ON ROUTINE "{name}_gate".take_login, "{name}_gate".rename_login, "{name}_gate".end_sessions, "{name}_gate".raise_mark
  TO "{name}_gate";
GRANT EXECUTE ON FUNCTION "{name}_gate".fencepost_fence TO {app};
/* Without these rights, pg_dump would fail. The token is no secret, because all roles can list the names of roles. */
GRANT USAGE ON SCHEMA "{name}_gate" TO PUBLIC;
GRANT SELECT ON "{name}_gate".login TO PUBLIC;
/* The application can put triggers on the marks, so they must be raised with its rights, and not with CREATEROLE. */
GRANT CREATE ON SCHEMA "{name}_gate" TO {app};
ALTER FUNCTION "{name}_gate".raise_mark OWNER TO {app};
REVOKE CREATE ON SCHEMA "{name}_gate" FROM {app};

IF to_regclass({marks}) IS NULL THEN
  IF gate_schema IS NOT NULL THEN
    RAISE WARNING USING MESSAGE = 'fencepost: the login {name} now uses the new, empty table of marks ' || {marks},
      HINT = 'If your fenced transactions use another table, apply this again with that --guard-table.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = {marks_schema}) THEN
    CREATE SCHEMA {marks_schema_name} AUTHORIZATION {app};
  ELSIF {marks_schema} = 'public' AND NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = to_regnamespace('public')) THEN
    RAISE WARNING USING MESSAGE = 'fencepost: the schema public is no longer empty, so Flyway and Prisma will refuse their first migration',
      HINT = 'Drop the new table, and apply this again with --guard-table fencing.marks. A baseline would skip that migration.';
  END IF;
  /* If possible, the application owns the marks, so that its migrations can change them. */
  IF has_schema_privilege({app_name}, {marks_schema}, 'CREATE') THEN
    SET LOCAL ROLE {app};
  END IF;
  {create_marks};
  GRANT SELECT, INSERT, UPDATE ON {marks_table} TO {app};
END IF;
SET LOCAL ROLE {app};
{check_marks}
IF NOT (has_table_privilege({marks}, 'SELECT') AND has_table_privilege({marks}, 'INSERT')
  AND has_table_privilege({marks}, 'UPDATE')) THEN
  RAISE insufficient_privilege USING MESSAGE = 'fencepost: the role ' || current_user || ' needs SELECT, INSERT and UPDATE on ' || {marks};
END IF;
PERFORM set_config('role', old_role, true);
IF cardinality(logins) = 0 THEN
  RAISE INFO USING MESSAGE = 'fencepost: created ' || login || '. Give this role and {name}_gate two different SCRAM passwords.';
END IF;
