//! The table that keeps the marks of deleted rows.

use fencepost_core::guard::EqualTokens;

use super::{
    super::super::{
        Enforcement, Script,
        name::{Name, literal},
        plan::join_columns,
        refusal::OTHER_KEY,
    },
    DELETE, KEEP, create_delete_function, dollar_quoted, explain_changes, function, raise_stale,
    regclass, trigger,
};

/// Keeps marks after their rows are deleted. Both operations write the mark's row, even if it does not exist
/// yet, so that two transactions that cannot see each other conflict there.
pub(super) fn keep_marks(plan: &Enforcement, script: &mut Script) {
    create_delete_function(plan, script);
    let (table, kept, key) = (
        plan.table.quoted(),
        plan.marks_table().quoted(),
        plan.key_list(),
    );
    let token = plan.token.quoted();
    script.add_step(
        "Keeps the marks of deleted rows, with the column types of the table's key. Only the triggers write to it.",
        format!("CREATE TABLE IF NOT EXISTS {kept} AS SELECT {key}, {token} FROM {table} WITH NO DATA"),
    );
    script.add_step(
        "Gives it the present names and types of these columns, and a primary key, without which a publication would\n\
         refuse its updates. Of keys that have become equal, the highest mark stays.",
        align(plan),
    );
    script.add_step(
        "Keeps the mark of a deleted row, and checks a new row against it.",
        function(plan, "keep", " SECURITY DEFINER", &keep_body(plan)),
    );
    let function = plan.table.object_name("keep");
    let when = "AFTER INSERT OR DELETE";
    trigger(plan, script, KEEP, when, "ROW", &function);
    script.add_step("", format!("DROP TRIGGER IF EXISTS {DELETE} ON {table}"));
    script.add_step(
        "The function writes the marks with the rights of the table's owner, who may do anything to the table anyway, and\n\
         not with those of the role that applies this script.",
        transfer_ownership(plan),
    );
}

/// Changes the table in place, so that its publications and privileges stay. A column that the guarded table
/// no longer has counts as renamed to the one at its position.
fn align(plan: &Enforcement) -> String {
    let (table, marks) = (regclass(&plan.table), regclass(&plan.marks_table()));
    let (kept, key, token) = (
        plan.marks_table().quoted(),
        plan.key_list(),
        plan.token.quoted(),
    );
    let names = join_columns(&plan.key, ", ", Name::literal);
    let index = plan.table.related_table("marks_key");
    let columns = "pg_catalog.pg_attribute";
    let body = format!(
        "DECLARE
  marks regclass := {marks};
  guarded regclass := {table};
  wanted name[] := ARRAY[{names}, {}];
  present name[] := ARRAY(SELECT attname FROM {columns} WHERE attrelid = marks AND attnum > 0 AND NOT attisdropped ORDER BY attnum);
  old_key name := (SELECT conname FROM pg_catalog.pg_constraint WHERE conrelid = marks AND contype = 'p');
  changes text;
BEGIN
  FOR n IN 1 .. cardinality(wanted) LOOP
    IF wanted[n] <> ALL (present) AND NOT EXISTS (SELECT FROM {columns} WHERE attrelid = guarded AND attname = present[n])
      AND cardinality(present) = cardinality(wanted) THEN
      EXECUTE format('ALTER TABLE %s RENAME COLUMN %I TO %I', marks, present[n], wanted[n]);
      present[n] := wanted[n];
    END IF;
  END LOOP;
  IF NOT (present @> wanted AND wanted @> present) THEN
    RAISE EXCEPTION USING MESSAGE = 'fencepost: {OTHER_KEY}', DETAIL = format('%s has the columns %s.', marks, present);
  END IF;
  SELECT string_agg(format('ALTER %1$I TYPE %2$s%3$s USING %1$I::%2$s', t.attname, format_type(t.atttypid, t.atttypmod),
      ' COLLATE ' || nullif(t.attcollation, 0)::regcollation::text), ', ') INTO changes
    FROM {columns} t JOIN {columns} m ON m.attrelid = marks AND m.attname = t.attname
    WHERE t.attrelid = guarded AND t.attnum > 0 AND (t.atttypid, t.atttypmod, t.attcollation) <> (m.atttypid, m.atttypmod, m.attcollation);
  IF changes IS NULL AND old_key IS NOT NULL THEN
    RETURN;
  END IF;
  ALTER TABLE {kept} REPLICA IDENTITY FULL;
  IF old_key IS NOT NULL THEN
    EXECUTE format('ALTER TABLE %s DROP CONSTRAINT %I', marks, old_key);
  END IF;
  DROP INDEX IF EXISTS {};
  IF changes IS NOT NULL THEN
    EXECUTE format('ALTER TABLE %s %s', marks, changes);
    DELETE FROM {kept} WHERE ctid IN (SELECT place FROM (SELECT ctid, row_number() OVER (PARTITION BY {key} ORDER BY {token} DESC)
      FROM {kept}) AS ranked (place, rank) WHERE rank > 1);
  END IF;
  ALTER TABLE {kept} ADD PRIMARY KEY ({key}), REPLICA IDENTITY DEFAULT;
END",
        plan.token.literal(),
        index.quoted(),
    );
    dollar_quoted("DO ", &format!("#variable_conflict use_column\n{body}"), "")
}

/// Gives the function and the marks to the table's owner. A function that runs as a superuser would lend that
/// power to the owner, who chooses the types that it handles.
fn transfer_ownership(plan: &Enforcement) -> String {
    let (table, function) = (regclass(&plan.table), plan.table.object_name("keep"));
    let kept = plan.marks_table().quoted();
    let owner = format!(
        "(SELECT pg_get_userbyid(relowner) FROM pg_catalog.pg_class WHERE oid = {table}::regclass)"
    );
    let (alter_function, alter_table) = (
        literal(
            plan.dialect,
            &format!("ALTER FUNCTION {function}() OWNER TO "),
        ),
        literal(plan.dialect, &format!("ALTER TABLE {kept} OWNER TO ")),
    );
    dollar_quoted(
        "DO ",
        &format!(
            "BEGIN\n  EXECUTE {alter_function} || quote_ident({owner});\n  EXECUTE {alter_table} || quote_ident({owner});\nEND"
        ),
        "",
    )
}

/// First copies the key into a row of the marks' type, which fails if that no longer fits. The writes are outside
/// the block that catches this error, where each would take a transaction id. Rows of marks are found only by
/// ON CONFLICT, since the key's operator `=` may be outside the search path.
fn keep_body(plan: &Enforcement) -> String {
    let (kept, key, token) = (
        plan.marks_table().quoted(),
        plan.key_list(),
        plan.token.quoted(),
    );
    let copy = |name: &Name| {
        format!(
            "  fencepost_mark.{0} := fencepost_row.{0};\n",
            name.quoted()
        )
    };
    let values = plan.key_of("fencepost_mark");
    let check = explain_changes(&format!(
        "BEGIN\n  IF TG_OP = 'DELETE' THEN fencepost_row := OLD; ELSE fencepost_row := NEW; END IF;\n{}{}  \
         IF record_ne(ROW({values}), ROW({})) THEN\n    \
         RAISE datatype_mismatch USING MESSAGE = 'the key does not fit into the table of marks';\n  END IF;\n",
        join_columns(&plan.key, "", copy),
        copy(&plan.token),
        plan.key_of("fencepost_row"),
    ))
    .replace('\n', "\n  ");
    let upsert = format!(
        "INSERT INTO {kept} AS m ({key}, {token}) VALUES ({values}, fencepost_mark.{token})\n      \
         ON CONFLICT ({key}) DO UPDATE SET {token} ="
    );
    let passes = match plan.equal {
        EqualTokens::MayWriteAgain => format!("m.{token} <= excluded.{token}"),
        // A row that no holder had written leaves no mark.
        EqualTokens::Once => format!("(m.{token} < excluded.{token} OR m.{token} = 0)"),
    };
    let stale = raise_stale(
        &format!("NEW.{token}"),
        &plan.required_token(&format!("fencepost_mark.{token}")),
    );
    format!(
        "#variable_conflict use_column\nDECLARE\n  fencepost_row record;\n  fencepost_mark {kept};\nBEGIN\n  {check};\n  \
         IF TG_OP = 'DELETE' THEN\n    {upsert} greatest(m.{token}, excluded.{token});\n    RETURN OLD;\n  END IF;\n  \
         {upsert} excluded.{token} WHERE {passes};\n  \
         IF NOT FOUND THEN\n    {upsert} m.{token} RETURNING m.{token} INTO fencepost_mark.{token};\n    {stale}\n  END IF;\n  \
         RETURN NEW;\nEND"
    )
}
