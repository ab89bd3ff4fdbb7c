-- The routines of a fenced login. `fencepost guard login` calls take_login, at the end of this file. Once that returns, no
-- earlier holder of the lock can write through the login, or commit a fenced transaction. It takes three steps:
--
-- 1. rename_login gives the role the new token as its name and the application's present settings, and commits. Earlier
--    holders use only older names.
-- 2. end_sessions ends the sessions that the role already has, and waits for logins in progress and prepared transactions.
-- 3. raise_mark raises the mark of the resource, for programs that fence their transactions instead.
--
-- The first two begin with lock_login, which locks the row with the latest token and refuses a lower one. So a paused
-- caller can neither take the name back, nor end the sessions of its successor.
--
-- {create_fence} creates a copy of ../marks/fence.sql, and {copy_settings} is copy_settings.sql.

/* All databases of a server share its roles, so a call in a copy would end the job of the original. */
CREATE OR REPLACE FUNCTION "{name}_gate".check_database() RETURNS void
  LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
  IF NOT EXISTS (SELECT FROM "{name}_gate".login WHERE database = current_database()) THEN
    RAISE object_not_in_prerequisite_state USING
      MESSAGE = 'fencepost: the login {name} belongs to ' || coalesce('the database ' || (SELECT database FROM "{name}_gate".login), 'another database'),
      HINT = 'In a copy, apply --undo, and choose another name for --login. If the database was renamed or replaced, run this as its '
        || 'administrator: DO $$ BEGIN EXECUTE ''GRANT {name}_gate_owner TO '' || quote_ident(current_user); '
        || 'UPDATE {name}_gate.login SET database = current_database(); '
        || 'EXECUTE ''REVOKE {name}_gate_owner FROM '' || quote_ident(current_user); END $$';
  END IF;
END
$body$;

/* Locks the row until the transaction ends, and refuses a lease that must not get the login. Returns the present name. */
CREATE OR REPLACE FUNCTION "{name}_gate".lock_login(resource text, issuer text, token bigint, patience interval) RETURNS text
  LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
  stored "{name}_gate".login;
  login text;
BEGIN
  PERFORM "{name}_gate".check_database();
  PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM patience))::int::text, true);
  RAISE INFO 'fencepost: waiting for another call of the gate';
  SELECT * INTO STRICT stored FROM "{name}_gate".login FOR UPDATE;
  login := '{name}_' || stored.token;
  IF token IS NULL OR token < 1 THEN
    RAISE USING ERRCODE = 'ZF002', MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  ELSIF resource IS DISTINCT FROM stored.resource THEN
    RAISE USING ERRCODE = 'ZF004',
      MESSAGE = concat('fencepost: the login {name} is for the resource ', to_json(stored.resource), ', not ', to_json(resource)),
      HINT = 'Hold that lock, or undo the login and create it with another --resource.';
  ELSIF issuer IS DISTINCT FROM stored.issuer THEN
    RAISE USING ERRCODE = 'ZF005', MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare',
      DETAIL = concat('The login {name} has the issuer ', to_json(stored.issuer), ', not ', to_json(issuer), '.'),
      HINT = 'Take the lock from that cluster, or undo the login and create it with another --issuer.';
  ELSIF token < stored.token THEN
    RAISE USING ERRCODE = 'ZF001', MESSAGE = 'fencepost: stale fencing token: presented ' || token || ', required ' || (stored.token),
      DETAIL = concat('A newer holder has used ', to_json(resource), '.');
  ELSIF ARRAY(SELECT rolname::text FROM pg_roles WHERE rolname ~ '^{name}_[0-9]+$') <> ARRAY[login] THEN
    RAISE object_not_in_prerequisite_state USING
      MESSAGE = 'fencepost: the role ' || login || ' must exist, and no other role with a name like {name}_NUMBER',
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
CREATE OR REPLACE FUNCTION "{name}_gate".rename_login(resource text, issuer text, token bigint, patience interval) RETURNS text
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
  old_name text := "{name}_gate".lock_login(resource, issuer, token, patience);
  new_name text := '{name}_' || token;
  app_role oid := (SELECT quote_ident(member_of)::regrole FROM "{name}_gate".login);
  login_role oid := old_name::regrole;
BEGIN
  IF new_name <> old_name THEN
    RAISE INFO 'fencepost: waiting for the rename of the role to commit, also on synchronous standbys';
    EXECUTE 'ALTER ROLE ' || quote_ident(old_name) || ' RENAME TO ' || quote_ident(new_name);
    UPDATE "{name}_gate".login SET token = rename_login.token, evicted = false;
  END IF;
  /* The settings of the application may have changed since the last job. */
  {copy_settings}
  RETURN new_name;
END
$body$;

/* Returns false if an earlier call with this token has done this, because a second one would end its own job. */
CREATE OR REPLACE FUNCTION "{name}_gate".end_sessions(resource text, issuer text, token bigint, patience interval) RETURNS boolean
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
DECLARE
  /* A newer holder may have renamed the role since the commit, and its job may be running. */
  login regrole := "{name}_gate".lock_login(resource, issuer, token, patience);
  deadline timestamptz := clock_timestamp() + patience;
  starting text[];
  pending text[];
  awaited text;
  announced text;
BEGIN
  UPDATE "{name}_gate".login AS stored SET evicted = true WHERE NOT evicted AND stored.token = end_sessions.token;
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

{create_fence};

/* This waits for older fenced transactions. It must come last, because a frozen job may have locked the mark. */
CREATE OR REPLACE FUNCTION "{name}_gate".raise_mark() RETURNS void
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $body$
BEGIN
  /* At the commit, a deferred trigger on the marks could have the rights of the gate. */
  SET CONSTRAINTS ALL IMMEDIATE;
  RAISE INFO 'fencepost: waiting for a fenced transaction of an earlier holder to end';
  PERFORM "{name}_gate".fencepost_fence(resource, issuer, token) FROM "{name}_gate".login;
END
$body$;

/* The call of the gate. A procedure that commits cannot have the rights of its owner, so the functions above have them. */
CREATE OR REPLACE PROCEDURE "{name}_gate".take_login(resource text, issuer text, token bigint,
  patience interval DEFAULT '70 seconds', INOUT login text DEFAULT NULL) LANGUAGE plpgsql AS $body$
BEGIN
  login := "{name}_gate".rename_login(resource, issuer, token, patience);
  COMMIT;
  IF "{name}_gate".end_sessions(resource, issuer, token, patience) THEN
    PERFORM "{name}_gate".raise_mark();
  END IF;
  RAISE INFO 'fencepost: waiting for the last commit, also on synchronous standbys';
END
$body$;
