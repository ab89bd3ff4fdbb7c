.bail on
.timeout 5000
BEGIN IMMEDIATE;
SELECT t."id", t."fencing_token" FROM "accounts" AS t LIMIT 0;
DROP TABLE IF EXISTS temp.fencepost_check;
CREATE TEMP TABLE fencepost_check (type, unseen, collated,
  CONSTRAINT "the token column must be INTEGER NOT NULL; --add-column creates it" CHECK (type),
  CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (unseen = 0),
  CONSTRAINT "REPLACE could remove rows by a unique index with another collation; make it a UNIQUE constraint of the table" CHECK (collated = 0));
INSERT INTO temp.fencepost_check SELECT
  EXISTS (SELECT 1 FROM pragma_table_xinfo('accounts', 'main') WHERE name = 'fencing_token' COLLATE NOCASE AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull"),
  (SELECT count(*) FROM pragma_index_list('accounts', 'main') AS i WHERE i."unique"
    AND NOT EXISTS (SELECT 1 FROM pragma_index_info(i.name, 'main') WHERE name IS NULL)
    AND (SELECT group_concat(lower(name), char(10)) FROM (SELECT name FROM pragma_index_info(i.name, 'main') ORDER BY lower(name)))
    NOT IN (lower('id')))
  + (SELECT count(*) = 1 AND max(upper(type)) = 'INTEGER' AND max(lower(name)) NOT IN (lower('id')) FROM pragma_table_xinfo('accounts', 'main') WHERE pk > 0),
  (SELECT count(*) FROM pragma_index_list('accounts', 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c
    WHERE i."unique" AND i.origin = 'c' AND c.key AND upper(c.coll) <> 'BINARY');
DROP TABLE temp.fencepost_check;
DROP TRIGGER IF EXISTS "fencepost_accounts_insert";
DROP TRIGGER IF EXISTS "fencepost_accounts_update";
DROP TRIGGER IF EXISTS "fencepost_accounts_named";
DROP TRIGGER IF EXISTS "fencepost_accounts_unnamed";
DROP TRIGGER IF EXISTS "fencepost_accounts_delete";
DROP TRIGGER IF EXISTS "fencepost_accounts_keep";
DROP TRIGGER IF EXISTS "fencepost_accounts_judge";
CREATE TABLE IF NOT EXISTS "fencepost_accounts_marks" AS SELECT "id", "fencing_token" FROM "accounts" LIMIT 0;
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
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE (SELECT named FROM "fencepost_accounts_note" ORDER BY rowid DESC LIMIT 1) IS NOT 1;
  DELETE FROM "fencepost_accounts_note" WHERE rowid >= (SELECT max(rowid) FROM "fencepost_accounts_note" WHERE named = 0);
END;
CREATE TRIGGER "fencepost_accounts_update" BEFORE UPDATE ON "accounts" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."fencing_token") <> 'integer' OR NEW."fencing_token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (OLD."fencing_token")) WHERE NEW."fencing_token" < OLD."fencing_token";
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
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (m."fencing_token")) FROM "fencepost_accounts_marks" AS m WHERE NEW."id" IS m."id" AND NEW."fencing_token" < m."fencing_token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "fencepost_accounts_marks" AS m WHERE NEW."id" IS m."id" AND NEW."fencing_token" < m."fencing_token";
  DELETE FROM "fencepost_accounts_marks" WHERE NEW."id" IS "fencepost_accounts_marks"."id";
END;
COMMIT;
.bail on
.timeout 5000
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS "marks" (
  "resource" TEXT NOT NULL PRIMARY KEY,
  "issuer" TEXT NOT NULL,
  "token" INTEGER NOT NULL CHECK ("token" > 0)
) STRICT, WITHOUT ROWID;
SELECT t."resource", t."issuer", t."token" FROM "marks" AS t LIMIT 0;
DROP TABLE IF EXISTS temp.fencepost_check;
CREATE TEMP TABLE fencepost_check (type, unseen, collated,
  CONSTRAINT "the token column must be INTEGER NOT NULL; --add-column creates it" CHECK (type),
  CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (unseen = 0),
  CONSTRAINT "REPLACE could remove rows by a unique index with another collation; make it a UNIQUE constraint of the table" CHECK (collated = 0));
INSERT INTO temp.fencepost_check SELECT
  EXISTS (SELECT 1 FROM pragma_table_xinfo('marks', 'main') WHERE name = 'token' COLLATE NOCASE AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull"),
  (SELECT count(*) FROM pragma_index_list('marks', 'main') AS i WHERE i."unique"
    AND NOT EXISTS (SELECT 1 FROM pragma_index_info(i.name, 'main') WHERE name IS NULL)
    AND (SELECT group_concat(lower(name), char(10)) FROM (SELECT name FROM pragma_index_info(i.name, 'main') ORDER BY lower(name)))
    NOT IN (lower('resource')))
  + (SELECT count(*) = 1 AND max(upper(type)) = 'INTEGER' AND max(lower(name)) NOT IN (lower('resource')) FROM pragma_table_xinfo('marks', 'main') WHERE pk > 0),
  (SELECT count(*) FROM pragma_index_list('marks', 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c
    WHERE i."unique" AND i.origin = 'c' AND c.key AND upper(c.coll) <> 'BINARY');
DROP TABLE temp.fencepost_check;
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
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (t."token")) FROM "marks" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "marks" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
  SELECT RAISE(ABORT, 'fencepost: issuer change refused: tokens of two issuers do not compare') WHERE EXISTS (SELECT 1 FROM "marks" AS t WHERE t."resource" = NEW."resource" AND NOT (t."issuer" IS NEW."issuer"));
END;
CREATE TABLE IF NOT EXISTS "fencepost_marks_note" (named INTEGER);
CREATE TRIGGER "fencepost_marks_named" BEFORE UPDATE OF "token" ON "marks" FOR EACH ROW
BEGIN
  INSERT INTO "fencepost_marks_note" (named) VALUES (1);
END;
CREATE TRIGGER "fencepost_marks_unnamed" AFTER UPDATE ON "marks" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE (SELECT named FROM "fencepost_marks_note" ORDER BY rowid DESC LIMIT 1) IS NOT 1;
  DELETE FROM "fencepost_marks_note" WHERE rowid >= (SELECT max(rowid) FROM "fencepost_marks_note" WHERE named = 0);
END;
CREATE TRIGGER "fencepost_marks_update" BEFORE UPDATE ON "marks" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."token") <> 'integer' OR NEW."token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (OLD."token")) WHERE NEW."token" < OLD."token";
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
DROP TABLE IF EXISTS temp.fencepost_check;
CREATE TEMP TABLE fencepost_check (type, unseen, collated,
  CONSTRAINT "the token column must be INTEGER NOT NULL; --add-column creates it" CHECK (type),
  CONSTRAINT "REPLACE could remove rows by a unique key that is not named by --key or --unique" CHECK (unseen = 0),
  CONSTRAINT "REPLACE could remove rows by a unique index with another collation; make it a UNIQUE constraint of the table" CHECK (collated = 0));
INSERT INTO temp.fencepost_check SELECT
  EXISTS (SELECT 1 FROM pragma_table_xinfo('grants', 'main') WHERE name = 'token' COLLATE NOCASE AND upper(type) IN ('INTEGER', 'INT', 'BIGINT') AND "notnull"),
  (SELECT count(*) FROM pragma_index_list('grants', 'main') AS i WHERE i."unique"
    AND NOT EXISTS (SELECT 1 FROM pragma_index_info(i.name, 'main') WHERE name IS NULL)
    AND (SELECT group_concat(lower(name), char(10)) FROM (SELECT name FROM pragma_index_info(i.name, 'main') ORDER BY lower(name)))
    NOT IN (lower('resource')))
  + (SELECT count(*) = 1 AND max(upper(type)) = 'INTEGER' AND max(lower(name)) NOT IN (lower('resource')) FROM pragma_table_xinfo('grants', 'main') WHERE pk > 0),
  (SELECT count(*) FROM pragma_index_list('grants', 'main') AS i, pragma_index_xinfo(i.name, 'main') AS c
    WHERE i."unique" AND i.origin = 'c' AND c.key AND upper(c.coll) <> 'BINARY');
DROP TABLE temp.fencepost_check;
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
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (t."token")) FROM "grants" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') FROM "grants" AS t WHERE t."resource" = NEW."resource" AND NEW."token" < t."token";
END;
CREATE TRIGGER "fencepost_grants_update" BEFORE UPDATE ON "grants" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: no fencing token: a write must set the token column to its token') WHERE typeof(NEW."token") <> 'integer' OR NEW."token" < 0;
  SELECT json_extract('{}', 'fencepost: stale fencing token: presented ' || NEW."token" || ', required ' || (OLD."token")) WHERE NEW."token" < OLD."token";
  SELECT RAISE(ABORT, 'fencepost: stale fencing token') WHERE NEW."token" < OLD."token";
  SELECT RAISE(ABORT, 'fencepost: key change refused: a row stays where its mark is') WHERE NOT (OLD."resource" IS NEW."resource");
END;
CREATE TRIGGER "fencepost_grants_delete" BEFORE DELETE ON "grants" FOR EACH ROW
BEGIN
  SELECT RAISE(ABORT, 'fencepost: delete refused: with the row, the mark would be forgotten') WHERE TRUE;
END;
COMMIT;
