-- Part of row_check.sql, with --exempt-inserts. Accepts every new row. An upsert that finds a row is still checked,
-- because it fires the AFTER trigger as an UPDATE.

IF pg_catalog.texteq(TG_OP, 'INSERT') THEN
  RETURN NEW;
END IF;
