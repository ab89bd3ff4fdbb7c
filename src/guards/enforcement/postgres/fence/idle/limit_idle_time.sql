-- BEFORE INSERT on the table of marks, for each statement. Guarantees that PostgreSQL ends a fenced transaction which stays
-- idle for the timeout, and so unlocks its marks for the next holder. A holder that is frozen within a statement, or has
-- prepared its transaction, is not idle: see docs/reference/sql.md#what-the-idle-timeout-does-not-end.
--
-- It fires for the statement, because a refused token locks the mark without changing a row. Every fence is an upsert,
-- which would fire a trigger for INSERT OR UPDATE twice. The settings are local, so they end with the transaction, or at a
-- rollback to a savepoint from before the fence. A shorter timeout of the session stays.
--
-- The timeout is in the text of the function, so a change locks no table. examples/recipes/check_fences.sql READS IT FROM
-- THERE. The function has its caller's search path, so it names pg_catalog everywhere.

DECLARE
  setting pg_catalog.text;
BEGIN
  /* The TCP timeout ends a client that stops reading. Only Linux has it, and other systems would log each attempt.
     The usual session has neither timeout, and takes this short path. */
  IF pg_catalog.texteq(pg_catalog.textcat(pg_catalog.current_setting('idle_in_transaction_session_timeout'),
    pg_catalog.current_setting('tcp_user_timeout')), '00') AND pg_catalog.strpos(pg_catalog.version(), 'linux')::boolean THEN
    setting := pg_catalog.set_config('tcp_user_timeout', pg_catalog.set_config('idle_in_transaction_session_timeout', '{millis}ms', true), true);
    RETURN NULL;
  END IF;
  setting := pg_catalog.current_setting('idle_in_transaction_session_timeout');
  IF pg_catalog.texteq(setting, '0') OR pg_catalog.interval_gt(setting::pg_catalog.interval, '{millis}ms') THEN
    setting := pg_catalog.set_config('idle_in_transaction_session_timeout', '{millis}ms', true);
  END IF;
  setting := pg_catalog.current_setting('tcp_user_timeout');
  IF (pg_catalog.texteq(setting, '0') OR pg_catalog.int4gt(setting::pg_catalog.int4, {millis}))
    AND pg_catalog.strpos(pg_catalog.version(), 'linux')::boolean THEN
    setting := pg_catalog.set_config('tcp_user_timeout', '{millis}ms', true);
  END IF;
  RETURN NULL;
END
