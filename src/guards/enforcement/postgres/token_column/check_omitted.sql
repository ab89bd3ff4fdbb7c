-- Part of check.sql, for each option that the script omits. ../../omitted_options.rs has the conditions.

IF {condition} THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: {message}';
END IF;
