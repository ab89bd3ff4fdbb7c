-- Guarantees that a trigger exists and works, also on all partitions. It leaves a working one alone, so that a later
-- migration locks no table: dropping a trigger would wait even for readers.

IF (SELECT bool_or(tgrelid = {table_class}::regclass) AND bool_and({works})
  FROM pg_trigger WHERE tgname = '{trigger}' AND tgfoid = to_regprocedure({function_name})) IS NOT TRUE THEN
  DROP TRIGGER IF EXISTS {trigger} ON {table};
  CREATE TRIGGER {trigger} {when} ON {table}
    FOR EACH {each} EXECUTE FUNCTION {function};
END IF;
