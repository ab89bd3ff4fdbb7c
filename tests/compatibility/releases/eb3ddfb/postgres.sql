BEGIN;
SET LOCAL client_min_messages = warning;
SET LOCAL search_path = pg_catalog, pg_temp;
DO $fencepost$
BEGIN
  IF to_regclass('"public"."accounts"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."accounts"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."accounts"'::regclass
    AND attname = 'id' AND NOT attisdropped AND attnum > 0) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'id' || ' of the table does not exist; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."accounts"'::regclass
    AND attname = 'fencing_token' AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'fencing_token' || ' of the table must exist, as bigint NOT NULL, to carry the token; --add-column creates it';
  END IF;
  IF (SELECT relpersistence FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass) <> 'p' THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the table is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."accounts"'::regclass AND i.indisunique AND i.indimmediate
    AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(*) FROM pg_catalog.pg_attribute a
    WHERE a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey) AND a.attnotnull AND a.attname IN ('id'))) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass) AND pronargs = 0
    AND proname IN ('fencepost_accounts_named', 'fencepost_accounts_update', 'fencepost_accounts_insert', 'fencepost_accounts_delete', 'fencepost_accounts_keep') AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; drop it first';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass)
    AND relname = 'fencepost_accounts_marks' AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; drop it first';
  END IF;
END
$fencepost$;
CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_insert"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  IF NEW."fencing_token" IS NULL OR NEW."fencing_token" < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_3_insert ON "public"."accounts";
CREATE TRIGGER zz_fencepost_3_insert BEFORE INSERT ON "public"."accounts"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_accounts_insert"();
CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_named"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  IF NEW."fencing_token" IS NULL OR NEW."fencing_token" < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  NEW."fencing_token" := -1 - NEW."fencing_token";
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_1_named ON "public"."accounts";
CREATE TRIGGER zz_fencepost_1_named BEFORE UPDATE OF "fencing_token" ON "public"."accounts"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_accounts_named"();
CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_update"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
DECLARE
  presented bigint;
BEGIN
  IF NEW."fencing_token" < 0 THEN
    presented := -1 - NEW."fencing_token";
  ELSIF NEW."fencing_token" IS NULL OR NEW."fencing_token" = OLD."fencing_token" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  ELSE
    presented := NEW."fencing_token";
  END IF;
  IF presented < OLD."fencing_token" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: stale fencing token: presented ' || presented || ', required ' || (OLD."fencing_token");
  END IF;
  IF (OLD."id") IS DISTINCT FROM (NEW."id") THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  NEW."fencing_token" := presented;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_2_update ON "public"."accounts";
CREATE TRIGGER zz_fencepost_2_update BEFORE UPDATE ON "public"."accounts"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_accounts_update"();
CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_delete"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  RAISE EXCEPTION USING ERRCODE = 'ZF003', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
$fencepost$;
CREATE TABLE IF NOT EXISTS "public"."fencepost_accounts_marks" AS SELECT "id", "fencing_token" FROM "public"."accounts" WITH NO DATA;
CREATE UNIQUE INDEX IF NOT EXISTS "fencepost_accounts_marks_key" ON "public"."fencepost_accounts_marks" ("id");
CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_keep"() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
  SET search_path = pg_catalog, pg_temp AS $fencepost$
#variable_conflict use_column
DECLARE
  fencepost_mark bigint;
BEGIN
  IF TG_OP = 'DELETE' THEN
    INSERT INTO "public"."fencepost_accounts_marks" AS m ("id", "fencing_token") VALUES (OLD."id", OLD."fencing_token")
      ON CONFLICT ("id") DO UPDATE SET "fencing_token" = greatest(m."fencing_token", excluded."fencing_token");
    RETURN OLD;
  END IF;
  INSERT INTO "public"."fencepost_accounts_marks" AS m ("id", "fencing_token") VALUES (NEW."id", NEW."fencing_token")
    ON CONFLICT ("id") DO UPDATE SET "fencing_token" = excluded."fencing_token" WHERE m."fencing_token" <= excluded."fencing_token";
  IF NOT FOUND THEN
    SELECT m."fencing_token" INTO fencepost_mark FROM "public"."fencepost_accounts_marks" AS m WHERE m."id" = NEW."id";
    RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (fencepost_mark);
  END IF;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_6_keep ON "public"."accounts";
CREATE TRIGGER zz_fencepost_6_keep AFTER INSERT OR DELETE ON "public"."accounts"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_accounts_keep"();
DROP TRIGGER IF EXISTS zz_fencepost_4_delete ON "public"."accounts";
DO $fencepost$
BEGIN
  EXECUTE 'ALTER FUNCTION "public"."fencepost_accounts_keep"() OWNER TO ' || quote_ident((SELECT pg_get_userbyid(relowner) FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass));
  EXECUTE 'ALTER TABLE "public"."fencepost_accounts_marks" OWNER TO ' || quote_ident((SELECT pg_get_userbyid(relowner) FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass));
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_5_truncate ON "public"."accounts";
CREATE TRIGGER zz_fencepost_5_truncate BEFORE TRUNCATE ON "public"."accounts"
  FOR EACH STATEMENT EXECUTE FUNCTION "public"."fencepost_accounts_delete"();
REVOKE ALL ON FUNCTION "public"."fencepost_accounts_update"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_accounts_insert"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_accounts_delete"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_accounts_named"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_accounts_keep"() FROM PUBLIC;
COMMIT;
BEGIN;
SET LOCAL client_min_messages = warning;
SET LOCAL search_path = pg_catalog, pg_temp;
CREATE TABLE IF NOT EXISTS "public"."marks" (
  "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
  "issuer" text COLLATE "C" NOT NULL,
  "token" bigint NOT NULL CHECK ("token" > 0)
);
DO $fencepost$
BEGIN
  IF to_regclass('"public"."marks"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."marks"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."marks"'::regclass
    AND attname = 'resource' AND NOT attisdropped AND attnum > 0) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'resource' || ' of the table does not exist; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."marks"'::regclass
    AND attname = 'issuer' AND NOT attisdropped AND attnum > 0) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'issuer' || ' of the table does not exist; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."marks"'::regclass
    AND attname = 'token' AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'token' || ' of the table must exist, as bigint NOT NULL, to carry the token; --add-column creates it';
  END IF;
  IF (SELECT relpersistence FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass) <> 'p' THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the table is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."marks"'::regclass AND i.indisunique AND i.indimmediate
    AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(*) FROM pg_catalog.pg_attribute a
    WHERE a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey) AND a.attnotnull AND a.attname IN ('resource'))) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass) AND pronargs = 0
    AND proname IN ('fencepost_marks_named', 'fencepost_marks_update', 'fencepost_marks_insert', 'fencepost_marks_delete', 'fencepost_marks_keep') AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; drop it first';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass)
    AND relname = 'fencepost_marks_marks' AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; drop it first';
  END IF;
END
$fencepost$;
CREATE OR REPLACE FUNCTION "public"."fencepost_marks_insert"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  IF NEW."token" IS NULL OR NEW."token" < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_3_insert ON "public"."marks";
CREATE TRIGGER zz_fencepost_3_insert BEFORE INSERT ON "public"."marks"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_marks_insert"();
CREATE OR REPLACE FUNCTION "public"."fencepost_marks_named"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  IF NEW."token" IS NULL OR NEW."token" < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  NEW."token" := -1 - NEW."token";
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_1_named ON "public"."marks";
CREATE TRIGGER zz_fencepost_1_named BEFORE UPDATE OF "token" ON "public"."marks"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_marks_named"();
CREATE OR REPLACE FUNCTION "public"."fencepost_marks_update"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
DECLARE
  presented bigint;
BEGIN
  IF NEW."token" < 0 THEN
    presented := -1 - NEW."token";
  ELSIF NEW."token" IS NULL OR NEW."token" = OLD."token" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  ELSE
    presented := NEW."token";
  END IF;
  IF presented < OLD."token" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: stale fencing token: presented ' || presented || ', required ' || (OLD."token");
  END IF;
  IF (OLD."resource") IS DISTINCT FROM (NEW."resource") THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  IF OLD."issuer" IS DISTINCT FROM NEW."issuer" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF005', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare';
  END IF;
  NEW."token" := presented;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_2_update ON "public"."marks";
CREATE TRIGGER zz_fencepost_2_update BEFORE UPDATE ON "public"."marks"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_marks_update"();
CREATE OR REPLACE FUNCTION "public"."fencepost_marks_delete"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  RAISE EXCEPTION USING ERRCODE = 'ZF003', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_6_keep ON "public"."marks";
DROP TRIGGER IF EXISTS zz_fencepost_4_delete ON "public"."marks";
CREATE TRIGGER zz_fencepost_4_delete BEFORE DELETE ON "public"."marks"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_marks_delete"();
DROP TRIGGER IF EXISTS zz_fencepost_5_truncate ON "public"."marks";
CREATE TRIGGER zz_fencepost_5_truncate BEFORE TRUNCATE ON "public"."marks"
  FOR EACH STATEMENT EXECUTE FUNCTION "public"."fencepost_marks_delete"();
REVOKE ALL ON FUNCTION "public"."fencepost_marks_update"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_marks_insert"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_marks_delete"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_marks_named"() FROM PUBLIC;
COMMIT;
BEGIN;
SET LOCAL client_min_messages = warning;
SET LOCAL search_path = pg_catalog, pg_temp;
CREATE TABLE IF NOT EXISTS "public"."grants" (
  "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
  "holder" text COLLATE "C" NOT NULL,
  "token" bigint NOT NULL CHECK ("token" > 0),
  "expires_at_us" bigint NOT NULL
);
DO $fencepost$
BEGIN
  IF to_regclass('"public"."grants"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."grants"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."grants"'::regclass
    AND attname = 'resource' AND NOT attisdropped AND attnum > 0) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'resource' || ' of the table does not exist; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."grants"'::regclass
    AND attname = 'token' AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'token' || ' of the table must exist, as bigint NOT NULL, to carry the token; --add-column creates it';
  END IF;
  IF (SELECT relpersistence FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass) <> 'p' THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the table is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."grants"'::regclass AND i.indisunique AND i.indimmediate
    AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(*) FROM pg_catalog.pg_attribute a
    WHERE a.attrelid = i.indrelid AND a.attnum = ANY (i.indkey) AND a.attnotnull AND a.attname IN ('resource'))) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass) AND pronargs = 0
    AND proname IN ('fencepost_grants_named', 'fencepost_grants_update', 'fencepost_grants_insert', 'fencepost_grants_delete', 'fencepost_grants_keep') AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; drop it first';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass)
    AND relname = 'fencepost_grants_marks' AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; drop it first';
  END IF;
END
$fencepost$;
CREATE OR REPLACE FUNCTION "public"."fencepost_grants_insert"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  IF NEW."token" IS NULL OR NEW."token" < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_3_insert ON "public"."grants";
CREATE TRIGGER zz_fencepost_3_insert BEFORE INSERT ON "public"."grants"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_grants_insert"();
DROP TRIGGER IF EXISTS zz_fencepost_1_named ON "public"."grants";
CREATE OR REPLACE FUNCTION "public"."fencepost_grants_update"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
DECLARE
  presented bigint;
BEGIN
  IF NEW."token" IS NULL OR NEW."token" < 0 THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF002', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token';
  END IF;
  presented := NEW."token";
  IF presented < OLD."token" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: stale fencing token: presented ' || presented || ', required ' || (OLD."token");
  END IF;
  IF (OLD."resource") IS DISTINCT FROM (NEW."resource") THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  NEW."token" := presented;
  RETURN NEW;
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_2_update ON "public"."grants";
CREATE TRIGGER zz_fencepost_2_update BEFORE UPDATE ON "public"."grants"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_grants_update"();
CREATE OR REPLACE FUNCTION "public"."fencepost_grants_delete"() RETURNS trigger LANGUAGE plpgsql
  SET search_path = pg_catalog, pg_temp AS $fencepost$
BEGIN
  RAISE EXCEPTION USING ERRCODE = 'ZF003', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: delete refused: with the row, the mark would be forgotten';
END
$fencepost$;
DROP TRIGGER IF EXISTS zz_fencepost_6_keep ON "public"."grants";
DROP TRIGGER IF EXISTS zz_fencepost_4_delete ON "public"."grants";
CREATE TRIGGER zz_fencepost_4_delete BEFORE DELETE ON "public"."grants"
  FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_grants_delete"();
DROP TRIGGER IF EXISTS zz_fencepost_5_truncate ON "public"."grants";
CREATE TRIGGER zz_fencepost_5_truncate BEFORE TRUNCATE ON "public"."grants"
  FOR EACH STATEMENT EXECUTE FUNCTION "public"."fencepost_grants_delete"();
REVOKE ALL ON FUNCTION "public"."fencepost_grants_update"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_grants_insert"() FROM PUBLIC;
REVOKE ALL ON FUNCTION "public"."fencepost_grants_delete"() FROM PUBLIC;
COMMIT;
