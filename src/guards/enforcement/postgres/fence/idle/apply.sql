-- Guarantees that the marks have a working trigger with the function of limit_idle_time.sql, which is {body}. It follows
-- ../migration/owned_function.sql for the owner, and ../locks/lock.sql for the locks. Only a missing or broken trigger
-- needs a lock on the marks. The REVOKE keeps other roles from using the function in their own triggers.
--
-- With --no-triggers, {create_marks} creates the table if it is missing.

{create_marks}
IF 3 <> (SELECT count(*) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
  WHERE c.oid = to_regclass(marks) AND relkind IN ('r', 'p') AND attname IN ('resource', 'issuer', 'token')) THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || marks || ' is not a table of marks; name the one that your programs use with --guard-table';
END IF;
IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure(limiter) AND pg_get_userbyid(proowner) <> current_user
  AND proowner <> (SELECT relowner FROM pg_class WHERE oid = marks::regclass)) THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || limiter || '; give it to the owner of the table, or drop it';
END IF;
EXECUTE 'CREATE OR REPLACE FUNCTION ' || limiter || ' RETURNS trigger LANGUAGE plpgsql AS ' || quote_literal({body});
EXECUTE 'ALTER FUNCTION ' || limiter || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = marks::regclass)::regrole::text;
EXECUTE 'REVOKE ALL ON FUNCTION ' || limiter || ' FROM PUBLIC';
IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = marks::regclass AND tgname = '{trigger}' AND tgfoid = limiter::regprocedure
  AND {works}) THEN
  EXECUTE 'LOCK ' || marks || ' IN SHARE UPDATE EXCLUSIVE MODE';
  PERFORM set_config('lock_timeout', '{lock_timeout}', true) WHERE old_timeout = '0';
  EXECUTE 'DROP TRIGGER IF EXISTS {trigger} ON ' || marks;
  EXECUTE 'CREATE TRIGGER {trigger} {when} ON ' || marks
    || ' FOR EACH {each} EXECUTE FUNCTION ' || limiter;
END IF;
