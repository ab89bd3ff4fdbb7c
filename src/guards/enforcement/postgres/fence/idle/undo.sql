-- Removes the timeout, whatever it was, and keeps the marks. It takes its locks as ../locks/lock.sql does.

IF to_regclass(marks) IS NULL THEN
  RAISE WARNING USING MESSAGE = 'fencepost: there is no table ' || marks || '; names are case-sensitive';
ELSE
  EXECUTE 'LOCK ' || marks || ' IN SHARE UPDATE EXCLUSIVE MODE';
  PERFORM set_config('lock_timeout', '{lock_timeout}', true) WHERE old_timeout = '0';
  EXECUTE 'DROP TRIGGER IF EXISTS {trigger} ON ' || marks;
END IF;
EXECUTE 'DROP FUNCTION IF EXISTS ' || limiter;
