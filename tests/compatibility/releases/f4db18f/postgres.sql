DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  'BEGIN END';
BEGIN;
SET LOCAL client_min_messages = warning;
SET LOCAL search_path = pg_catalog, pg_temp;
DO $fencepost$
DECLARE
  culprit text;
BEGIN
  IF to_regclass('"public"."accounts"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."accounts"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."accounts"'::regclass
    AND attname = 'id' AND NOT attisdropped AND attnum > 0 AND attgenerated = '') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'id'
      || ' of the table does not exist, or is generated, so that triggers cannot read it; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."accounts"'::regclass
    AND attname = 'fencing_token' AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull
    AND attgenerated = '' AND attidentity <> 'a') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'fencing_token'
      || ' of the table must exist, as bigint NOT NULL and not generated, to carry the token; --add-column creates it';
  END IF;
  culprit := (SELECT min(conname::text) FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND attnum = conkey[1]
    WHERE conrelid = '"public"."accounts"'::regclass AND contype = 'n' AND NOT convalidated AND attname IN ('id', 'fencing_token'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit
      || ' is NOT VALID, so that the key or the token may be NULL; run ALTER TABLE ... VALIDATE CONSTRAINT first';
  END IF;
  culprit := (SELECT min(oid::regclass::text) FROM pg_catalog.pg_class WHERE relpersistence <> 'p' AND (oid = '"public"."accounts"'::regclass
    OR oid IN (SELECT relid FROM pg_partition_tree('"public"."accounts"') WHERE isleaf)));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  culprit := (SELECT min(c.oid::regclass::text) FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid
    WHERE inhparent = '"public"."accounts"'::regclass AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_2_update'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' inherits from the table, and its rows would not be checked; guard it first';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."accounts"'::regclass AND i.indisunique AND i.indimmediate
    AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(DISTINCT a.attnum)
    FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
    LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
    WHERE a.attnotnull AND a.attname IN ('id') AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
    WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid))) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass) AND pronargs = 0
    AND proname IN ('fencepost_accounts_named', 'fencepost_accounts_update', 'fencepost_accounts_insert', 'fencepost_accounts_delete', 'fencepost_accounts_keep') AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass)) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; apply the script of --undo first, which drops it';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass)
    AND relname = 'fencepost_accounts_marks' AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."accounts"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; '
      || 'if it has the marks, give it to the owner of the guarded table, and otherwise drop it';
  END IF;
  IF to_regclass('"public"."fencepost_accounts_marks"') IS NULL
    AND EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = '"public"."accounts"'::regclass AND tgname = 'zz_fencepost_6_keep') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the table of marks is not ' || '"public"."fencepost_accounts_marks"' || '; if the table was renamed or moved, do the same with its marks'
      || ', and otherwise apply the script of --undo first';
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
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
  IF NEW."fencing_token" < 0 AND NEW."fencing_token" <> OLD."fencing_token" THEN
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
  IF record_ne(ROW(OLD."id"), ROW(NEW."id")) THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  NEW."fencing_token" := presented;
  RETURN NEW;
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
DO $fencepost$
#variable_conflict use_column
DECLARE
  marks regclass := '"public"."fencepost_accounts_marks"';
  guarded regclass := '"public"."accounts"';
  wanted name[] := ARRAY['id', 'fencing_token'];
  present name[] := ARRAY(SELECT attname FROM pg_catalog.pg_attribute WHERE attrelid = marks AND attnum > 0 AND NOT attisdropped ORDER BY attnum);
  old_key name := (SELECT conname FROM pg_catalog.pg_constraint WHERE conrelid = marks AND contype = 'p');
  changes text;
BEGIN
  FOR n IN 1 .. cardinality(wanted) LOOP
    IF wanted[n] <> ALL (present) AND NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = guarded AND attname = present[n])
      AND cardinality(present) = cardinality(wanted) THEN
      EXECUTE format('ALTER TABLE %s RENAME COLUMN %I TO %I', marks, present[n], wanted[n]);
      present[n] := wanted[n];
    END IF;
  END LOOP;
  IF NOT (present @> wanted AND wanted @> present) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: the table of marks is for other columns; use the earlier --key and --token-column, or migrate that table',
      DETAIL = format('%s has the columns %s.', marks, present);
  END IF;
  SELECT string_agg(format('ALTER %1$I TYPE %2$s%3$s USING %1$I::%2$s', t.attname, format_type(t.atttypid, t.atttypmod),
      ' COLLATE ' || nullif(t.attcollation, 0)::regcollation::text), ', ') INTO changes
    FROM pg_catalog.pg_attribute t JOIN pg_catalog.pg_attribute m ON m.attrelid = marks AND m.attname = t.attname
    WHERE t.attrelid = guarded AND t.attnum > 0 AND (t.atttypid, t.atttypmod, t.attcollation) <> (m.atttypid, m.atttypmod, m.attcollation);
  IF changes IS NULL AND old_key IS NOT NULL THEN
    RETURN;
  END IF;
  ALTER TABLE "public"."fencepost_accounts_marks" REPLICA IDENTITY FULL;
  IF old_key IS NOT NULL THEN
    EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', marks, old_key);
  END IF;
  DROP INDEX IF EXISTS "public"."fencepost_accounts_marks_key";
  IF changes IS NOT NULL THEN
    EXECUTE format('ALTER TABLE %s %s', marks, changes);
    DELETE FROM "public"."fencepost_accounts_marks" WHERE ctid IN (SELECT place FROM (SELECT ctid, row_number() OVER (PARTITION BY "id" ORDER BY "fencing_token" DESC)
      FROM "public"."fencepost_accounts_marks") AS ranked (place, rank) WHERE rank > 1);
  END IF;
  ALTER TABLE "public"."fencepost_accounts_marks" ADD PRIMARY KEY ("id"), REPLICA IDENTITY DEFAULT;
END
$fencepost$;
CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_keep"() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
  SET search_path = pg_catalog, pg_temp AS $fencepost$
#variable_conflict use_column
DECLARE
  fencepost_row record;
  fencepost_mark "public"."fencepost_accounts_marks";
BEGIN
  BEGIN
    IF TG_OP = 'DELETE' THEN fencepost_row := OLD; ELSE fencepost_row := NEW; END IF;
    fencepost_mark."id" := fencepost_row."id";
    fencepost_mark."fencing_token" := fencepost_row."fencing_token";
    IF record_ne(ROW(fencepost_mark."id"), ROW(fencepost_row."id")) THEN
      RAISE datatype_mismatch USING MESSAGE = 'the key does not fit into the table of marks';
    END IF;
  EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
    RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
      MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
  END;
  IF TG_OP = 'DELETE' THEN
    INSERT INTO "public"."fencepost_accounts_marks" AS m ("id", "fencing_token") VALUES (fencepost_mark."id", fencepost_mark."fencing_token")
      ON CONFLICT ("id") DO UPDATE SET "fencing_token" = greatest(m."fencing_token", excluded."fencing_token");
    RETURN OLD;
  END IF;
  INSERT INTO "public"."fencepost_accounts_marks" AS m ("id", "fencing_token") VALUES (fencepost_mark."id", fencepost_mark."fencing_token")
    ON CONFLICT ("id") DO UPDATE SET "fencing_token" = excluded."fencing_token" WHERE m."fencing_token" <= excluded."fencing_token";
  IF NOT FOUND THEN
    INSERT INTO "public"."fencepost_accounts_marks" AS m ("id", "fencing_token") VALUES (fencepost_mark."id", fencepost_mark."fencing_token")
      ON CONFLICT ("id") DO UPDATE SET "fencing_token" = m."fencing_token" RETURNING m."fencing_token" INTO fencepost_mark."fencing_token";
    RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: stale fencing token: presented ' || NEW."fencing_token" || ', required ' || (fencepost_mark."fencing_token");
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
DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  'BEGIN END';
BEGIN;
SET LOCAL client_min_messages = warning;
SET LOCAL search_path = pg_catalog, pg_temp;
CREATE TABLE IF NOT EXISTS "public"."marks" (
  "resource" text COLLATE "C" NOT NULL PRIMARY KEY,
  "issuer" text COLLATE "C" NOT NULL,
  "token" bigint NOT NULL CHECK ("token" > 0)
);
DO $fencepost$
DECLARE
  culprit text;
BEGIN
  IF to_regclass('"public"."marks"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."marks"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."marks"'::regclass
    AND attname = 'resource' AND NOT attisdropped AND attnum > 0 AND attgenerated = '') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'resource'
      || ' of the table does not exist, or is generated, so that triggers cannot read it; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."marks"'::regclass
    AND attname = 'issuer' AND NOT attisdropped AND attnum > 0 AND attgenerated = '') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'issuer'
      || ' of the table does not exist, or is generated, so that triggers cannot read it; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."marks"'::regclass
    AND attname = 'token' AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull
    AND attgenerated = '' AND attidentity <> 'a') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'token'
      || ' of the table must exist, as bigint NOT NULL and not generated, to carry the token; --add-column creates it';
  END IF;
  culprit := (SELECT min(conname::text) FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND attnum = conkey[1]
    WHERE conrelid = '"public"."marks"'::regclass AND contype = 'n' AND NOT convalidated AND attname IN ('resource', 'token'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit
      || ' is NOT VALID, so that the key or the token may be NULL; run ALTER TABLE ... VALIDATE CONSTRAINT first';
  END IF;
  culprit := (SELECT min(oid::regclass::text) FROM pg_catalog.pg_class WHERE relpersistence <> 'p' AND (oid = '"public"."marks"'::regclass
    OR oid IN (SELECT relid FROM pg_partition_tree('"public"."marks"') WHERE isleaf)));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  culprit := (SELECT min(c.oid::regclass::text) FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid
    WHERE inhparent = '"public"."marks"'::regclass AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_2_update'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' inherits from the table, and its rows would not be checked; guard it first';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."marks"'::regclass AND i.indisunique AND i.indimmediate
    AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(DISTINCT a.attnum)
    FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
    LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
    WHERE a.attnotnull AND a.attname IN ('resource') AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
    WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid))) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass) AND pronargs = 0
    AND proname IN ('fencepost_marks_named', 'fencepost_marks_update', 'fencepost_marks_insert', 'fencepost_marks_delete', 'fencepost_marks_keep') AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass)) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; apply the script of --undo first, which drops it';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass)
    AND relname = 'fencepost_marks_marks' AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."marks"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; '
      || 'if it has the marks, give it to the owner of the guarded table, and otherwise drop it';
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
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
  IF NEW."token" < 0 AND NEW."token" <> OLD."token" THEN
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
  IF record_ne(ROW(OLD."resource"), ROW(NEW."resource")) THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  IF OLD."issuer" IS DISTINCT FROM NEW."issuer" THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF005', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare';
  END IF;
  NEW."token" := presented;
  RETURN NEW;
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
DO -- This fails if a tool joins the lines, which would turn the script into a comment.
  'BEGIN END';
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
DECLARE
  culprit text;
BEGIN
  IF to_regclass('"public"."grants"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."grants"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."grants"'::regclass
    AND attname = 'resource' AND NOT attisdropped AND attnum > 0 AND attgenerated = '') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'resource'
      || ' of the table does not exist, or is generated, so that triggers cannot read it; name the columns of the key with --key';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."grants"'::regclass
    AND attname = 'token' AND NOT attisdropped AND attnum > 0 AND atttypid = 'bigint'::regtype AND attnotnull
    AND attgenerated = '' AND attidentity <> 'a') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'token'
      || ' of the table must exist, as bigint NOT NULL and not generated, to carry the token; --add-column creates it';
  END IF;
  culprit := (SELECT min(conname::text) FROM pg_catalog.pg_constraint JOIN pg_catalog.pg_attribute ON attrelid = conrelid AND attnum = conkey[1]
    WHERE conrelid = '"public"."grants"'::regclass AND contype = 'n' AND NOT convalidated AND attname IN ('resource', 'token'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit
      || ' is NOT VALID, so that the key or the token may be NULL; run ALTER TABLE ... VALIDATE CONSTRAINT first';
  END IF;
  culprit := (SELECT min(oid::regclass::text) FROM pg_catalog.pg_class WHERE relpersistence <> 'p' AND (oid = '"public"."grants"'::regclass
    OR oid IN (SELECT relid FROM pg_partition_tree('"public"."grants"') WHERE isleaf)));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' is temporary or unlogged, so that a crash would lose its marks';
  END IF;
  culprit := (SELECT min(c.oid::regclass::text) FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid
    WHERE inhparent = '"public"."grants"'::regclass AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_2_update'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' inherits from the table, and its rows would not be checked; guard it first';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."grants"'::regclass AND i.indisunique AND i.indimmediate
    AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(DISTINCT a.attnum)
    FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
    LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
    WHERE a.attnotnull AND a.attname IN ('resource') AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
    WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid))) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: the columns of the key are not a primary key, nor a unique key that is NOT NULL and not deferrable; name one with --key';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_proc WHERE pronamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass) AND pronargs = 0
    AND proname IN ('fencepost_grants_named', 'fencepost_grants_update', 'fencepost_grants_insert', 'fencepost_grants_delete', 'fencepost_grants_keep') AND proowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass)) THEN
    RAISE EXCEPTION USING
      MESSAGE = 'fencepost: another role owns a function with the name of one that this script creates; apply the script of --undo first, which drops it';
  END IF;
  IF EXISTS (SELECT FROM pg_catalog.pg_class WHERE relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass)
    AND relname = 'fencepost_grants_marks' AND relowner NOT IN (SELECT oid FROM pg_catalog.pg_roles WHERE rolname = current_user
      UNION SELECT relowner FROM pg_catalog.pg_class WHERE oid = '"public"."grants"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns a table with the name of the table of marks; '
      || 'if it has the marks, give it to the owner of the guarded table, and otherwise drop it';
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
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
  IF record_ne(ROW(OLD."resource"), ROW(NEW."resource")) THEN
    RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
      MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
  END IF;
  NEW."token" := presented;
  RETURN NEW;
EXCEPTION WHEN undefined_column OR datatype_mismatch OR indeterminate_collation OR data_exception THEN
  RAISE EXCEPTION USING ERRCODE = SQLSTATE, DETAIL = SQLERRM,
    MESSAGE = 'fencepost: the key or the token column has changed; print the script of fencepost guard sql again, and apply it';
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
