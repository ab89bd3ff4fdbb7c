-- Part of row_check.sql, with --exempt-columns. Accepts an UPDATE that has changed no protected column. For all other
-- operations, find_changes.sql leaves `changed` NULL, so they continue to the refusal.

{find_changes}
IF changed = '' THEN
  old_path := set_config('search_path', old_path, true);
  RETURN NEW;
END IF;
