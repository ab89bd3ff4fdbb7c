/* fencepost: end a fenced transaction that is idle for 30000 ms, so that a frozen holder cannot block the others.
   The holder loses its connection, and none of its writes commit. A shorter timeout of the session still applies.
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
    marks_schema pg_catalog.text := coalesce(old_schemas[1], 'public');
    marks pg_catalog.text := quote_ident(marks_schema) || '.' || quote_ident('fencing_marks');
    limiter pg_catalog.text := quote_ident(marks_schema) || '.' || quote_ident('fencepost_fencing_marks_idle') || '()';
  BEGIN
    PERFORM pg_advisory_xact_lock(hashtext('fencepost marks'));
    culprit := (SELECT nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
      WHERE relname = 'fencing_marks' AND nspname = ANY (old_schemas) ORDER BY array_position(old_schemas, nspname) LIMIT 1);
    IF culprit <> marks_schema THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: the search path finds ' || 'fencing_marks' || ' in the schema ' || culprit
        || ', but this script is for ' || marks_schema || '; name the table as SCHEMA.NAME';
    END IF;
    EXECUTE 'CREATE TABLE IF NOT EXISTS ' || marks || ' (
      "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
      "issuer" text COLLATE "C" NOT NULL,
      "token" bigint NOT NULL CHECK ("token" > 0)
    )';
    IF 3 <> (SELECT count(*) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
      WHERE c.oid = to_regclass(marks) AND relkind IN ('r', 'p') AND attname IN ('resource', 'issuer', 'token')) THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || marks || ' is not a table of marks; name the one that your programs use with --guard-table';
    END IF;
    IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure(limiter) AND pg_get_userbyid(proowner) <> current_user
      AND proowner <> (SELECT relowner FROM pg_class WHERE oid = marks::regclass)) THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || limiter || '; give it to the owner of the table, or drop it';
    END IF;
    EXECUTE 'CREATE OR REPLACE FUNCTION ' || limiter || ' RETURNS trigger LANGUAGE plpgsql AS ' || quote_literal($fencepost$
    DECLARE
      setting pg_catalog.text;
    BEGIN
      /* The TCP timeout ends a client that stops reading. Only Linux has it, and other systems would log each attempt.
         The usual session has neither timeout, and takes this short path. */
      IF pg_catalog.texteq(pg_catalog.textcat(pg_catalog.current_setting('idle_in_transaction_session_timeout'),
        pg_catalog.current_setting('tcp_user_timeout')), '00') AND pg_catalog.strpos(pg_catalog.version(), 'linux')::boolean THEN
        setting := pg_catalog.set_config('tcp_user_timeout', pg_catalog.set_config('idle_in_transaction_session_timeout', '30000ms', true), true);
        RETURN NULL;
      END IF;
      setting := pg_catalog.current_setting('idle_in_transaction_session_timeout');
      IF pg_catalog.texteq(setting, '0') OR pg_catalog.interval_gt(setting::pg_catalog.interval, '30000ms') THEN
        setting := pg_catalog.set_config('idle_in_transaction_session_timeout', '30000ms', true);
      END IF;
      setting := pg_catalog.current_setting('tcp_user_timeout');
      IF (pg_catalog.texteq(setting, '0') OR pg_catalog.int4gt(setting::pg_catalog.int4, 30000))
        AND pg_catalog.strpos(pg_catalog.version(), 'linux')::boolean THEN
        setting := pg_catalog.set_config('tcp_user_timeout', '30000ms', true);
      END IF;
      RETURN NULL;
    END
    $fencepost$);
    EXECUTE 'ALTER FUNCTION ' || limiter || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = marks::regclass)::regrole::text;
    EXECUTE 'REVOKE ALL ON FUNCTION ' || limiter || ' FROM PUBLIC';
    IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = marks::regclass AND tgname = 'zz_fencepost_marks_idle' AND tgfoid = limiter::regprocedure
      AND tgenabled IN ('O', 'A') AND tgtype = 6 AND cardinality(tgattr) = 0 AND tgqual IS NULL) THEN
      EXECUTE 'LOCK ' || marks || ' IN SHARE UPDATE EXCLUSIVE MODE';
      PERFORM set_config('lock_timeout', '500ms', true) WHERE old_timeout = '0';
      EXECUTE 'DROP TRIGGER IF EXISTS zz_fencepost_marks_idle ON ' || marks;
      EXECUTE 'CREATE TRIGGER zz_fencepost_marks_idle BEFORE INSERT ON ' || marks
        || ' FOR EACH STATEMENT EXECUTE FUNCTION ' || limiter;
    END IF;
  END;

  PERFORM set_config('lock_timeout', old_timeout, true), set_config('client_min_messages', old_messages, true);
  PERFORM set_config('search_path', old_path, true);
EXCEPTION WHEN lock_not_available THEN
  RAISE lock_not_available USING
    MESSAGE = 'fencepost: lock timeout: a long transaction, a dump or another migration uses the tables; nothing has changed, so try again later',
    HINT = 'To wait longer, set lock_timeout first. Other users of the tables then wait, too.';
END
$fencepost1$;
