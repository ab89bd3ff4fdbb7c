-- Part of insert.sql, with --deletes keep-mark. Does for the row t, which has the same key, what keep.sql does for a
-- deleted row. judge.sql then checks the new row against this mark.

INSERT INTO {marks} ({key}, {token}) SELECT {replaced_key}, t.{token} FROM {table} AS t WHERE {same_key}
  AND NOT EXISTS (SELECT 1 FROM {marks} AS m WHERE {mark_has_key} AND m.{token} >= t.{token});
