SELECT -- This fails if a tool joins the lines, which would turn the script into a comment.
  0 WHERE 0;
-- fencepost: triggers that refuse stale writes to "accounts".
-- SQLite has one writer at a time, so that refusals are exact whatever the transactions do. These triggers do not bind anyone
-- who may change the schema or the file itself (DROP TRIGGER, PRAGMA writable_schema, a restored copy), nor a program that
-- disables triggers (SQLITE_DBCONFIG_ENABLE_TRIGGER), or writes into a value with sqlite3_blob_write (Python's blobopen).
-- They do not see a row that REPLACE removes because of a unique key that was declared later, or of another row's rowid
-- (also UPDATE OR REPLACE). If a trigger of the table itself updates the table again, it must set the token column, too.
-- A migration that copies the table drops its triggers: apply this script again.
-- The numbers of a refusal are in the error of json_extract, which quotes its argument. With PRAGMA trusted_schema = OFF,
-- SQLite 3.38 to 3.40 forbids that function in triggers, and every write fails: upgrade SQLite, or leave the setting on.
-- Apply: sqlite3 DATABASE < FILE
-- The lines that begin with a dot are for this tool: it stops at the first error, and waits for other writers. Other programs must omit them, and do both by themselves.

.bail on
.timeout 5000
BEGIN IMMEDIATE;

-- Stops here, and changes nothing, unless the table has these columns.
SELECT t."id", t."email", t."fencing_token" FROM "accounts" AS t LIMIT 0;

-- An empty index, for a moment: the catalogue shows the collations of columns nowhere else.
CREATE INDEX "fencepost_accounts_check" ON "accounts" ("id", "email") WHERE 0;

DROP TABLE IF EXISTS temp.fencepost_check;

-- The constraints below check the table. The name of the one that fails says what is wrong.
CREATE TEMP TABLE fencepost_check (
  fault_0 CONSTRAINT "the installed triggers are for another token column; name the column with --token-column" CHECK (NOT fault_0),
  fault_1 CONSTRAINT "the installed triggers are for another key; name its columns with --key" CHECK (NOT fault_1),
  fault_2 CONSTRAINT "the installed triggers refuse equal tokens; repeat --equal-tokens refuse, or pass --equal-tokens allow" CHECK (NOT fault_2),
  fault_3 CONSTRAINT "the token column must be INTEGER NOT NULL and not generated; --add-column creates it" CHECK (NOT fault_3),
  fault_4 CONSTRAINT "a column of the key is generated, so that triggers cannot read it; name another key with --key" CHECK (NOT fault_4),
  fault_5 CONSTRAINT "REPLACE could remove rows by a partial or an expression index, which triggers cannot follow; make it a plain unique index" CHECK (NOT fault_5),
  fault_6 CONSTRAINT "the columns of --key or --unique are not a primary key, nor a unique key" CHECK (NOT fault_6),
  fault_7 CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (NOT fault_7),
  fault_8 CONSTRAINT "a unique index has another collation than its column; declare the collation on the column" CHECK (NOT fault_8),
  fault_9 CONSTRAINT "the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table" CHECK (NOT fault_9));

WITH indexes (name, partial, columns) AS (
  SELECT i.name, i.partial, (SELECT group_concat(coalesce(lower(name), ''), char(10))
      FROM (SELECT name FROM pragma_index_info(i.name, 'main') ORDER BY lower(name)))
    FROM pragma_index_list('accounts', 'main') AS i WHERE i."unique"
  UNION ALL SELECT NULL, 0, lower(name) FROM pragma_table_xinfo('accounts', 'main')
    WHERE pk AND NOT EXISTS (SELECT 1 FROM pragma_index_list('accounts', 'main') WHERE origin = 'pk')),
unique_keys (name, partial, columns) AS (
  SELECT i.name, i.partial AND NOT EXISTS (SELECT 1 FROM main.sqlite_master WHERE type = 'index' AND name = i.name
    AND substr(replace(replace(replace(replace(replace(replace(replace(replace(replace(replace(lower(sql),
        char(9), ''), char(10), ''), char(13), ''), char(32), ''), char(34), ''),
        char(40), ''), char(41), ''), char(91), ''), char(93), ''), char(96), ''),
      -length('where' || i.columns || 'isnotnull')) = 'where' || i.columns || 'isnotnull'), i.columns FROM indexes AS i)
INSERT INTO temp.fencepost_check SELECT
  instr(lower((SELECT sql FROM main.sqlite_master WHERE type = 'trigger' AND name = 'fencepost_accounts_update' COLLATE NOCASE)), 'old."fencing_token"') = 0,
  instr(lower((SELECT sql FROM main.sqlite_master WHERE type = 'trigger' AND name = 'fencepost_accounts_update' COLLATE NOCASE)), '(old."id"') = 0
    OR instr(lower((SELECT sql FROM main.sqlite_master WHERE type = 'trigger' AND name = 'fencepost_accounts_update' COLLATE NOCASE)), 'new."id")') = 0,
  instr(lower((SELECT sql FROM main.sqlite_master WHERE type = 'trigger' AND name = 'fencepost_accounts_update' COLLATE NOCASE)), ' <= old.') > 0,
  NOT EXISTS (SELECT 1 FROM pragma_table_xinfo('accounts', 'main') WHERE name = 'fencing_token' COLLATE NOCASE
    AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull" AND NOT hidden),
  EXISTS (SELECT 1 FROM pragma_table_xinfo('accounts', 'main') WHERE hidden AND name COLLATE NOCASE IN ('id')),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key AND (c.name IS NULL OR i.partial AND i.columns NOT IN (SELECT columns FROM unique_keys WHERE NOT partial))),
  lower('email') NOT IN (SELECT columns FROM unique_keys WHERE NOT partial)
    OR lower('id') NOT IN (SELECT columns FROM unique_keys WHERE NOT partial),
  EXISTS (SELECT 1 FROM unique_keys WHERE columns NOT IN (lower('email'), lower('id'))),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key
    AND upper(c.coll) <> (SELECT upper(coll) FROM pragma_index_xinfo('fencepost_accounts_check', 'main') WHERE cid = c.cid)),
  (SELECT count(*) NOT IN (0, 2) OR total(name COLLATE NOCASE <> CASE cid WHEN 0 THEN 'id' WHEN 1 THEN 'fencing_token' END
    AND name COLLATE NOCASE IN (SELECT name FROM pragma_table_xinfo('accounts', 'main'))) FROM pragma_table_xinfo('fencepost_accounts_marks', 'main'));

DROP TABLE temp.fencepost_check;

DROP INDEX "fencepost_accounts_check";

DROP TRIGGER IF EXISTS "fencepost_accounts_insert";

DROP TRIGGER IF EXISTS "fencepost_accounts_update";

DROP TRIGGER IF EXISTS "fencepost_accounts_named";

DROP TRIGGER IF EXISTS "fencepost_accounts_unnamed";

DROP TRIGGER IF EXISTS "fencepost_accounts_delete";

DROP TRIGGER IF EXISTS "fencepost_accounts_keep";

DROP TRIGGER IF EXISTS "fencepost_accounts_judge";

-- Keeps the marks of deleted rows. Only the triggers write to it.
CREATE TABLE IF NOT EXISTS "fencepost_accounts_marks" AS SELECT "id", "fencing_token" FROM "accounts" LIMIT 0;

-- Gives it the present names and types of these columns, and an index.
CREATE TEMP TABLE fencepost_copy AS SELECT * FROM "fencepost_accounts_marks";

DROP TABLE "fencepost_accounts_marks";

CREATE TABLE IF NOT EXISTS "fencepost_accounts_marks" AS SELECT "id", "fencing_token" FROM "accounts" LIMIT 0;

INSERT INTO "fencepost_accounts_marks" SELECT * FROM temp.fencepost_copy;

DROP TABLE temp.fencepost_copy;

CREATE INDEX "fencepost_accounts_marks_key" ON "fencepost_accounts_marks" ("id");

-- A new row carries a token, or 0 if no holder has written it yet. An INSERT that would remove or find a row
-- (REPLACE, or an upsert, which look alike here) is checked against that row's mark.
CREATE TRIGGER "fencepost_accounts_insert" BEFORE INSERT ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."fencing_token") <> 'integer' OR NEW."fencing_token" < 0;
  INSERT INTO "fencepost_accounts_marks" ("id", "fencing_token") SELECT t."id", t."fencing_token" FROM "accounts" AS t WHERE t."id" = NEW."id"
    AND NOT EXISTS (SELECT 1 FROM "fencepost_accounts_marks" AS m WHERE t."id" IS m."id" AND m."fencing_token" >= t."fencing_token");
  SELECT RAISE(ABORT, 'fencepost: delete refused: with the row, the mark would be forgotten')
    WHERE EXISTS (SELECT 1 FROM "accounts" AS t WHERE t."email" = NEW."email" AND NOT (t."id" IS NEW."id"));
END;

-- Notes about the current UPDATE: whether its statement sets the token column.
CREATE TABLE IF NOT EXISTS "fencepost_accounts_note" (named INTEGER);

-- Fires only for a statement that sets the token column.
CREATE TRIGGER "fencepost_accounts_named" BEFORE UPDATE OF "fencing_token" ON "accounts" FOR EACH ROW
BEGIN
  INSERT INTO "fencepost_accounts_note" (named) VALUES (1);
END;

-- An UPDATE that does not set the token column carries no token, and is refused.
CREATE TRIGGER "fencepost_accounts_unnamed" AFTER UPDATE ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token')
    WHERE (SELECT named FROM "fencepost_accounts_note" ORDER BY rowid DESC LIMIT 1) IS NOT 1;
  DELETE FROM "fencepost_accounts_note" WHERE rowid >= (SELECT max(rowid) FROM "fencepost_accounts_note" WHERE named = 0);
END;

-- Checks each row that an UPDATE changes. One refused row rolls back the whole statement.
CREATE TRIGGER "fencepost_accounts_update" BEFORE UPDATE ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."fencing_token") <> 'integer' OR NEW."fencing_token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (OLD."fencing_token"))
    WHERE NEW."fencing_token" < OLD."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') WHERE NEW."fencing_token" < OLD."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: key change refused: a row stays where its mark is') WHERE NOT (OLD."id" IS NEW."id");
  SELECT RAISE(ABORT, 'fencepost: delete refused: with the row, the mark would be forgotten')
    WHERE EXISTS (SELECT 1 FROM "accounts" AS t WHERE t."email" = NEW."email" AND NOT (t."id" IS OLD."id"));
  INSERT INTO "fencepost_accounts_note" (named) VALUES (0);
END;

-- Keeps the mark of a deleted row.
CREATE TRIGGER "fencepost_accounts_keep" AFTER DELETE ON "accounts" FOR EACH ROW
BEGIN
  INSERT INTO "fencepost_accounts_marks" ("id", "fencing_token") SELECT OLD."id", OLD."fencing_token" WHERE TRUE
    AND NOT EXISTS (SELECT 1 FROM "fencepost_accounts_marks" AS m WHERE OLD."id" IS m."id" AND m."fencing_token" >= OLD."fencing_token");
END;

-- Checks a new row against the mark that was kept of a deleted one. From then on, the row carries the mark.
CREATE TRIGGER "fencepost_accounts_judge" AFTER INSERT ON "accounts" FOR EACH ROW
BEGIN
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (m."fencing_token"))
    FROM "fencepost_accounts_marks" AS m WHERE NEW."id" IS m."id" AND NEW."fencing_token" < m."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "fencepost_accounts_marks" AS m WHERE NEW."id" IS m."id" AND NEW."fencing_token" < m."fencing_token";
  DELETE FROM "fencepost_accounts_marks" WHERE NEW."id" IS "fencepost_accounts_marks"."id";
END;

COMMIT;
