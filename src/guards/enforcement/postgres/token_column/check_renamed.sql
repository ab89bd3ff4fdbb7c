-- Part of check.sql, with --deletes keep-mark. The marks of a renamed table still have its old name, so the script
-- would start again with none. The trigger follows the rename, and so shows that there must be marks somewhere.

IF to_regclass({marks}) IS NULL
  AND EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = {table}::regclass AND tgname = 'zz_fencepost_6_keep') THEN
  RAISE EXCEPTION USING MESSAGE = 'fencepost: the table of marks is not ' || {marks} || '; if the table was renamed or moved, do the same with its marks'
    || ', and otherwise apply the script of --undo first';
END IF;
