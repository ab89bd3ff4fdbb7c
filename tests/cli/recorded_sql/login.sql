/* fencepost: create a fenced login. Its role has the latest token in its name, so earlier holders cannot log in.
   Apply this as a role with CREATEROLE. Afterwards, give the login and its gate two different passwords.
   This is one statement. Put it into a migration, or apply it: psql -v ON_ERROR_STOP=1 -f FILE DATABASE */

DO $fencepost1$
DECLARE
  old_path pg_catalog.text := pg_catalog.current_setting('search_path');
  old_schemas pg_catalog.name[] := pg_catalog.current_schemas(false);
  old_timeout pg_catalog.text := pg_catalog.current_setting('lock_timeout');
  old_messages pg_catalog.text := pg_catalog.current_setting('client_min_messages');
  culprit pg_catalog.text;
  item pg_catalog.record;
BEGIN
  /* Ignores what other roles have created, which would run with the rights of this one. */
  SET LOCAL search_path = pg_catalog, pg_temp;
  SET LOCAL client_min_messages = warning;
  IF old_timeout = '0' THEN
    SET LOCAL lock_timeout = '2s';
  END IF;

  DECLARE
    old_role pg_catalog.text := current_setting('role');
    roles pg_catalog.text[] := ARRAY(SELECT rolname::text FROM pg_roles
      WHERE rolname ~ '^nightly_([0-9]+|gate|gate_owner)$' ORDER BY rolname);
    logins pg_catalog.text[] := ARRAY(SELECT role FROM unnest(roles) AS role WHERE role ~ '[0-9]$');
    gate_schema pg_catalog.oid := to_regnamespace('"nightly_gate"');
    needed pg_catalog.text[] := ARRAY['app', 'nightly_gate_owner'];
    version pg_catalog.int4 := current_setting('server_version_num');
    /* For each borrowed role, the statement that gives it back. */
    borrowed pg_catalog.jsonb := jsonb_build_object();
    stored pg_catalog.record;
    login pg_catalog.text;
  BEGIN
    IF NOT (SELECT rolcreaterole OR rolsuper FROM pg_roles WHERE rolname = current_user) THEN
      RAISE insufficient_privilege USING MESSAGE = 'fencepost: apply this as a role with CREATEROLE, which ' || current_user || ' lacks';
    ELSIF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = 'app') THEN
      RAISE undefined_object USING MESSAGE = 'fencepost: there is no role ' || 'app' || '; the name in --member-of is case-sensitive';
    END IF;
    /* The owner of the schema or of the table could have added code, which would run with CREATEROLE. */
    culprit := (SELECT min(rolname::text) FROM pg_roles WHERE NOT rolsuper AND rolname NOT IN (current_user, 'nightly_gate_owner')
      AND oid IN (SELECT nspowner FROM pg_namespace WHERE oid = gate_schema UNION SELECT relowner FROM pg_class WHERE relnamespace = gate_schema));
    IF culprit IS NOT NULL THEN
      RAISE insufficient_privilege USING MESSAGE = 'fencepost: the role ' || culprit || ' owns the schema nightly_gate or its table',
        HINT = 'If they are from your backup, give both to ' || current_user || '. Otherwise choose another name for --login.';
    END IF;

    /* Earlier minor releases accept session_authorization from any user, or ignore the setting role. */
    culprit := CASE version / 10000 WHEN 13 THEN 18 WHEN 14 THEN 15 WHEN 15 THEN 10 WHEN 16 THEN 6 WHEN 17 THEN 2 END;
    IF version < 130000 OR mod(version, 10000) < culprit::int THEN
      RAISE feature_not_supported USING
        MESSAGE = 'fencepost: a fenced login needs at least PostgreSQL 13.18, 14.15, 15.10, 16.6 or 17.2, not ' || current_setting('server_version'),
        HINT = 'Update the server. Earlier releases do not notice a job that uses other credentials.';
    ELSIF current_user = 'app' AND NOT (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
      RAISE invalid_grant_operation USING MESSAGE = 'fencepost: the role in --member-of cannot apply this, because it cannot grant itself',
        HINT = 'Create a role for the job, give it the tables with ALTER TABLE ... OWNER TO, and name it in --member-of. '
          || 'See docs/reference/login.md#if-you-have-only-one-role.';
    ELSIF version >= 160000 AND NOT pg_has_role('app', 'MEMBER WITH ADMIN OPTION') THEN
      RAISE insufficient_privilege USING MESSAGE = 'fencepost: ' || current_user || ' may not grant the role ' || 'app',
        HINT = concat('As the creator of that role, run: GRANT ', quote_ident('app'), ' TO ', quote_ident(current_user), ' WITH ADMIN OPTION'),
        DETAIL = 'If you cannot act as its creator, give the tables to a new role. See docs/reference/login.md#if-you-have-only-one-role.';
    END IF;
    /* Each of two logins would leave the sessions of the other running. */
    culprit := (SELECT min(nspname::text) FROM pg_namespace
      WHERE nspname <> 'nightly_gate' AND obj_description(oid, 'pg_namespace') = 'fencepost: the fenced login for nightly of prod');
    IF culprit IS NOT NULL THEN
      RAISE duplicate_object USING MESSAGE = 'fencepost: this lock already has a login, with the gate ' || culprit || '; all its holders must use that one';
    END IF;
    /* The job has the rights of the application, but not its session_user. Such a policy would hide rows without an error.
       This only warns, because fencepost guard login refuses the policies that apply to the job. */
    BEGIN
      FOR item IN SELECT polname, polrelid::regclass AS guarded FROM pg_policy
        WHERE replace(lower(concat_ws(' ', '', pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid),
            (SELECT string_agg(pg_get_functiondef(p.oid), ' ') FROM pg_depend JOIN pg_proc p ON p.oid = refobjid AND prokind = 'f'
              WHERE classid = 'pg_policy'::regclass AND objid = pg_policy.oid AND refclassid = 'pg_proc'::regclass), '')),
          'pg_has_role(session_user', '') ~ '[^a-z0-9_.]session_user[^a-z0-9_]'
      LOOP
        RAISE WARNING USING MESSAGE = concat('fencepost: the policy ', item.polname, ' on ', item.guarded,
          ' uses session_user, so it may hide rows from the job'),
          HINT = 'In the job, session_user is the login, whose name changes. Compare with current_user instead.';
      END LOOP;
    EXCEPTION WHEN lock_not_available THEN
      RAISE WARNING 'fencepost: a table is locked, so the policies were not checked for session_user';
    END;

    /* The owner runs the routines. It cannot log in, because CREATEROLE is nearly a superuser before PostgreSQL 16. */
    IF 'nightly_gate_owner' <> ALL (roles) THEN
      CREATE ROLE "nightly_gate_owner" NOLOGIN CREATEROLE;
    END IF;
    IF 'nightly_gate' <> ALL (roles) THEN
      CREATE ROLE "nightly_gate" LOGIN;
    END IF;
    /* A role that is no superuser must be a member of the roles for which it acts. The last step restores its memberships.
       These statements name the role, because a keyword in its place crashes servers with supautils before 3.2.3. */
    FOR item IN SELECT oid, rolname, quote_ident(rolname) AS role, quote_ident(current_user) AS administrator
      FROM pg_roles WHERE rolname = ANY (needed) ORDER BY array_position(needed, rolname::text)
    LOOP
      IF version < 160000 THEN
        CONTINUE WHEN pg_has_role(item.oid, 'USAGE');
        IF NOT (SELECT rolinherit FROM pg_roles WHERE rolname = current_user) THEN
          RAISE insufficient_privilege USING MESSAGE = 'fencepost: apply this as a role with INHERIT, which ' || current_user || ' lacks';
        END IF;
        EXECUTE 'GRANT ' || item.role || ' TO ' || item.administrator;
      ELSE
        CONTINUE WHEN pg_has_role(item.oid, 'USAGE') AND pg_has_role(item.oid, 'SET');
        culprit := (SELECT 'GRANT ' || item.role || ' TO ' || item.administrator || ' WITH INHERIT ' || inherit_option || ', SET ' || set_option
          FROM pg_auth_members WHERE roleid = item.oid AND grantor = member AND pg_get_userbyid(member) = current_user);
        EXECUTE 'GRANT ' || item.role || ' TO ' || item.administrator || ' WITH INHERIT TRUE, SET TRUE';
      END IF;
      borrowed := borrowed || jsonb_build_object(item.rolname, coalesce(culprit, 'REVOKE ' || item.role || ' FROM ' || item.administrator));
    END LOOP;

    IF gate_schema IS NULL THEN
      CREATE SCHEMA "nightly_gate" AUTHORIZATION "nightly_gate_owner";
    END IF;
    /* After a restore without the roles, the role that restored these objects owns them. */
    ALTER SCHEMA "nightly_gate" OWNER TO "nightly_gate_owner";
    ALTER TABLE IF EXISTS "nightly_gate".login OWNER TO "nightly_gate_owner";
    FOR item IN SELECT oid::regprocedure AS routine FROM pg_proc WHERE pronamespace = gate_schema LOOP
      EXECUTE 'ALTER ROUTINE ' || item.routine || ' OWNER TO "nightly_gate_owner"';
    END LOOP;

    /* As their owner, so that the default privileges of other roles do not apply to the new objects. */
    SET LOCAL ROLE "nightly_gate_owner";
    CREATE TABLE IF NOT EXISTS "nightly_gate".login (
      resource text COLLATE "C" PRIMARY KEY,
      issuer text COLLATE "C" NOT NULL,
      member_of text COLLATE "C" NOT NULL,
      database text COLLATE "C" NOT NULL DEFAULT current_database(),
      token bigint NOT NULL DEFAULT 0,
      /* Whether the sessions of all lower tokens have ended. */
      evicted boolean NOT NULL DEFAULT false
    );
    SELECT * INTO stored FROM "nightly_gate".login FOR UPDATE;
    /* If only the table was dropped, the schema shows that the roles belong here, unless another database has it too. */
    IF NOT FOUND AND cardinality(roles) > 0 AND (obj_description(gate_schema, 'pg_namespace') IS DISTINCT FROM 'fencepost: the fenced login for nightly of prod'
      OR EXISTS (SELECT FROM pg_shdepend JOIN pg_database d ON d.oid = dbid
        WHERE refobjid = 'nightly_gate_owner'::regrole AND datname <> current_database())) THEN
      RAISE duplicate_object USING MESSAGE = 'fencepost: these roles exist, but not for a login of this database: ' || array_to_string(roles, ', '),
        HINT = 'All databases of a server share its roles. Choose another name for --login, or drop the roles if nothing uses them.';
    ELSIF NOT FOUND THEN
      INSERT INTO "nightly_gate".login VALUES ('nightly', 'prod', 'app') RETURNING * INTO stored;
    ELSIF (stored.resource, stored.issuer, stored.member_of) <> ('nightly', 'prod', 'app') THEN
      RAISE duplicate_object USING MESSAGE = concat('fencepost: the login nightly exists with the resource ', to_json(stored.resource),
        ', the issuer ', to_json(stored.issuer), ' and the role ', to_json(stored.member_of), '; to change them, apply --undo first');
    END IF;
    IF cardinality(logins) > 1 THEN
      RAISE duplicate_object USING MESSAGE = 'fencepost: only one of these roles may exist: ' || array_to_string(logins, ', ');
    END IF;
    COMMENT ON SCHEMA "nightly_gate" IS 'fencepost: the fenced login for nightly of prod';
    /* After a restore, either the role or the table can have the higher token. */
    UPDATE "nightly_gate".login SET token = substring(logins[1], '[0-9]+$')::bigint, evicted = false
      WHERE token < substring(logins[1], '[0-9]+$')::bigint;
    login := (SELECT 'nightly_' || token FROM "nightly_gate".login);

    /* All databases of a server share its roles, so a call in a copy would end the job of the original. */
    CREATE OR REPLACE FUNCTION "nightly_gate".check_database() RETURNS void
      LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
    BEGIN
      IF NOT EXISTS (SELECT FROM "nightly_gate".login WHERE database = current_database()) THEN
        RAISE object_not_in_prerequisite_state USING
          MESSAGE = 'fencepost: the login nightly belongs to ' || coalesce('the database ' || (SELECT database FROM "nightly_gate".login), 'another database'),
          HINT = 'In a copy, apply --undo, and choose another name for --login. If the database was renamed or replaced, run this as its '
            || 'administrator: DO $$ BEGIN EXECUTE ''GRANT nightly_gate_owner TO '' || quote_ident(current_user); '
            || 'UPDATE nightly_gate.login SET database = current_database(); '
            || 'EXECUTE ''REVOKE nightly_gate_owner FROM '' || quote_ident(current_user); END $$';
      END IF;
    END
    $body$;

    /* Locks the row until the transaction ends, and refuses a lease that must not get the login. Returns the present name. */
    CREATE OR REPLACE FUNCTION "nightly_gate".lock_login(resource text, issuer text, token bigint, patience interval) RETURNS text
      LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
    DECLARE
      stored "nightly_gate".login;
      login text;
    BEGIN
      PERFORM "nightly_gate".check_database();
      PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM patience))::int::text, true);
      RAISE INFO 'fencepost: waiting for another call of the gate';
      SELECT * INTO STRICT stored FROM "nightly_gate".login FOR UPDATE;
      login := 'nightly_' || stored.token;
      IF token IS NULL OR token < 1 THEN
        RAISE USING ERRCODE = 'ZF002', MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
      ELSIF resource IS DISTINCT FROM stored.resource THEN
        RAISE USING ERRCODE = 'ZF004',
          MESSAGE = concat('fencepost: the login nightly is for the resource ', to_json(stored.resource), ', not ', to_json(resource)),
          HINT = 'Hold that lock, or undo the login and create it with another --resource.';
      ELSIF issuer IS DISTINCT FROM stored.issuer THEN
        RAISE USING ERRCODE = 'ZF005', MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare',
          DETAIL = concat('The login nightly has the issuer ', to_json(stored.issuer), ', not ', to_json(issuer), '.'),
          HINT = 'Take the lock from that cluster, or undo the login and create it with another --issuer.';
      ELSIF token < stored.token THEN
        RAISE USING ERRCODE = 'ZF001', MESSAGE = 'fencepost: stale fencing token: presented ' || token || ', required ' || (stored.token),
          DETAIL = concat('A newer holder has used ', to_json(resource), '.');
      ELSIF ARRAY(SELECT rolname::text FROM pg_roles WHERE rolname ~ '^nightly_[0-9]+$') <> ARRAY[login] THEN
        RAISE object_not_in_prerequisite_state USING
          MESSAGE = 'fencepost: the role ' || login || ' must exist, and no other role with a name like nightly_NUMBER',
          HINT = 'After a restore, stop all holders, and apply the script of fencepost guard sql --login again.';
      ELSIF (SELECT rolsuper FROM pg_roles WHERE rolname = login) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'fencepost: the role ' || login || ' must not be a superuser';
      ELSIF NOT (pg_has_role(login, 'USAGE') AND pg_has_role(login, 'MEMBER WITH ADMIN OPTION')) THEN
        RAISE insufficient_privilege USING MESSAGE = 'fencepost: ' || current_user || ' must administer and inherit the role ' || login,
          HINT = 'An upgrade of PostgreSQL can cause this. Run: GRANT ' || login || ' TO ' || current_user || ' WITH ADMIN OPTION';
      END IF;
      RETURN login;
    END
    $body$;

    /* Once this has committed, earlier holders cannot begin to log in. The role keeps its password and its rights. */
    CREATE OR REPLACE FUNCTION "nightly_gate".rename_login(resource text, issuer text, token bigint, patience interval) RETURNS text
      LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
    DECLARE
      old_name text := "nightly_gate".lock_login(resource, issuer, token, patience);
      new_name text := 'nightly_' || token;
      app_role oid := (SELECT quote_ident(member_of)::regrole FROM "nightly_gate".login);
      login_role oid := old_name::regrole;
    BEGIN
      IF new_name <> old_name THEN
        RAISE INFO 'fencepost: waiting for the rename of the role to commit, also on synchronous standbys';
        EXECUTE 'ALTER ROLE ' || quote_ident(old_name) || ' RENAME TO ' || quote_ident(new_name);
        UPDATE "nightly_gate".login SET token = rename_login.token, evicted = false;
      END IF;
      /* The settings of the application may have changed since the last job. */
      DECLARE
        setting record;
        change text;
        old_value text;
      BEGIN
        FOR setting IN SELECT name, present, CASE name WHEN 'role' THEN coalesce(nullif(of_app, 'none'), pg_get_userbyid(app_role)) ELSE of_app END AS wanted
        FROM (SELECT lower(name) AS name,
            (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> login_role))[1] AS of_app,
            (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> app_role))[1] AS present
          FROM pg_db_role_setting, unnest(setconfig) WITH ORDINALITY AS entries (entry, place),
            split_part(entry, '=', 1) AS name, substr(entry, length(name) + 2) AS value
          WHERE setrole IN (0, app_role, login_role) AND name <> 'session_authorization'
            AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
          GROUP BY 1 HAVING bool_or(setrole = app_role OR setrole = login_role AND setdatabase <> 0 OR name = 'role')) AS settings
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
            NULL;
          END;
        END LOOP;
      END;
      RETURN new_name;
    END
    $body$;

    /* Returns false if an earlier call with this token has done this, because a second one would end its own job. */
    CREATE OR REPLACE FUNCTION "nightly_gate".end_sessions(resource text, issuer text, token bigint, patience interval) RETURNS boolean
      LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
    DECLARE
      /* A newer holder may have renamed the role since the commit, and its job may be running. */
      login regrole := "nightly_gate".lock_login(resource, issuer, token, patience);
      deadline timestamptz := clock_timestamp() + patience;
      starting text[];
      pending text[];
      awaited text;
      announced text;
    BEGIN
      UPDATE "nightly_gate".login AS stored SET evicted = true WHERE NOT evicted AND stored.token = end_sessions.token;
      IF NOT FOUND THEN
        RETURN false;
      END IF;
      /* A login in progress may have read the old name. It has a transaction, but no user and no database yet. */
      starting := ARRAY(SELECT virtualxid FROM pg_locks WHERE locktype = 'virtualxid' AND granted);
      LOOP
        PERFORM pg_stat_clear_snapshot();
        starting := ARRAY(SELECT virtualxid FROM pg_locks WHERE virtualxid = ANY (starting) AND granted
          AND pid NOT IN (SELECT pid FROM pg_stat_activity WHERE usesysid IS NOT NULL OR datid IS NOT NULL));
        /* This order misses no login that becomes a session, and no transaction that a session prepares. */
        PERFORM pg_stat_clear_snapshot();
        PERFORM pg_terminate_backend(pid) FROM pg_stat_activity WHERE usesysid = login;
        IF FOUND THEN
          awaited := 'the sessions of earlier holders to end';
        ELSIF cardinality(starting) > 0 THEN
          awaited := 'the login of another client, which may have stalled';
        ELSE
          /* A prepared transaction outlives its session. Its owner is the role that the session had set. */
          pending := ARRAY(SELECT gid FROM pg_prepared_xacts
            WHERE pg_has_role(login, owner, 'MEMBER') AND (pending IS NULL OR gid = ANY (pending)) ORDER BY gid);
          EXIT WHEN cardinality(pending) = 0;
          awaited := 'the commit or rollback of the prepared transaction ' || to_json(pending[1]);
        END IF;
        IF clock_timestamp() > deadline THEN
          RAISE lock_not_available USING MESSAGE = 'fencepost: timeout while waiting for ' || awaited;
        ELSIF awaited IS DISTINCT FROM announced THEN
          RAISE INFO USING MESSAGE = 'fencepost: waiting for ' || awaited;
          announced := awaited;
        END IF;
        PERFORM pg_sleep(0.02);
      END LOOP;
      RETURN true;
    END
    $body$;

    CREATE OR REPLACE FUNCTION "nightly_gate".fencepost_fence(resource text, issuer text, token bigint) RETURNS bigint LANGUAGE plpgsql
      SET search_path = pg_catalog, pg_temp AS $fencepost$
    #variable_conflict use_column
    DECLARE
      stored record;
    BEGIN
      IF token IS NULL OR token < 1 THEN
        RAISE EXCEPTION USING ERRCODE = 'ZF002', MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token',
          DETAIL = 'The token of fencepost_fence must be 1 or more.';
      END IF;
      IF coalesce(length(resource), 0) NOT BETWEEN 1 AND 160 OR resource ~ ('[' || chr(1) || '-' || chr(31) || chr(127) || ']')
        OR resource <> btrim(resource) THEN
        RAISE invalid_parameter_value USING
          MESSAGE = 'fencepost: resource needs 1 to 160 characters, without control characters or blanks at either end';
      END IF;
      IF coalesce(length(issuer), 0) NOT BETWEEN 1 AND 80 OR issuer ~ ('[' || chr(1) || '-' || chr(31) || chr(127) || ']')
        OR issuer <> btrim(issuer) THEN
        RAISE invalid_parameter_value USING
          MESSAGE = 'fencepost: issuer needs 1 to 80 characters, without control characters or blanks at either end';
      END IF;
      INSERT INTO "fencing"."marks" AS mark (resource, issuer, token)
        VALUES (fencepost_fence.resource, fencepost_fence.issuer, fencepost_fence.token)
        ON CONFLICT (resource) DO UPDATE SET token = excluded.token
        WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token;
      IF FOUND THEN
        RETURN token;
      END IF;
      SELECT mark.issuer, mark.token INTO STRICT stored FROM "fencing"."marks" AS mark WHERE mark.resource = fencepost_fence.resource;
      IF stored.issuer <> issuer THEN
        RAISE EXCEPTION USING ERRCODE = 'ZF005', MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare',
          DETAIL = concat('The mark of ', to_json(resource), ' has the issuer ', to_json(stored.issuer), ', not ', to_json(issuer), '.'),
          HINT = CASE stored.issuer
            WHEN 'memory' THEN 'If a test has left this mark, stop all holders, and delete it while the triggers of its table are disabled.'
            ELSE 'Take the lock from the cluster that issued the mark.' END;
      END IF;
      RAISE EXCEPTION USING ERRCODE = 'ZF001', MESSAGE = 'fencepost: stale fencing token: presented ' || token || ', required ' || (stored.token),
        DETAIL = concat('A newer holder has used ', to_json(resource), '.');
    END
    $fencepost$;

    /* This waits for older fenced transactions. It must come last, because a frozen job may have locked the mark. */
    CREATE OR REPLACE FUNCTION "nightly_gate".raise_mark() RETURNS void
      LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
    BEGIN
      /* At the commit, a deferred trigger on the marks could have the rights of the gate. */
      SET CONSTRAINTS ALL IMMEDIATE;
      RAISE INFO 'fencepost: waiting for a fenced transaction of an earlier holder to end';
      PERFORM "nightly_gate".fencepost_fence(resource, issuer, token) FROM "nightly_gate".login;
    END
    $body$;

    /* The call of the gate. A procedure that commits cannot have the rights of its owner, so the functions above have them. */
    CREATE OR REPLACE PROCEDURE "nightly_gate".take_login(resource text, issuer text, token bigint,
      patience interval DEFAULT '70 seconds', INOUT login text DEFAULT NULL) LANGUAGE plpgsql AS $body$
    BEGIN
      login := "nightly_gate".rename_login(resource, issuer, token, patience);
      COMMIT;
      IF "nightly_gate".end_sessions(resource, issuer, token, patience) THEN
        PERFORM "nightly_gate".raise_mark();
      END IF;
      RAISE INFO 'fencepost: waiting for the last commit, also on synchronous standbys';
    END
    $body$;

    PERFORM "nightly_gate".check_database();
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
    IF NOT pg_has_role(login, 'app', 'USAGE') THEN
      EXECUTE 'GRANT ' || quote_ident('app') || ' TO ' || quote_ident(login);
    END IF;
    IF NOT pg_has_role('nightly_gate_owner', login, 'MEMBER WITH ADMIN OPTION') THEN
      EXECUTE 'GRANT ' || quote_ident(login) || ' TO "nightly_gate_owner" WITH ADMIN OPTION';
    END IF;
    /* The job acts as the role of the application, so its new tables have the usual owner. */
    EXECUTE 'ALTER ROLE ' || quote_ident(login) || ' SET role = ' || quote_literal('app');
    /* Settings such as search_path are not inherited. */
    DECLARE
      app_role oid := quote_ident('app')::regrole;
      login_role oid := login::regrole;
    BEGIN
      DECLARE
        setting record;
        change text;
        old_value text;
      BEGIN
        FOR setting IN SELECT name, present, CASE name WHEN 'role' THEN coalesce(nullif(of_app, 'none'), pg_get_userbyid(app_role)) ELSE of_app END AS wanted
        FROM (SELECT lower(name) AS name,
            (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> login_role))[1] AS of_app,
            (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> app_role))[1] AS present
          FROM pg_db_role_setting, unnest(setconfig) WITH ORDINALITY AS entries (entry, place),
            split_part(entry, '=', 1) AS name, substr(entry, length(name) + 2) AS value
          WHERE setrole IN (0, app_role, login_role) AND name <> 'session_authorization'
            AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
          GROUP BY 1 HAVING bool_or(setrole = app_role OR setrole = login_role AND setdatabase <> 0 OR name = 'role')) AS settings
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
            RAISE WARNING USING MESSAGE = concat('fencepost: cannot copy the setting ', setting.name, ' to ', login, ': ', SQLERRM);
          END;
        END LOOP;
      END;
      DECLARE
        setting record;
        old_value text;
        spellings text[];
        different text[];
      BEGIN
        FOR setting IN SELECT name, present, CASE name WHEN 'role' THEN coalesce(nullif(of_app, 'none'), pg_get_userbyid(app_role)) ELSE of_app END AS wanted
        FROM (SELECT lower(name) AS name,
            (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> login_role))[1] AS of_app,
            (array_agg(value ORDER BY setrole DESC, setdatabase DESC, place DESC) FILTER (WHERE setrole <> app_role))[1] AS present
          FROM pg_db_role_setting, unnest(setconfig) WITH ORDINALITY AS entries (entry, place),
            split_part(entry, '=', 1) AS name, substr(entry, length(name) + 2) AS value
          WHERE setrole IN (0, app_role, login_role) AND name <> 'session_authorization'
            AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
          GROUP BY 1 HAVING bool_or(setrole = app_role OR setrole = login_role AND setdatabase <> 0 OR name = 'role')) AS settings
          ORDER BY name
        LOOP
          CONTINUE WHEN setting.wanted IS NOT DISTINCT FROM setting.present
            OR setting.name ~ '^(auto_explain|pgaudit|pg_stat_statements)[.]'
            OR setting.name ~ '^(log_|debug_|track_|enable_|jit|geqo|max_|min_|effective_|temp_|tcp_|wal_|commit_)[a-z_]*$'
            OR setting.name ~ '^[a-z_]*_(messages|timeout|mem|cost)$'
            OR setting.name IN ('application_name', 'compute_query_id', 'default_statistics_target', 'plan_cache_mode');
          IF EXISTS (SELECT FROM pg_settings WHERE lower(name) = setting.name AND context = 'user') THEN
            BEGIN
              old_value := current_setting(setting.name);
              spellings := ARRAY[set_config(setting.name, setting.wanted, true), set_config(setting.name, old_value, true),
                set_config(setting.name, setting.present, true), set_config(setting.name, old_value, true)];
              CONTINUE WHEN spellings[1] = spellings[3];
            EXCEPTION WHEN OTHERS THEN
              NULL;
            END;
          END IF;
          different := different || setting.name;
        END LOOP;
        IF different IS NOT NULL THEN
          RAISE object_not_in_prerequisite_state USING
            MESSAGE = concat('fencepost: the job could see other data than ', app_role::regrole, ', because the login differs from that role in ',
              array_to_string(different, ', ')),
            HINT = 'Apply the script of fencepost guard sql --login as a role that may change these settings. '
              || 'A custom setting needs a superuser, or GRANT SET ON PARAMETER. '
              || 'For a setting of an extension, first call one of its functions in the same session.';
        END IF;
      END;
    END;

    /* Other defaults of the database could lose a rename in a crash, or fail a call that has to wait. */
    ALTER ROLE "nightly_gate" SET synchronous_commit = on;
    ALTER ROLE "nightly_gate" SET default_transaction_isolation = 'read committed';
    ALTER ROLE "nightly_gate" SET statement_timeout = 0;
    IF NOT has_database_privilege('nightly_gate', current_database(), 'CONNECT') THEN
      EXECUTE 'GRANT CONNECT ON DATABASE ' || quote_ident(current_database()) || ' TO "nightly_gate"';
    END IF;
    REVOKE ALL ON ALL ROUTINES IN SCHEMA "nightly_gate" FROM PUBLIC;
    GRANT EXECUTE ON ROUTINE "nightly_gate".take_login, "nightly_gate".rename_login, "nightly_gate".end_sessions, "nightly_gate".raise_mark
      TO "nightly_gate";
    GRANT EXECUTE ON FUNCTION "nightly_gate".fencepost_fence TO "app";
    /* Without these rights, pg_dump would fail. The token is no secret, because all roles can list the names of roles. */
    GRANT USAGE ON SCHEMA "nightly_gate" TO PUBLIC;
    GRANT SELECT ON "nightly_gate".login TO PUBLIC;
    /* The application can put triggers on the marks, so they must be raised with its rights, and not with CREATEROLE. */
    GRANT CREATE ON SCHEMA "nightly_gate" TO "app";
    ALTER FUNCTION "nightly_gate".raise_mark OWNER TO "app";
    REVOKE CREATE ON SCHEMA "nightly_gate" FROM "app";

    IF to_regclass('"fencing"."marks"') IS NULL THEN
      IF gate_schema IS NOT NULL THEN
        RAISE WARNING USING MESSAGE = 'fencepost: the login nightly now uses the new, empty table of marks ' || '"fencing"."marks"',
          HINT = 'If your fenced transactions use another table, apply this again with that --guard-table.';
      END IF;
      IF NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = 'fencing') THEN
        CREATE SCHEMA "fencing" AUTHORIZATION "app";
      ELSIF 'fencing' = 'public' AND NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = to_regnamespace('public')) THEN
        RAISE WARNING USING MESSAGE = 'fencepost: the schema public is no longer empty, so Flyway and Prisma will refuse their first migration',
          HINT = 'Drop the new table, and apply this again with --guard-table fencing.marks. A baseline would skip that migration.';
      END IF;
      /* If possible, the application owns the marks, so that its migrations can change them. */
      IF has_schema_privilege('app', 'fencing', 'CREATE') THEN
        SET LOCAL ROLE "app";
      END IF;
      CREATE TABLE IF NOT EXISTS "fencing"."marks" (
        "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
        "issuer" text COLLATE "C" NOT NULL,
        "token" bigint NOT NULL CHECK ("token" > 0)
      );
      GRANT SELECT, INSERT, UPDATE ON "fencing"."marks" TO "app";
    END IF;
    SET LOCAL ROLE "app";
    /* Stops unless the table of marks is there, and fits. */
    IF to_regclass('"fencing"."marks"') IS NULL THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table of marks ' || '"fencing"."marks"'
        || '; name the one that your programs use with --guard-table, or create it first with --no-triggers';
    END IF;
    IF (SELECT relkind <> 'r' OR relpersistence <> 'p' FROM pg_class WHERE oid = '"fencing"."marks"'::regclass)
      OR EXISTS (SELECT FROM pg_inherits WHERE '"fencing"."marks"'::regclass IN (inhparent, inhrelid)) THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: the table of marks must be a plain, logged table, without partitions or inheritance';
    END IF;
    IF 3 <> (SELECT count(*) FROM pg_attribute WHERE attrelid = '"fencing"."marks"'::regclass AND attnotnull
      AND (attname = 'token' AND atttypid = 'bigint'::regtype OR attname IN ('resource', 'issuer')
      AND atttypid IN ('text'::regtype, 'varchar'::regtype) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation)))
      OR NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"fencing"."marks"'::regclass AND i.indisunique AND i.indimmediate
        AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(DISTINCT a.attnum)
        FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
        LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
        WHERE a.attnotnull AND a.attname IN ('resource') AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
        AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
        WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid))) THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || '"fencing"."marks"' || ' is not a table of marks; it needs the columns and the key that --no-triggers prints';
    END IF;
    IF NOT (has_table_privilege('"fencing"."marks"', 'SELECT') AND has_table_privilege('"fencing"."marks"', 'INSERT')
      AND has_table_privilege('"fencing"."marks"', 'UPDATE')) THEN
      RAISE insufficient_privilege USING MESSAGE = 'fencepost: the role ' || current_user || ' needs SELECT, INSERT and UPDATE on ' || '"fencing"."marks"';
    END IF;
    PERFORM set_config('role', old_role, true);
    IF cardinality(logins) = 0 THEN
      RAISE INFO USING MESSAGE = 'fencepost: created ' || login || '. Give this role and nightly_gate two different SCRAM passwords.';
    END IF;

    FOR item IN SELECT value FROM jsonb_each_text(borrowed) JOIN pg_roles ON rolname = key LOOP
      EXECUTE item.value;
    END LOOP;
  END;

  PERFORM set_config('lock_timeout', old_timeout, true), set_config('client_min_messages', old_messages, true);
  PERFORM set_config('search_path', old_path, true);
EXCEPTION WHEN lock_not_available THEN
  RAISE lock_not_available USING
    MESSAGE = 'fencepost: lock timeout: a long transaction, a dump or another migration uses the tables; nothing has changed, so try again later',
    HINT = 'To wait longer, set lock_timeout first. Other users of the tables then wait, too.';
END
$fencepost1$;
