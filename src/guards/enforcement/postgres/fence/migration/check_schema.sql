-- For a table whose name has no schema. Guarantees that the script protects the table which the session's search path
-- finds. A migration that runs for each tenant would otherwise protect only the table in public, without an error.
--
-- {schema} is an expression for the schema of the script, and {shown_schema} names it inside the literal of the message.

culprit := (SELECT nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
  WHERE relname = {table_name} AND nspname = ANY (old_schemas) ORDER BY array_position(old_schemas, nspname) LIMIT 1);
IF culprit <> {schema} THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: the search path finds ' || {table_name} || ' in the schema ' || culprit
    || ', but this script is for {shown_schema}; name the table as SCHEMA.NAME';
END IF;
