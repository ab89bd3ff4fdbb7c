SELECT -- This fails if a tool joins the lines, which would turn the script into a comment.
  0 WHERE 0;
.bail on
.timeout 5000
BEGIN IMMEDIATE;
SELECT t."id", t."fencing_token" FROM "accounts" AS t LIMIT 0;
CREATE INDEX "fencepost_accounts_check" ON "accounts" ("id") WHERE 0;
DROP TABLE IF EXISTS temp.fencepost_check;
CREATE TEMP TABLE fencepost_check (
  fault_0 CONSTRAINT "the token column must be INTEGER NOT NULL and not generated; --add-column creates it" CHECK (NOT fault_0),
  fault_1 CONSTRAINT "a column of the key is generated, so that triggers cannot read it; name another key with --key" CHECK (NOT fault_1),
  fault_2 CONSTRAINT "REPLACE could remove rows by a partial or an expression index, which triggers cannot follow; make it a plain unique index" CHECK (NOT fault_2),
  fault_3 CONSTRAINT "the columns of --key or --unique are not a primary key, nor a unique key" CHECK (NOT fault_3),
  fault_4 CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (NOT fault_4),
  fault_5 CONSTRAINT "a unique index has another collation than its column; declare the collation on the column" CHECK (NOT fault_5),
  fault_6 CONSTRAINT "the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table" CHECK (NOT fault_6));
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
  NOT EXISTS (SELECT 1 FROM pragma_table_xinfo('accounts', 'main') WHERE name = 'fencing_token' COLLATE NOCASE
    AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull" AND NOT hidden),
  EXISTS (SELECT 1 FROM pragma_table_xinfo('accounts', 'main') WHERE hidden AND name COLLATE NOCASE IN ('id')),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key AND (c.name IS NULL OR i.partial AND i.columns NOT IN (SELECT columns FROM unique_keys WHERE NOT partial))),
  lower('id') NOT IN (SELECT columns FROM unique_keys WHERE NOT partial),
  EXISTS (SELECT 1 FROM unique_keys WHERE columns NOT IN (lower('id'))),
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
CREATE TABLE IF NOT EXISTS "fencepost_accounts_marks" AS SELECT "id", "fencing_token" FROM "accounts" LIMIT 0;
CREATE TEMP TABLE fencepost_copy AS SELECT * FROM "fencepost_accounts_marks";
DROP TABLE "fencepost_accounts_marks";
CREATE TABLE IF NOT EXISTS "fencepost_accounts_marks" AS SELECT "id", "fencing_token" FROM "accounts" LIMIT 0;
INSERT INTO "fencepost_accounts_marks" SELECT * FROM temp.fencepost_copy;
DROP TABLE temp.fencepost_copy;
CREATE INDEX "fencepost_accounts_marks_key" ON "fencepost_accounts_marks" ("id");
CREATE TRIGGER "fencepost_accounts_insert" BEFORE INSERT ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."fencing_token") <> 'integer' OR NEW."fencing_token" < 0;
  INSERT INTO "fencepost_accounts_marks" ("id", "fencing_token") SELECT t."id", t."fencing_token" FROM "accounts" AS t WHERE t."id" = NEW."id"
    AND NOT EXISTS (SELECT 1 FROM "fencepost_accounts_marks" AS m WHERE t."id" IS m."id" AND m."fencing_token" >= t."fencing_token");
END;
CREATE TABLE IF NOT EXISTS "fencepost_accounts_note" (named INTEGER);
CREATE TRIGGER "fencepost_accounts_named" BEFORE UPDATE OF "fencing_token" ON "accounts" FOR EACH ROW
BEGIN
  INSERT INTO "fencepost_accounts_note" (named) VALUES (1);
END;
CREATE TRIGGER "fencepost_accounts_unnamed" AFTER UPDATE ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token')
    WHERE (SELECT named FROM "fencepost_accounts_note" ORDER BY rowid DESC LIMIT 1) IS NOT 1;
  DELETE FROM "fencepost_accounts_note" WHERE rowid >= (SELECT max(rowid) FROM "fencepost_accounts_note" WHERE named = 0);
END;
CREATE TRIGGER "fencepost_accounts_update" BEFORE UPDATE ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."fencing_token") <> 'integer' OR NEW."fencing_token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (OLD."fencing_token"))
    WHERE NEW."fencing_token" < OLD."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') WHERE NEW."fencing_token" < OLD."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: key change refused: a row stays where its mark is') WHERE NOT (OLD."id" IS NEW."id");
  INSERT INTO "fencepost_accounts_note" (named) VALUES (0);
END;
CREATE TRIGGER "fencepost_accounts_keep" AFTER DELETE ON "accounts" FOR EACH ROW
BEGIN
  INSERT INTO "fencepost_accounts_marks" ("id", "fencing_token") SELECT OLD."id", OLD."fencing_token" WHERE TRUE
    AND NOT EXISTS (SELECT 1 FROM "fencepost_accounts_marks" AS m WHERE OLD."id" IS m."id" AND m."fencing_token" >= OLD."fencing_token");
END;
CREATE TRIGGER "fencepost_accounts_judge" AFTER INSERT ON "accounts" FOR EACH ROW
BEGIN
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (m."fencing_token"))
    FROM "fencepost_accounts_marks" AS m WHERE NEW."id" IS m."id" AND NEW."fencing_token" < m."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "fencepost_accounts_marks" AS m WHERE NEW."id" IS m."id" AND NEW."fencing_token" < m."fencing_token";
  DELETE FROM "fencepost_accounts_marks" WHERE NEW."id" IS "fencepost_accounts_marks"."id";
END;
COMMIT;
SELECT -- This fails if a tool joins the lines, which would turn the script into a comment.
  0 WHERE 0;
.bail on
.timeout 5000
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS "marks" (
  "resource" TEXT NOT NULL PRIMARY KEY,
  "issuer" TEXT NOT NULL,
  "token" INTEGER NOT NULL CHECK ("token" > 0)
) STRICT, WITHOUT ROWID;
SELECT t."resource", t."issuer", t."token" FROM "marks" AS t LIMIT 0;
CREATE INDEX "fencepost_marks_check" ON "marks" ("resource") WHERE 0;
DROP TABLE IF EXISTS temp.fencepost_check;
CREATE TEMP TABLE fencepost_check (
  fault_0 CONSTRAINT "the token column must be INTEGER NOT NULL and not generated; --add-column creates it" CHECK (NOT fault_0),
  fault_1 CONSTRAINT "a column of the key is generated, so that triggers cannot read it; name another key with --key" CHECK (NOT fault_1),
  fault_2 CONSTRAINT "REPLACE could remove rows by a partial or an expression index, which triggers cannot follow; make it a plain unique index" CHECK (NOT fault_2),
  fault_3 CONSTRAINT "the columns of --key or --unique are not a primary key, nor a unique key" CHECK (NOT fault_3),
  fault_4 CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (NOT fault_4),
  fault_5 CONSTRAINT "a unique index has another collation than its column; declare the collation on the column" CHECK (NOT fault_5));
WITH indexes (name, partial, columns) AS (
  SELECT i.name, i.partial, (SELECT group_concat(coalesce(lower(name), ''), char(10))
      FROM (SELECT name FROM pragma_index_info(i.name, 'main') ORDER BY lower(name)))
    FROM pragma_index_list('marks', 'main') AS i WHERE i."unique"
  UNION ALL SELECT NULL, 0, lower(name) FROM pragma_table_xinfo('marks', 'main')
    WHERE pk AND NOT EXISTS (SELECT 1 FROM pragma_index_list('marks', 'main') WHERE origin = 'pk')),
unique_keys (name, partial, columns) AS (
  SELECT i.name, i.partial AND NOT EXISTS (SELECT 1 FROM main.sqlite_master WHERE type = 'index' AND name = i.name
    AND substr(replace(replace(replace(replace(replace(replace(replace(replace(replace(replace(lower(sql),
        char(9), ''), char(10), ''), char(13), ''), char(32), ''), char(34), ''),
        char(40), ''), char(41), ''), char(91), ''), char(93), ''), char(96), ''),
      -length('where' || i.columns || 'isnotnull')) = 'where' || i.columns || 'isnotnull'), i.columns FROM indexes AS i)
INSERT INTO temp.fencepost_check SELECT
  NOT EXISTS (SELECT 1 FROM pragma_table_xinfo('marks', 'main') WHERE name = 'token' COLLATE NOCASE
    AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull" AND NOT hidden),
  EXISTS (SELECT 1 FROM pragma_table_xinfo('marks', 'main') WHERE hidden AND name COLLATE NOCASE IN ('resource')),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key AND (c.name IS NULL OR i.partial AND i.columns NOT IN (SELECT columns FROM unique_keys WHERE NOT partial))),
  lower('resource') NOT IN (SELECT columns FROM unique_keys WHERE NOT partial),
  EXISTS (SELECT 1 FROM unique_keys WHERE columns NOT IN (lower('resource'))),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key
    AND upper(c.coll) <> (SELECT upper(coll) FROM pragma_index_xinfo('fencepost_marks_check', 'main') WHERE cid = c.cid));
DROP TABLE temp.fencepost_check;
DROP INDEX "fencepost_marks_check";
DROP TRIGGER IF EXISTS "fencepost_marks_insert";
DROP TRIGGER IF EXISTS "fencepost_marks_update";
DROP TRIGGER IF EXISTS "fencepost_marks_named";
DROP TRIGGER IF EXISTS "fencepost_marks_unnamed";
DROP TRIGGER IF EXISTS "fencepost_marks_delete";
DROP TRIGGER IF EXISTS "fencepost_marks_keep";
DROP TRIGGER IF EXISTS "fencepost_marks_judge";
CREATE TRIGGER "fencepost_marks_insert" BEFORE INSERT ON "marks" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."token") <> 'integer' OR NEW."token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (t."token"))
    FROM "marks" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "marks" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
  SELECT RAISE(ABORT, 'fencepost: issuer change refused: tokens of two issuers do not compare')
    WHERE EXISTS (SELECT 1 FROM "marks" AS t WHERE t."resource" = NEW."resource" AND NOT (t."issuer" IS NEW."issuer"));
END;
CREATE TABLE IF NOT EXISTS "fencepost_marks_note" (named INTEGER);
CREATE TRIGGER "fencepost_marks_named" BEFORE UPDATE OF "token" ON "marks" FOR EACH ROW
BEGIN
  INSERT INTO "fencepost_marks_note" (named) VALUES (1);
END;
CREATE TRIGGER "fencepost_marks_unnamed" AFTER UPDATE ON "marks" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token')
    WHERE (SELECT named FROM "fencepost_marks_note" ORDER BY rowid DESC LIMIT 1) IS NOT 1;
  DELETE FROM "fencepost_marks_note" WHERE rowid >= (SELECT max(rowid) FROM "fencepost_marks_note" WHERE named = 0);
END;
CREATE TRIGGER "fencepost_marks_update" BEFORE UPDATE ON "marks" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."token") <> 'integer' OR NEW."token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (OLD."token"))
    WHERE NEW."token" < OLD."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') WHERE NEW."token" < OLD."token";
  SELECT RAISE(ABORT, 'fencepost: key change refused: a row stays where its mark is') WHERE NOT (OLD."resource" IS NEW."resource");
  SELECT RAISE(ABORT, 'fencepost: issuer change refused: tokens of two issuers do not compare') WHERE NOT (OLD."issuer" IS NEW."issuer");
  INSERT INTO "fencepost_marks_note" (named) VALUES (0);
END;
CREATE TRIGGER "fencepost_marks_delete" BEFORE DELETE ON "marks" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: delete refused: with the row, the mark would be forgotten') WHERE TRUE;
END;
COMMIT;
SELECT -- This fails if a tool joins the lines, which would turn the script into a comment.
  0 WHERE 0;
.bail on
.timeout 5000
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS "grants" (
  "resource" TEXT NOT NULL PRIMARY KEY,
  "holder" TEXT NOT NULL,
  "token" INTEGER NOT NULL CHECK ("token" > 0),
  "expires_at_us" INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
SELECT t."resource", t."token" FROM "grants" AS t LIMIT 0;
CREATE INDEX "fencepost_grants_check" ON "grants" ("resource") WHERE 0;
DROP TABLE IF EXISTS temp.fencepost_check;
CREATE TEMP TABLE fencepost_check (
  fault_0 CONSTRAINT "the token column must be INTEGER NOT NULL and not generated; --add-column creates it" CHECK (NOT fault_0),
  fault_1 CONSTRAINT "a column of the key is generated, so that triggers cannot read it; name another key with --key" CHECK (NOT fault_1),
  fault_2 CONSTRAINT "REPLACE could remove rows by a partial or an expression index, which triggers cannot follow; make it a plain unique index" CHECK (NOT fault_2),
  fault_3 CONSTRAINT "the columns of --key or --unique are not a primary key, nor a unique key" CHECK (NOT fault_3),
  fault_4 CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (NOT fault_4),
  fault_5 CONSTRAINT "a unique index has another collation than its column; declare the collation on the column" CHECK (NOT fault_5));
WITH indexes (name, partial, columns) AS (
  SELECT i.name, i.partial, (SELECT group_concat(coalesce(lower(name), ''), char(10))
      FROM (SELECT name FROM pragma_index_info(i.name, 'main') ORDER BY lower(name)))
    FROM pragma_index_list('grants', 'main') AS i WHERE i."unique"
  UNION ALL SELECT NULL, 0, lower(name) FROM pragma_table_xinfo('grants', 'main')
    WHERE pk AND NOT EXISTS (SELECT 1 FROM pragma_index_list('grants', 'main') WHERE origin = 'pk')),
unique_keys (name, partial, columns) AS (
  SELECT i.name, i.partial AND NOT EXISTS (SELECT 1 FROM main.sqlite_master WHERE type = 'index' AND name = i.name
    AND substr(replace(replace(replace(replace(replace(replace(replace(replace(replace(replace(lower(sql),
        char(9), ''), char(10), ''), char(13), ''), char(32), ''), char(34), ''),
        char(40), ''), char(41), ''), char(91), ''), char(93), ''), char(96), ''),
      -length('where' || i.columns || 'isnotnull')) = 'where' || i.columns || 'isnotnull'), i.columns FROM indexes AS i)
INSERT INTO temp.fencepost_check SELECT
  NOT EXISTS (SELECT 1 FROM pragma_table_xinfo('grants', 'main') WHERE name = 'token' COLLATE NOCASE
    AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull" AND NOT hidden),
  EXISTS (SELECT 1 FROM pragma_table_xinfo('grants', 'main') WHERE hidden AND name COLLATE NOCASE IN ('resource')),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key AND (c.name IS NULL OR i.partial AND i.columns NOT IN (SELECT columns FROM unique_keys WHERE NOT partial))),
  lower('resource') NOT IN (SELECT columns FROM unique_keys WHERE NOT partial),
  EXISTS (SELECT 1 FROM unique_keys WHERE columns NOT IN (lower('resource'))),
  EXISTS (SELECT 1 FROM unique_keys AS i, pragma_index_xinfo(i.name, 'main') AS c WHERE c.key
    AND upper(c.coll) <> (SELECT upper(coll) FROM pragma_index_xinfo('fencepost_grants_check', 'main') WHERE cid = c.cid));
DROP TABLE temp.fencepost_check;
DROP INDEX "fencepost_grants_check";
DROP TRIGGER IF EXISTS "fencepost_grants_insert";
DROP TRIGGER IF EXISTS "fencepost_grants_update";
DROP TRIGGER IF EXISTS "fencepost_grants_named";
DROP TRIGGER IF EXISTS "fencepost_grants_unnamed";
DROP TRIGGER IF EXISTS "fencepost_grants_delete";
DROP TRIGGER IF EXISTS "fencepost_grants_keep";
DROP TRIGGER IF EXISTS "fencepost_grants_judge";
CREATE TRIGGER "fencepost_grants_insert" BEFORE INSERT ON "grants" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."token") <> 'integer' OR NEW."token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (t."token"))
    FROM "grants" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "grants" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
END;
CREATE TRIGGER "fencepost_grants_update" BEFORE UPDATE ON "grants" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."token") <> 'integer' OR NEW."token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (OLD."token"))
    WHERE NEW."token" < OLD."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') WHERE NEW."token" < OLD."token";
  SELECT RAISE(ABORT, 'fencepost: key change refused: a row stays where its mark is') WHERE NOT (OLD."resource" IS NEW."resource");
END;
CREATE TRIGGER "fencepost_grants_delete" BEFORE DELETE ON "grants" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: delete refused: with the row, the mark would be forgotten') WHERE TRUE;
END;
COMMIT;
