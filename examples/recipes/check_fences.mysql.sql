-- Fails unless each of these tables has a required fence. It changes nothing. docs/guards/required-fence-mysql.md has its uses.
-- Only an account with the privilege TRIGGER sees the triggers, here as in mysqldump.
SET @fencepost_marks = 'fencing_marks', @fencepost_tables = '[{"table": "accounts", "exempt_inserts": false}]';

-- Outside a procedure, MySQL cannot raise an error on a condition. UUID_TO_BIN fails with any text, and prints it.
DO UUID_TO_BIN((
  WITH expected (name, exempts_inserts, kind) AS (
    SELECT CAST(name AS BINARY), exempts_inserts, 'data' FROM JSON_TABLE(@fencepost_tables, '$[*]' COLUMNS (
      name VARCHAR(64) CHARACTER SET utf8mb4 PATH '$.table' ERROR ON EMPTY,
      exempts_inserts BOOL PATH '$.exempt_inserts' DEFAULT 'false' ON EMPTY)) AS tables
    UNION ALL SELECT CAST(CONVERT(@fencepost_marks USING utf8mb4) AS BINARY), FALSE, 'marks'
    UNION ALL SELECT CAST('fencepost_notes' AS BINARY), FALSE, 'notes'
  ), needed (kind, moment, text) AS (
    VALUES ROW('data', 'BEFORE UPDATE', 'ZF006'), ROW('data', 'AFTER UPDATE', 'ZF006'),
      ROW('data', 'BEFORE DELETE', 'ZF006'), ROW('data', 'AFTER INSERT', 'ZF006'),
      ROW('marks', 'AFTER UPDATE', 'fencepost_notes'), ROW('marks', 'BEFORE DELETE', 'ZF003')
  ), problems (name, kind, problem) AS (
    SELECT name, kind, 'it is missing, or not InnoDB' FROM expected WHERE NOT EXISTS (
      SELECT 1 FROM information_schema.tables
      WHERE table_schema = DATABASE() AND CAST(table_name AS BINARY) = name AND engine = 'InnoDB')
    UNION ALL
    SELECT name, kind, 'triggers are missing, or this account lacks the privilege TRIGGER' FROM expected JOIN needed USING (kind)
    WHERE NOT (exempts_inserts AND moment = 'AFTER INSERT') AND NOT EXISTS (
      SELECT 1 FROM information_schema.triggers
      WHERE trigger_schema = DATABASE() AND CAST(event_object_table AS BINARY) = name
        AND CAST(CONCAT(action_timing, ' ', event_manipulation) AS BINARY) = moment AND LOCATE(text, CAST(action_statement AS BINARY)))
    UNION ALL
    SELECT name, kind, 'a foreign key with CASCADE or SET NULL bypasses its triggers' FROM expected
    JOIN information_schema.referential_constraints ON constraint_schema = DATABASE() AND CAST(table_name AS BINARY) = name
    WHERE delete_rule IN ('CASCADE', 'SET NULL') OR update_rule IN ('CASCADE', 'SET NULL')
  )
  SELECT CONCAT('broken fence on ', CONVERT(name USING utf8mb4), ': ', problem) FROM problems ORDER BY kind, name, problem LIMIT 1
));
