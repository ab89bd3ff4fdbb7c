-- A step of a migration. Removes the requirement from this table only. The function stays if a renamed table still uses
-- it. CASCADE drops the triggers for TRUNCATE of detached partitions.

DROP TRIGGER IF EXISTS zz_fencepost_required_rows ON {table};
DROP TRIGGER IF EXISTS zz_fencepost_required_moves ON {table};
FOR item IN {with_partitions} LOOP
  EXECUTE 'DROP TRIGGER IF EXISTS zz_fencepost_required_truncate ON ' || item.name;
END LOOP;
IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgname = 'zz_fencepost_required_rows' AND tgfoid = to_regprocedure({function_name})) THEN
  DROP FUNCTION IF EXISTS {function} CASCADE;
END IF;
