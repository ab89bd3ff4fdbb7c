-- Stops a script at a missing table. It comes first, so that later checks can cast the name to regclass.

IF to_regclass({table}) IS NULL THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || {table},
    HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
END IF;
