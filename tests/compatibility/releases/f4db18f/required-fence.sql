/* fencepost: refuse writes whose transaction has not raised the mark of their resource.
   A migration or a repair calls fencepost_allow_unfenced() first, which lasts until fencepost_end_unfenced() or the
   end of its transaction. fencepost_required_fences() lists the protected tables, and checks their triggers.
   This guards against mistakes, not against a user who may run any SQL. The triggers do not fire while they are
   disabled, with session_replication_role = replica, or for ALTER TABLE and DROP TABLE, also of a partition.
   Nor do they fire for a change of a large object (lo_put, lowrite, lo_unlink), even if a row refers to it.
   Apply this again after you add a partition, rebuild a table, or rename the marks or a column that this names.
   A table that inherits from this one needs its own script.
   This is one statement. Put it into a migration, or apply it: psql -v ON_ERROR_STOP=1 -f FILE DATABASE */

DO $fencepost1$
DECLARE
  old_path pg_catalog.text := pg_catalog.current_setting('search_path');
  old_schemas pg_catalog.name[] := pg_catalog.current_schemas(false);
  old_timeout pg_catalog.text := pg_catalog.current_setting('lock_timeout');
  old_messages pg_catalog.text := pg_catalog.current_setting('client_min_messages');
  culprit pg_catalog.text;
  item pg_catalog.record;
BEGIN
  /* Ignores what other roles have created, which would run with the rights of this one. */
  SET LOCAL search_path = pg_catalog, pg_temp;
  SET LOCAL client_min_messages = warning;
  IF old_timeout = '0' THEN
    SET LOCAL lock_timeout = '2s';
  END IF;
  culprit := (SELECT nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relname = 'fencing_marks' AND nspname = ANY (old_schemas) ORDER BY array_position(old_schemas, nspname) LIMIT 1);
  IF culprit <> 'public' THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the search path finds ' || 'fencing_marks' || ' in the schema ' || culprit
      || ', but this script is for public; name the table as SCHEMA.NAME';
  END IF;
  culprit := (SELECT nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relname = 'accounts' AND nspname = ANY (old_schemas) ORDER BY array_position(old_schemas, nspname) LIMIT 1);
  IF culprit <> 'public' THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the search path finds ' || 'accounts' || ' in the schema ' || culprit
      || ', but this script is for public; name the table as SCHEMA.NAME';
  END IF;

  /* Stops unless the table of marks is there, and fits. */
  IF to_regclass('"public"."fencing_marks"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table of marks ' || '"public"."fencing_marks"'
      || '; name the one that your programs use with --guard-table, or create it first with --no-triggers';
  END IF;
  IF (SELECT relkind <> 'r' OR relpersistence <> 'p' FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)
    OR EXISTS (SELECT FROM pg_inherits WHERE '"public"."fencing_marks"'::regclass IN (inhparent, inhrelid)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: the table of marks must be a plain, logged table, without partitions or inheritance';
  END IF;
  IF 3 <> (SELECT count(*) FROM pg_attribute WHERE attrelid = '"public"."fencing_marks"'::regclass AND attnotnull
    AND (attname = 'token' AND atttypid = 'bigint'::regtype OR attname IN ('resource', 'issuer')
    AND atttypid IN ('text'::regtype, 'varchar'::regtype) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation)))
    OR NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = '"public"."fencing_marks"'::regclass AND i.indisunique AND i.indimmediate
      AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(DISTINCT a.attnum)
      FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
      LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
      WHERE a.attnotnull AND a.attname IN ('resource') AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
      WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid))) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || '"public"."fencing_marks"' || ' is not a table of marks; it needs the columns and the key that --no-triggers prints';
  END IF;

  /* Stops unless the triggers can check all rows of the table. */
  IF to_regclass('"public"."accounts"') IS NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: there is no table ' || '"public"."accounts"',
      HINT = 'Names are case-sensitive. Name a table outside of public as SCHEMA.NAME.';
  END IF;
  culprit := (SELECT oid::regclass::text FROM pg_class WHERE oid = '"public"."accounts"'::regclass AND (relkind NOT IN ('r', 'p') OR relispartition));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' is a view, a foreign table or a partition; name the table that has all rows';
  END IF;
  culprit := (SELECT min(c.oid::regclass::text) FROM pg_catalog.pg_inherits JOIN pg_catalog.pg_class c ON c.oid = inhrelid
    WHERE inhparent = '"public"."accounts"'::regclass AND NOT c.relispartition
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_rows'));
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit || ' inherits from the table, and its rows would not be checked; guard it first';
  END IF;
  culprit := (SELECT min(tgrelid::regclass::text) FROM pg_trigger WHERE tgname = 'zz_fencepost_required_rows' AND tgparentid = 0
    AND tgfoid = to_regprocedure('"public"."fencepost_accounts_required"()') AND tgrelid <> '"public"."accounts"'::regclass);
  IF culprit IS NOT NULL THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: ' || culprit
      || ' was renamed, and still uses the function of this table; first apply or undo the script for its new name';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."accounts"'::regclass
    AND attname = 'id' AND NOT attisdropped AND attnum > 0 AND attgenerated <> 'v') THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'id'
      || ' of the table does not exist, or is virtual; the names in --resource are case-sensitive';
  END IF;
  IF NOT EXISTS (SELECT FROM pg_catalog.pg_attribute WHERE attrelid = '"public"."accounts"'::regclass
    AND attname = 'id' AND NOT attisdropped AND attnum > 0 AND (SELECT proname FROM pg_type t JOIN pg_proc p ON p.oid = typoutput WHERE t.oid = atttypid)
      IN ('int2out', 'int4out', 'int8out', 'numeric_out', 'textout', 'varcharout', 'bpcharout', 'nameout', 'citextout',
      'uuid_out', 'boolout', 'enum_out')) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: column ' || 'id'
      || ' of the table has a type whose text may depend on the session; use integers, numeric, text, uuid, boolean or an enum in --resource';
  END IF;

  PERFORM pg_advisory_xact_lock(hashtext('fencepost migration'), hashtext('"public"."fencing_marks"'));

  /* Waits for autovacuum first, which blocks no writer. The other locks have 500ms together. */
  DECLARE
    tables pg_catalog.text[] := ARRAY(SELECT name FROM (SELECT oid, oid::regclass::text AS name FROM pg_class c WHERE relkind <> 'f'
      AND oid IN (SELECT to_regclass('"public"."fencing_marks"') UNION SELECT relid FROM pg_partition_tree(to_regclass('"public"."fencing_marks"'))) AND pg_has_role(relowner, 'USAGE')
      AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_marks_note') ORDER BY relispartition) AS found)
      || ARRAY(SELECT name FROM (SELECT oid, oid::regclass::text AS name FROM pg_class c WHERE relkind <> 'f'
      AND oid IN (SELECT to_regclass('"public"."accounts"') UNION SELECT relid FROM pg_partition_tree(to_regclass('"public"."accounts"'))) AND pg_has_role(relowner, 'USAGE')
      AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_truncate') ORDER BY relispartition) AS found);
    next_table pg_catalog.text;
    deadline pg_catalog.timestamptz;
  BEGIN
    FOREACH next_table IN ARRAY tables LOOP
      EXECUTE 'LOCK ONLY ' || next_table || ' IN SHARE UPDATE EXCLUSIVE MODE';
    END LOOP;
    deadline := clock_timestamp() + interval '500ms';
    FOREACH next_table IN ARRAY tables LOOP
      PERFORM set_config('lock_timeout', greatest(1, 1000 * extract(epoch FROM deadline - clock_timestamp()))::int::text, true)
        WHERE old_timeout = '0';
      EXECUTE 'LOCK ONLY ' || next_table || ' IN SHARE ROW EXCLUSIVE MODE';
    END LOOP;
    PERFORM set_config('lock_timeout', '500ms', true) WHERE old_timeout = '0';
  END;

  /* Protects the marks, and notes those that a transaction raises. */
  IF pg_has_role((SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass), 'USAGE') THEN
    IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public"."fencepost_fencing_marks_note"()') AND pg_get_userbyid(proowner) <> current_user
      AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)) THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public"."fencepost_fencing_marks_note"()')::text
        || '; give it to the owner of the table, or drop it';
    END IF;
    CREATE OR REPLACE FUNCTION "public"."fencepost_fencing_marks_note"() RETURNS trigger LANGUAGE plpgsql AS $fencepost$
    DECLARE
      setting pg_catalog.text := pg_catalog.concat('fencepost.fenced_', pg_catalog.int4and(pg_catalog.hashtext(NEW.resource), 63));
      notes pg_catalog.text := pg_catalog.current_setting(setting, true);
    BEGIN
      IF pg_catalog.int8lt(NEW.token, OLD.token) THEN
        SET LOCAL search_path = pg_catalog, pg_temp;
        RAISE EXCEPTION USING ERRCODE = 'ZF001', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
          MESSAGE = 'fencepost: stale fencing token: presented ' || NEW.token || ', required ' || (OLD.token);
      ELSIF pg_catalog.textne(notes, '') THEN
        IF pg_catalog.int4gt(pg_catalog.octet_length(notes), 16384)
          AND pg_catalog.texteq(pg_catalog.current_setting('fencepost.unfenced', true), pg_catalog.pg_current_xact_id()::pg_catalog.text)
          OR pg_catalog.strpos(pg_catalog.current_setting(setting, true),
            pg_catalog.concat_ws(pg_catalog.chr(9), '(', pg_catalog.pg_current_xact_id(), TG_TABLE_SCHEMA, TG_TABLE_NAME,
              pg_catalog.quote_literal(NEW.resource COLLATE pg_catalog."C"), ')'))::boolean THEN
          RETURN NULL;
        END IF;
      END IF;
      notes := pg_catalog.set_config(setting, pg_catalog.concat(notes,
        pg_catalog.concat_ws(pg_catalog.chr(9), '(', pg_catalog.pg_current_xact_id(), TG_TABLE_SCHEMA, TG_TABLE_NAME,
          pg_catalog.quote_literal(NEW.resource COLLATE pg_catalog."C"), ')')), true);
      RETURN NULL;
    END
    $fencepost$;
    EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public"."fencepost_fencing_marks_note"()')::text
      || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    REVOKE ALL ON FUNCTION "public"."fencepost_fencing_marks_note"() FROM PUBLIC;
    IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public"."fencepost_fencing_marks_protect"()') AND pg_get_userbyid(proowner) <> current_user
      AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)) THEN
      RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public"."fencepost_fencing_marks_protect"()')::text
        || '; give it to the owner of the table, or drop it';
    END IF;
    CREATE OR REPLACE FUNCTION "public"."fencepost_fencing_marks_protect"() RETURNS trigger LANGUAGE plpgsql AS $fencepost$
    BEGIN
      IF NEW.resource IS NULL THEN
        RAISE EXCEPTION USING ERRCODE = 'ZF003', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
          MESSAGE = 'fencepost: delete refused: with the row, the mark would be forgotten';
      ELSIF pg_catalog.textne(NEW.resource, OLD.resource) THEN
        RAISE EXCEPTION USING ERRCODE = 'ZF004', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
          MESSAGE = 'fencepost: key change refused: a row stays where its mark is';
      ELSIF pg_catalog.textne(NEW.issuer, OLD.issuer) THEN
        RAISE EXCEPTION USING ERRCODE = 'ZF005', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
          MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare';
      END IF;
      RETURN NULL;
    END
    $fencepost$;
    EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public"."fencepost_fencing_marks_protect"()')::text
      || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    REVOKE ALL ON FUNCTION "public"."fencepost_fencing_marks_protect"() FROM PUBLIC;
    IF (SELECT bool_or(tgrelid = '"public"."fencing_marks"'::regclass) AND bool_and(tgenabled IN ('O', 'A') AND tgtype = 21 AND cardinality(tgattr) = 1 AND tgqual IS NULL)
      FROM pg_trigger WHERE tgname = 'zz_fencepost_marks_note' AND tgfoid = to_regprocedure('"public"."fencepost_fencing_marks_note"()')) IS NOT TRUE THEN
      DROP TRIGGER IF EXISTS zz_fencepost_marks_note ON "public"."fencing_marks";
      CREATE TRIGGER zz_fencepost_marks_note AFTER INSERT OR UPDATE OF token ON "public"."fencing_marks"
        FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_fencing_marks_note"();
    END IF;
    IF (SELECT bool_or(tgrelid = '"public"."fencing_marks"'::regclass) AND bool_and(tgenabled IN ('O', 'A') AND tgtype = 25 AND cardinality(tgattr) = 2 AND tgqual IS NULL)
      FROM pg_trigger WHERE tgname = 'zz_fencepost_marks_keep' AND tgfoid = to_regprocedure('"public"."fencepost_fencing_marks_protect"()')) IS NOT TRUE THEN
      DROP TRIGGER IF EXISTS zz_fencepost_marks_keep ON "public"."fencing_marks";
      CREATE TRIGGER zz_fencepost_marks_keep AFTER UPDATE OF resource, issuer OR DELETE ON "public"."fencing_marks"
        FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_fencing_marks_protect"();
    END IF;
    IF (SELECT bool_or(tgrelid = '"public"."fencing_marks"'::regclass) AND bool_and(tgenabled IN ('O', 'A') AND tgtype = 34 AND cardinality(tgattr) = 0 AND tgqual IS NULL)
      FROM pg_trigger WHERE tgname = 'zz_fencepost_marks_truncate' AND tgfoid = to_regprocedure('"public"."fencepost_fencing_marks_protect"()')) IS NOT TRUE THEN
      DROP TRIGGER IF EXISTS zz_fencepost_marks_truncate ON "public"."fencing_marks";
      CREATE TRIGGER zz_fencepost_marks_truncate BEFORE TRUNCATE ON "public"."fencing_marks"
        FOR EACH STATEMENT EXECUTE FUNCTION "public"."fencepost_fencing_marks_protect"();
    END IF;
    /* A schema has these functions once, and they stay with its first table of marks. */
    IF to_regprocedure('"public".fencepost_fence(text, text, bigint)') IS NULL OR NOT EXISTS (SELECT FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
      JOIN pg_namespace n ON n.oid = relnamespace WHERE tgname = 'zz_fencepost_marks_note' AND nspname = 'public' AND relname <> 'fencing_marks'
      AND strpos((SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_fence(text, text, bigint)')), '."' || replace(relname, '"', '""') || '" AS mark') > 0) THEN
      IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_fence(text, text, bigint)') AND pg_get_userbyid(proowner) <> current_user
        AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)) THEN
        RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public".fencepost_fence(text, text, bigint)')::text
          || '; give it to the owner of the table, or drop it';
      END IF;
      CREATE OR REPLACE FUNCTION "public".fencepost_fence(resource text, issuer text, token bigint) RETURNS bigint LANGUAGE plpgsql
        SET search_path = pg_catalog, pg_temp AS $fencepost$
      #variable_conflict use_column
      DECLARE
        stored record;
      BEGIN
        IF token IS NULL OR token < 1 THEN
          RAISE EXCEPTION USING ERRCODE = 'ZF002', MESSAGE = 'fencepost: no fencing token: a write must set the token column to its token',
            DETAIL = 'The token of fencepost_fence must be 1 or more.';
        END IF;
        IF coalesce(length(resource), 0) NOT BETWEEN 1 AND 160 OR resource ~ ('[' || chr(1) || '-' || chr(31) || chr(127) || ']')
          OR resource <> btrim(resource) THEN
          RAISE invalid_parameter_value USING
            MESSAGE = 'fencepost: resource needs 1 to 160 characters, without control characters or blanks at either end';
        END IF;
        IF coalesce(length(issuer), 0) NOT BETWEEN 1 AND 80 OR issuer ~ ('[' || chr(1) || '-' || chr(31) || chr(127) || ']')
          OR issuer <> btrim(issuer) THEN
          RAISE invalid_parameter_value USING
            MESSAGE = 'fencepost: issuer needs 1 to 80 characters, without control characters or blanks at either end';
        END IF;
        INSERT INTO "public"."fencing_marks" AS mark (resource, issuer, token)
          VALUES (fencepost_fence.resource, fencepost_fence.issuer, fencepost_fence.token)
          ON CONFLICT (resource) DO UPDATE SET token = excluded.token
          WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token;
        IF FOUND THEN
          RETURN token;
        END IF;
        SELECT mark.issuer, mark.token INTO STRICT stored FROM "public"."fencing_marks" AS mark WHERE mark.resource = fencepost_fence.resource;
        IF stored.issuer <> issuer THEN
          RAISE EXCEPTION USING ERRCODE = 'ZF005', MESSAGE = 'fencepost: issuer change refused: tokens of two issuers do not compare',
            DETAIL = concat('The mark of ', to_json(resource), ' has the issuer ', to_json(stored.issuer), ', not ', to_json(issuer), '.'),
            HINT = CASE stored.issuer
              WHEN 'memory' THEN 'If a test has left this mark, stop all holders, and delete it while the triggers of its table are disabled.'
              ELSE 'Take the lock from the cluster that issued the mark.' END;
        END IF;
        RAISE EXCEPTION USING ERRCODE = 'ZF001', MESSAGE = 'fencepost: stale fencing token: presented ' || token || ', required ' || (stored.token),
          DETAIL = concat('A newer holder has used ', to_json(resource), '.');
      END
      $fencepost$;
      EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public".fencepost_fence(text, text, bigint)')::text
        || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    END IF;
    IF to_regprocedure('"public".fencepost_allow_unfenced()') IS NULL OR NOT EXISTS (SELECT FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
      JOIN pg_namespace n ON n.oid = relnamespace WHERE tgname = 'zz_fencepost_marks_note' AND nspname = 'public' AND relname <> 'fencing_marks'
      AND strpos((SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_fence(text, text, bigint)')), '."' || replace(relname, '"', '""') || '" AS mark') > 0) THEN
      IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_allow_unfenced()') AND pg_get_userbyid(proowner) <> current_user
        AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)) THEN
        RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public".fencepost_allow_unfenced()')::text
          || '; give it to the owner of the table, or drop it';
      END IF;
      CREATE OR REPLACE FUNCTION "public".fencepost_allow_unfenced() RETURNS boolean LANGUAGE plpgsql
        SET search_path = pg_catalog, pg_temp AS $fencepost$
      BEGIN
        PERFORM set_config('fencepost.unfenced', pg_current_xact_id()::text, true);
        RETURN true;
      END
      $fencepost$;
      EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public".fencepost_allow_unfenced()')::text
        || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    END IF;
    IF to_regprocedure('"public".fencepost_end_unfenced()') IS NULL OR NOT EXISTS (SELECT FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
      JOIN pg_namespace n ON n.oid = relnamespace WHERE tgname = 'zz_fencepost_marks_note' AND nspname = 'public' AND relname <> 'fencing_marks'
      AND strpos((SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_fence(text, text, bigint)')), '."' || replace(relname, '"', '""') || '" AS mark') > 0) THEN
      IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_end_unfenced()') AND pg_get_userbyid(proowner) <> current_user
        AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)) THEN
        RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public".fencepost_end_unfenced()')::text
          || '; give it to the owner of the table, or drop it';
      END IF;
      CREATE OR REPLACE FUNCTION "public".fencepost_end_unfenced() RETURNS boolean LANGUAGE plpgsql
        SET search_path = pg_catalog, pg_temp AS $fencepost$
      BEGIN
        PERFORM set_config('fencepost.unfenced', '', true);
        RETURN true;
      END
      $fencepost$;
      EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public".fencepost_end_unfenced()')::text
        || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    END IF;
    IF to_regprocedure('"public".fencepost_required_fences()') IS NULL OR NOT EXISTS (SELECT FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid
      JOIN pg_namespace n ON n.oid = relnamespace WHERE tgname = 'zz_fencepost_marks_note' AND nspname = 'public' AND relname <> 'fencing_marks'
      AND strpos((SELECT prosrc FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_fence(text, text, bigint)')), '."' || replace(relname, '"', '""') || '" AS mark') > 0) THEN
      IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public".fencepost_required_fences()') AND pg_get_userbyid(proowner) <> current_user
        AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)) THEN
        RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public".fencepost_required_fences()')::text
          || '; give it to the owner of the table, or drop it';
      END IF;
      CREATE OR REPLACE FUNCTION "public".fencepost_required_fences() RETURNS TABLE (table_name text, resource text, exempt_inserts boolean,
        exempt_columns text[], mode text, marks text, works boolean, problem text) SET jit = off LANGUAGE plpgsql
        SET search_path = pg_catalog, pg_temp AS $fencepost$
      #variable_conflict use_column
      BEGIN
        RETURN QUERY WITH checker AS MATERIALIZED (
          SELECT oid AS function, proname, pronamespace, prosrc,
            string_to_array(convert_from(decode(substring(prosrc, 'The table, the resource and the exempt columns, for fencepost_required_fences ([0-9a-f]+)'), 'hex'), 'UTF8'), chr(9)) AS label,
            prosrc ~ 'TG_OP, ''INSERT''[)] THEN' AS exempts_inserts
          FROM pg_proc WHERE starts_with(proname, 'fencepost_') AND right(proname, 9) = '_required' AND prorettype = 'trigger'::regtype
        ), protected AS (
          SELECT function, tgrelid AS class FROM checker JOIN pg_trigger ON tgfoid = function AND tgname = 'zz_fencepost_required_rows' AND tgparentid = 0
          UNION SELECT function, c.oid FROM checker JOIN pg_class c ON relnamespace = pronamespace AND relkind IN ('r', 'p')
            AND relname = coalesce(label[1], substring(proname, 'fencepost_(.+)_required'))
            WHERE NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_rows')
        )
        SELECT class::regclass::text,
          coalesce(label[2], replace(replace(substring(prosrc, ' resource := ([^' || chr(10) || ']*);'),
            'OPERATOR(pg_catalog.||)', '||'), '::pg_catalog.text', '')),
          exempts_inserts, ARRAY(SELECT unnest(label) OFFSET 2),
          CASE WHEN prosrc ~ 'RAISE WARNING USING ERRCODE = ''ZF' THEN 'observe' ELSE 'refuse' END,
          m.oid::regclass::text, verdict.problem IS NULL, verdict.problem
        FROM checker JOIN protected USING (function)
        LEFT JOIN pg_class m ON m.oid = (SELECT min(refobjid) FROM pg_trigger t JOIN pg_depend ON classid = 'pg_trigger'::regclass AND objid = t.oid
          WHERE tgrelid = class AND tgname = 'zz_fencepost_required_truncate' AND refclassid = 'pg_class'::regclass AND refobjid <> class),
        LATERAL (SELECT coalesce(
          (SELECT 'zz_fencepost_required_rows on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE c.oid IN (SELECT class UNION SELECT relid FROM pg_partition_tree(class))
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_rows' AND tgenabled IN ('O', 'A') AND tgtype = 29 AND cardinality(tgattr) = 0 AND tgqual IS NULL)),
          (SELECT 'zz_fencepost_required_rows on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE c.oid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent = class)
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_rows' AND tgenabled IN ('O', 'A') AND tgtype = 29 AND cardinality(tgattr) = 0 AND tgqual IS NULL)),
          (SELECT 'zz_fencepost_required_moves on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE exempts_inserts AND c.oid IN (SELECT relid FROM pg_partition_tree(class))
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_moves' AND tgenabled IN ('O', 'A') AND tgtype = 19 AND cardinality(tgattr) = 0 AND tgqual IS NULL)),
          (SELECT 'zz_fencepost_required_truncate on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE relkind <> 'f' AND c.oid IN (SELECT class UNION SELECT relid FROM pg_partition_tree(class))
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_required_truncate' AND tgenabled IN ('O', 'A'))),
          (SELECT 'zz_fencepost_marks_note on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE c.oid = m.oid
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_marks_note' AND tgenabled IN ('O', 'A') AND tgtype = 21 AND cardinality(tgattr) = 1 AND tgqual IS NULL)),
          (SELECT 'zz_fencepost_marks_keep on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE c.oid = m.oid
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_marks_keep' AND tgenabled IN ('O', 'A') AND tgtype = 25 AND cardinality(tgattr) = 2 AND tgqual IS NULL)),
          (SELECT 'zz_fencepost_marks_truncate on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
            WHERE c.oid = m.oid
            AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = 'zz_fencepost_marks_truncate' AND tgenabled IN ('O', 'A') AND tgtype = 34 AND cardinality(tgattr) = 0 AND tgqual IS NULL)),
          (SELECT 'the table of marks has another name or schema' FROM pg_namespace n WHERE n.oid = m.relnamespace
            AND strpos(prosrc, concat('xact_id(), ', quote_literal(nspname), ', ', quote_literal(m.relname), ',')) = 0),
          (SELECT 'the table of marks lacks a column' FROM pg_attribute WHERE attrelid = m.oid AND attname IN ('resource', 'issuer', 'token')
            HAVING count(*) < 3),
          (SELECT 'the table of marks is unlogged, or has partitions or inheritance' WHERE (SELECT relkind <> 'r' OR relpersistence <> 'p' FROM pg_class WHERE oid = m.oid::regclass)
            OR EXISTS (SELECT FROM pg_inherits WHERE m.oid::regclass IN (inhparent, inhrelid))),
          (SELECT 'the table of marks lacks the column types or the key that --no-triggers prints' WHERE 3 <> (SELECT count(*) FROM pg_attribute WHERE attrelid = m.oid::regclass AND attnotnull
            AND (attname = 'token' AND atttypid = 'bigint'::regtype OR attname IN ('resource', 'issuer')
            AND atttypid IN ('text'::regtype, 'varchar'::regtype) AND (SELECT collisdeterministic FROM pg_collation WHERE oid = attcollation)))
            OR NOT EXISTS (SELECT FROM pg_catalog.pg_index i WHERE i.indrelid = m.oid::regclass AND i.indisunique AND i.indimmediate
              AND i.indisvalid AND i.indpred IS NULL AND i.indnkeyatts = 1 AND 1 = (SELECT count(DISTINCT a.attnum)
              FROM generate_series(0, i.indnkeyatts - 1) n JOIN pg_catalog.pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n]
              LEFT JOIN pg_catalog.pg_collation c ON c.oid = a.attcollation
              WHERE a.attnotnull AND a.attname IN ('resource') AND (c.collisdeterministic OR a.attcollation = i.indcollation[n])
              AND NOT EXISTS (SELECT FROM pg_catalog.pg_opclass own JOIN pg_catalog.pg_opclass used USING (opcmethod)
              WHERE own.opcdefault AND own.opcintype = a.atttypid AND used.oid = i.indclass[n] AND used.opcintype <> a.atttypid)))),
          (SELECT 'the table has become a partition' FROM pg_class WHERE oid = class AND relispartition),
          (SELECT 'the column ' || min(part[1]) || ' of the resource is missing or generated, or has an unsupported type'
            FROM regexp_matches(prosrc, ' OLD[.](("[^"]*")+)::', 'g') AS part
            WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = class AND attname = (parse_ident(part[1]))[1]
              AND (attgenerated = '' OR attgenerated = 's' AND NOT exempts_inserts) AND (SELECT proname FROM pg_type t JOIN pg_proc p ON p.oid = typoutput WHERE t.oid = atttypid)
                IN ('int2out', 'int4out', 'int8out', 'numeric_out', 'textout', 'varcharout', 'bpcharout', 'nameout', 'citextout',
                'uuid_out', 'boolout', 'enum_out'))),
          (SELECT 'the exempt column ' || quote_ident(min(exempt)) || ' is missing' FROM (SELECT unnest(label) OFFSET 2) AS named (exempt)
            WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = class AND attname = exempt)),
          (SELECT 'session_replication_role is replica' WHERE current_setting('session_replication_role') = 'replica')) AS problem OFFSET 0) AS verdict
        ORDER BY 1;
      END
      $fencepost$;
      EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public".fencepost_required_fences()')::text
        || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    END IF;
    /* This dependency fails a generated migration that drops all functions and triggers which it does not know. */
    IF to_regtype('"public".fencepost_needs_its_functions_and_triggers') IS NULL THEN
      CREATE DOMAIN "public".fencepost_needs_its_functions_and_triggers AS boolean DEFAULT ('"public".fencepost_required_fences()'::regprocedure IS NULL);
      EXECUTE 'ALTER DOMAIN ' || '"public".fencepost_needs_its_functions_and_triggers' || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."fencing_marks"'::regclass)::regrole::text;
    END IF;
  END IF;
  IF NOT ARRAY['zz_fencepost_marks_note', 'zz_fencepost_marks_keep', 'zz_fencepost_marks_truncate']
    <@ ARRAY(SELECT tgname::text FROM pg_trigger WHERE tgrelid = '"public"."fencing_marks"'::regclass AND tgenabled IN ('O', 'A')) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the table of marks; it must apply the script of --fence-function first';
  END IF;

  /* Looks for the notes of the old and the new resource of each row. */
  IF EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure('"public"."fencepost_accounts_required"()') AND pg_get_userbyid(proowner) <> current_user
    AND proowner <> (SELECT relowner FROM pg_class WHERE oid = '"public"."accounts"'::regclass)) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: another role owns the function ' || to_regprocedure('"public"."fencepost_accounts_required"()')::text
      || '; give it to the owner of the table, or drop it';
  END IF;
  CREATE OR REPLACE FUNCTION "public"."fencepost_accounts_required"() RETURNS trigger LANGUAGE plpgsql AS $fencepost$
  /* The table, the resource and the exempt columns, for fencepost_required_fences 6163636f756e7473096163636f756e74732f7b69647d */
  DECLARE
    resource pg_catalog.text;
    new_resource pg_catalog.text;
    problem pg_catalog.text;
    changed pg_catalog.text;
    old_path pg_catalog.text;
  BEGIN
    BEGIN
      resource := 'accounts/' OPERATOR(pg_catalog.||) OLD."id"::pg_catalog.text;
      new_resource := 'accounts/' OPERATOR(pg_catalog.||) NEW."id"::pg_catalog.text;
    EXCEPTION WHEN undefined_column OR datatype_mismatch THEN
      /* A session remembers the types of these columns, even after ALTER TABLE. */
      BEGIN
        EXECUTE E'SELECT ''accounts/'' OPERATOR(pg_catalog.||) (\x241)."id"\x3A\x3Apg_catalog.text, ''accounts/'' OPERATOR(pg_catalog.||) (\x242)."id"\x3A\x3Apg_catalog.text'
          INTO resource, new_resource USING OLD, NEW;
      EXCEPTION WHEN undefined_column THEN
        problem :=
          'cannot be checked, because a column of the resource has changed its name or is gone; print the script of fencepost guard sql again, and apply it';
      END;
    END;
    IF pg_catalog.texteq(TG_OP, 'INSERT')
      OR pg_catalog.strpos(pg_catalog.current_setting(pg_catalog.concat('fencepost.fenced_', pg_catalog.int4and(pg_catalog.hashtext(resource), 63)), true),
          pg_catalog.concat_ws(pg_catalog.chr(9), '(', pg_catalog.pg_current_xact_id(), 'public', 'fencing_marks',
            pg_catalog.quote_literal(resource COLLATE pg_catalog."C"), ')'))::boolean THEN
      IF pg_catalog.texteq(resource, new_resource) OR pg_catalog.texteq(TG_OP, 'DELETE') THEN
        RETURN NEW;
      END IF;
      resource := new_resource;
      IF pg_catalog.strpos(pg_catalog.current_setting(pg_catalog.concat('fencepost.fenced_', pg_catalog.int4and(pg_catalog.hashtext(resource), 63)), true),
          pg_catalog.concat_ws(pg_catalog.chr(9), '(', pg_catalog.pg_current_xact_id(), 'public', 'fencing_marks',
            pg_catalog.quote_literal(resource COLLATE pg_catalog."C"), ')'))::boolean THEN
        RETURN NEW;
      END IF;
    END IF;
    IF pg_catalog.texteq(pg_catalog.current_setting('fencepost.unfenced', true), pg_catalog.pg_current_xact_id()::pg_catalog.text) THEN
      RETURN NEW;
    END IF;
    old_path := pg_catalog.current_setting('search_path');
    SET LOCAL search_path = pg_catalog, pg_temp;
    /* A detached partition keeps only the trigger for TRUNCATE. */
    IF TG_OP <> 'TRUNCATE' OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = 'zz_fencepost_required_rows') THEN
      problem := coalesce(problem,
        CASE
          WHEN TG_OP = 'TRUNCATE' THEN 'affects all resources; call fencepost_allow_unfenced() first, in the same transaction'
          WHEN resource IS NULL THEN 'has a row without a resource, because "id" is NULL; set it, or call fencepost_allow_unfenced() first'
        END,
        concat('needs the resource ', to_json(resource), '; hold its lock, and fence this transaction before the write'));
      RAISE EXCEPTION USING ERRCODE = 'ZF006', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
        MESSAGE = concat('fencepost: write without a fence: ', TG_OP, ' on ', coalesce(pg_partition_root(TG_RELID), TG_RELID::regclass), ' ', problem,
          '; it changes ' || nullif(changed, '')),
        HINT = 'Raise the mark in "public"."fencing_marks", with fenced or fencepost_fence. A migration or a repair calls "public".fencepost_allow_unfenced() instead. Both need BEGIN first.';
    END IF;
    old_path := set_config('search_path', old_path, true);
    RETURN NEW;
  END
  $fencepost$;
  EXECUTE 'ALTER FUNCTION ' || to_regprocedure('"public"."fencepost_accounts_required"()')::text
    || ' OWNER TO ' || (SELECT relowner FROM pg_class WHERE oid = '"public"."accounts"'::regclass)::regrole::text;
  REVOKE ALL ON FUNCTION "public"."fencepost_accounts_required"() FROM PUBLIC;
  COMMENT ON FUNCTION "public"."fencepost_accounts_required"() IS 'fencepost refuses writes without a fence for accounts/{id}';
  IF (SELECT bool_or(tgrelid = '"public"."accounts"'::regclass) AND bool_and(tgenabled IN ('O', 'A') AND tgtype = 29 AND cardinality(tgattr) = 0 AND tgqual IS NULL)
    FROM pg_trigger WHERE tgname = 'zz_fencepost_required_rows' AND tgfoid = to_regprocedure('"public"."fencepost_accounts_required"()')) IS NOT TRUE THEN
    DROP TRIGGER IF EXISTS zz_fencepost_required_rows ON "public"."accounts";
    CREATE TRIGGER zz_fencepost_required_rows AFTER INSERT OR UPDATE OR DELETE ON "public"."accounts"
      FOR EACH ROW EXECUTE FUNCTION "public"."fencepost_accounts_required"();
  END IF;
  DROP TRIGGER IF EXISTS zz_fencepost_required_moves ON "public"."accounts";
  /* Partitions do not inherit a trigger for TRUNCATE. Its condition makes DROP TABLE fail for the marks. */
  FOR item IN SELECT oid, oid::regclass::text AS name FROM pg_class c WHERE relkind <> 'f'
    AND oid IN (SELECT to_regclass('"public"."accounts"') UNION SELECT relid FROM pg_partition_tree(to_regclass('"public"."accounts"'))) LOOP
    CONTINUE WHEN EXISTS (SELECT FROM pg_trigger t JOIN pg_depend ON classid = 'pg_trigger'::regclass AND objid = t.oid
      WHERE tgname = 'zz_fencepost_required_truncate' AND refclassid = 'pg_class'::regclass AND refobjid = to_regclass('"public"."fencing_marks"')
      AND tgrelid = item.oid AND tgfoid = to_regprocedure('"public"."fencepost_accounts_required"()') AND tgenabled IN ('O', 'A'));
    EXECUTE 'DROP TRIGGER IF EXISTS zz_fencepost_required_truncate ON ' || item.name;
    EXECUTE 'CREATE TRIGGER zz_fencepost_required_truncate BEFORE TRUNCATE ON ' || item.name
      || ' WHEN (''"public"."fencing_marks"''::regclass IS NOT NULL) EXECUTE FUNCTION "public"."fencepost_accounts_required"()';
  END LOOP;

  PERFORM set_config('lock_timeout', old_timeout, true), set_config('client_min_messages', old_messages, true);
  PERFORM set_config('search_path', old_path, true);
EXCEPTION WHEN lock_not_available THEN
  RAISE lock_not_available USING
    MESSAGE = 'fencepost: lock timeout: a long transaction, a dump or another migration uses the tables; nothing has changed, so try again later',
    HINT = 'To wait longer, set lock_timeout first. Other users of the tables then wait, too.';
END
$fencepost1$;
