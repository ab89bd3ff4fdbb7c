//! The function of a table's triggers, which has all options. [`super::status`] reads some of them from its text.

use super::{
    super::super::{RequiredFenceScript, TriggerRefusal, name::Name, template::Part},
    marks::allow_call,
    migration::{SET_PATH, indent, inert_literal, inert_text},
    note::{self, ALLOWS_UNFENCED},
    triggers::ROWS,
};

/// An expression for the resource of `OLD` or `NEW`. It is NULL if a column is, or if there is no such row.
fn resource_of(plan: &RequiredFenceScript, row: &str) -> String {
    let parts = plan.resource.iter().map(|part| match part {
        Part::Text(text) => inert_text(text),
        Part::Column(name) => format!("{row}.{}::pg_catalog.text", name.quoted()),
    });
    parts.collect::<Vec<_>>().join(" OPERATOR(pg_catalog.||) ")
}

pub(super) fn body(plan: &RequiredFenceScript) -> String {
    let exempt = match plan.exempts_inserts {
        true => "  IF pg_catalog.texteq(TG_OP, 'INSERT') THEN\n    RETURN NEW;\n  END IF;\n",
        false => "",
    };
    let (accept, problem, report) = (accept_if_fenced(plan), problem(plan), indent(&report(plan)));
    let accept_exempt = accept_if_exempt(plan);
    format!(
        "DECLARE
  resource pg_catalog.text;
  new_resource pg_catalog.text;
  problem pg_catalog.text;
  changed pg_catalog.text;
  old_path pg_catalog.text;
BEGIN
{exempt}{accept}
  IF {ALLOWS_UNFENCED} THEN
    RETURN NEW;
  END IF;
  old_path := pg_catalog.current_setting('search_path');
  {SET_PATH};
{accept_exempt}  /* A detached partition keeps only the trigger for TRUNCATE. */
  IF TG_OP <> 'TRUNCATE' OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = TG_RELID AND tgname = '{ROWS}') THEN
    problem := coalesce(problem, {problem});
{report}  END IF;
  old_path := set_config('search_path', old_path, true);
  RETURN NEW;
END"
    )
}

/// Returns from the function, or leaves the resource that lacks a note in `resource`.
fn accept_if_fenced(plan: &RequiredFenceScript) -> String {
    let marks = &plan.marks.table;
    let (old, new) = (resource_of(plan, "OLD"), resource_of(plan, "NEW"));
    let schema = marks.postgres_schema().literal();
    let note = note::text(&schema, &marks.name().literal(), "resource");
    let is_noted = note::is_in(&note::setting("resource"), &note);
    if plan.columns().next().is_none() {
        return format!("  resource := {old};\n  IF {is_noted} THEN\n    RETURN NEW;\n  END IF;");
    }
    let query = inert_literal(&format!(
        "SELECT {}, {}",
        resource_of(plan, "($1)"),
        resource_of(plan, "($2)")
    ));
    format!(
        "  BEGIN
    resource := {old};
    new_resource := {new};
  EXCEPTION WHEN undefined_column OR datatype_mismatch THEN
    /* A session remembers the types of these columns, even after ALTER TABLE. */
    BEGIN
      EXECUTE {query}
        INTO resource, new_resource USING OLD, NEW;
    EXCEPTION WHEN undefined_column THEN
      problem := 'cannot be checked, because a column of the resource has changed its name or is gone; print the script of fencepost guard sql again, and apply it';
    END;
  END;
  IF pg_catalog.texteq(TG_OP, 'INSERT')
    OR {is_noted} THEN
    IF pg_catalog.texteq(resource, new_resource) OR pg_catalog.texteq(TG_OP, 'DELETE') THEN
      RETURN NEW;
    END IF;
    resource := new_resource;
    IF {is_noted} THEN
      RETURN NEW;
    END IF;
  END IF;"
    )
}

fn accept_if_exempt(plan: &RequiredFenceScript) -> String {
    if plan.exempt_columns.is_empty() {
        return String::new();
    }
    format!(
        "{}  IF changed = '' THEN
    old_path := set_config('search_path', old_path, true);
    RETURN NEW;
  END IF;\n",
        find_changes(plan)
    )
}

/// For an UPDATE, sets `changed` to the names of the protected columns that it has changed.
///
/// Values are compared as stored, because some types have no `=`, and others take different values for equal. A
/// generated column changes only with another one, which may be exempt. An old snapshot of `pg_attribute` would miss
/// a migration, so the columns come from two functions that ignore snapshots. PostgreSQL 13 notices a missing
/// column only if the privilege is not granted on the table, and this one cannot be.
fn find_changes(plan: &RequiredFenceScript) -> String {
    const COLUMNS_MAX: u32 = 1600;
    fn array<'a>(names: impl Iterator<Item = &'a Name>) -> String {
        let names: Vec<_> = names.map(|name| inert_literal(name.text())).collect();
        format!("ARRAY[{}]::text[]", names.join(", "))
    }
    let (exempt, in_resource) = (array(plan.exempt_columns.iter()), array(plan.columns()));
    format!(
        "  IF TG_OP = 'UPDATE' THEN
    EXECUTE (SELECT concat('SELECT array_to_string(ARRAY[', string_agg(concat(
        'CASE WHEN record_image_ne(ROW((', chr(36), '1).', quote_ident(attname), '), ROW((', chr(36), '2).', quote_ident(attname),
        ')) THEN ', quote_literal(quote_ident(attname)), ' END'), ', ' ORDER BY attnum), ']::text[], '', '')')
      FROM (SELECT attnum, (pg_identify_object_as_address('pg_class'::regclass, TG_RELID, attnum)).object_names[3] AS attname
        FROM generate_series(1, coalesce((SELECT relnatts FROM pg_class WHERE oid = TG_RELID
          AND current_setting('transaction_isolation') = 'read committed'), {COLUMNS_MAX})) AS attnum
        WHERE has_column_privilege('public', TG_RELID, attnum::int2, 'SELECT WITH GRANT OPTION') IS NOT NULL OFFSET 0) AS present
      WHERE attname <> ALL ({exempt}) AND (attname = ANY ({in_resource})
        OR attnum <> ALL (ARRAY(SELECT attnum FROM pg_attribute WHERE attrelid = TG_RELID AND attgenerated <> ''))))
      INTO changed USING OLD, NEW;
  END IF;\n"
    )
}

/// An expression for the end of the message. It has the remedy, because many drivers hide the hint.
fn problem(plan: &RequiredFenceScript) -> String {
    let columns: Vec<_> = plan.columns().map(|name| name.quoted()).collect();
    let needs = "concat('needs the resource ', to_json(resource), '; hold its lock, and fence this transaction before the write')";
    if columns.is_empty() {
        return needs.to_owned();
    }
    let null = inert_literal(&format!(
        "has a row without a resource, because {} is NULL; set it, or call fencepost_allow_unfenced() first",
        columns.join(" or ")
    ));
    format!(
        "CASE
        WHEN TG_OP = 'TRUNCATE' THEN 'affects all resources; call fencepost_allow_unfenced() first, in the same transaction'
        WHEN resource IS NULL THEN {null}
        ELSE {needs} END"
    )
}

/// Refuses the write, or warns of it. A warning takes no lock, and stays in the log after a rollback. It does not
/// quote the statement, whose values may be secret.
/// PostgreSQL looks up the types of variables before the function has set the search path.
fn report(plan: &RequiredFenceScript) -> String {
    let (refusal, marks) = (TriggerRefusal::Unfenced, &plan.marks.table);
    let fields = format!(
        "ERRCODE = '{}', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
    MESSAGE = concat('{refusal}: ', TG_OP, ' on ', coalesce(pg_partition_root(TG_RELID), TG_RELID::regclass), ' ', problem,
      '; it changes ' || nullif(changed, ''))",
        refusal.sqlstate()
    );
    if !plan.observes {
        let hint = inert_literal(&format!(
            "Raise the mark in {}, with fenced or fencepost_fence. A migration or a repair calls {} instead. Both need BEGIN first.",
            marks.quoted(),
            allow_call(marks)
        ));
        return format!("  RAISE EXCEPTION USING {fields},\n    HINT = {hint};");
    }
    let find_changes = indent(&indent(&find_changes(plan)));
    format!(
        "  /* Reports only the first row of a statement for each table and operation. */
  DECLARE
    began pg_catalog.text := statement_timestamp()::text;
    reported pg_catalog.text := coalesce(current_setting('fencepost.reported', true), '');
    this pg_catalog.text := concat('(', TG_OP, TG_RELID, ')');
  BEGIN
    IF NOT starts_with(reported, began) THEN
      reported := began;
    END IF;
    IF strpos(reported, this) = 0 THEN
      PERFORM set_config('fencepost.reported', reported || this, true);
{find_changes}      RAISE WARNING USING {fields},
        DETAIL = concat('Accepted, because the table only observes. User ', to_json(session_user),
          ', application ', to_json(current_setting('application_name')), ', address ' || host(inet_client_addr()));
    END IF;
  END;"
    )
}
