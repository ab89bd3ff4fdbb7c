//! The triggers on a table that requires a fence. Their function has all options.

use super::{
    super::{
        super::{
            Dialect, RequiredFenceScript, TriggerRefusal,
            name::{Table, literal},
            template::Part,
        },
        regclass,
    },
    locks::with_partitions,
    marks::allow_call,
    migration::{SET_PATH, function_oid, indent, inert_literal, trigger, trigger_function},
    note::{self, ALLOWS_UNFENCED},
};

/// Fires after the write, so it sees the row as other triggers have left it, and an upsert as what it has done.
pub(super) const ROWS: &str = "zz_fencepost_required_rows";
/// An UPDATE that moves a row to another partition fires [`ROWS`] as a DELETE and an INSERT. If inserts are exempt,
/// only a trigger before the UPDATE can check the new resource.
const MOVES: &str = "zz_fencepost_required_moves";
pub(super) const TRUNCATE: &str = "zz_fencepost_required_truncate";

pub(super) fn apply(plan: &RequiredFenceScript) -> String {
    let (table, function) = (&plan.table, function(&plan.table));
    let writes = "AFTER INSERT OR UPDATE OR DELETE";
    let moves = match plan.exempts_inserts {
        true => format!(
            "  -- A row that moves to another partition must not pass as an insert.\n  \
             IF (SELECT relkind FROM pg_class WHERE oid = {}::regclass) = 'p' THEN\n{}  END IF;\n",
            regclass(table),
            indent(&trigger(table, MOVES, "BEFORE UPDATE", "ROW", &function))
        ),
        false => format!("  DROP TRIGGER IF EXISTS {MOVES} ON {};\n", table.quoted()),
    };
    [
        "  -- Looks for the notes of the old and the new resource of each row.\n".to_owned(),
        trigger_function(table, &function, &body(plan)),
        trigger(table, ROWS, writes, "ROW", &function),
        moves,
        truncate_triggers(plan),
    ]
    .concat()
}

/// A renamed table may still use the function. CASCADE drops the triggers for TRUNCATE of detached partitions.
pub(super) fn undo(table: &Table) -> String {
    let (function, tree) = (function(table), with_partitions(table));
    let (oid, table) = (function_oid(&function), table.quoted());
    format!(
        "  DROP TRIGGER IF EXISTS {ROWS} ON {table};
  DROP TRIGGER IF EXISTS {MOVES} ON {table};
  FOR item IN {tree} LOOP
    EXECUTE 'DROP TRIGGER IF EXISTS {TRUNCATE} ON ' || item.name;
  END LOOP;
  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgname = '{ROWS}' AND tgfoid = {oid}) THEN
    DROP FUNCTION IF EXISTS {function} CASCADE;
  END IF;\n"
    )
}

pub(super) fn function(table: &Table) -> String {
    table.object_name("required") + "()"
}

/// The clauses of a query for the triggers of all tables that require a fence in these marks.
pub(super) fn from_triggers_that_need(marks: &Table) -> String {
    format!(
        "FROM pg_trigger t JOIN pg_depend ON classid = 'pg_trigger'::regclass AND objid = t.oid\n      \
         WHERE tgname = '{TRUNCATE}' AND refclassid = 'pg_class'::regclass AND refobjid = to_regclass({})",
        regclass(marks)
    )
}

fn truncate_triggers(plan: &RequiredFenceScript) -> String {
    let (function, marks) = (function(&plan.table), &plan.marks.table);
    let (tree, triggers) = (with_partitions(&plan.table), from_triggers_that_need(marks));
    let action = format!(
        " WHEN ({}::regclass IS NOT NULL) EXECUTE FUNCTION {function}",
        regclass(marks)
    );
    let (action, oid) = (literal(Dialect::Postgres, &action), function_oid(&function));
    format!(
        "  -- Partitions do not inherit a trigger for TRUNCATE. Its condition makes DROP TABLE fail for the marks.
  FOR item IN {tree} LOOP
    CONTINUE WHEN EXISTS (SELECT {triggers}
      AND tgrelid = item.oid AND tgfoid = {oid} AND tgenabled IN ('O', 'A'));
    EXECUTE 'DROP TRIGGER IF EXISTS {TRUNCATE} ON ' || item.name;
    EXECUTE 'CREATE TRIGGER {TRUNCATE} BEFORE TRUNCATE ON ' || item.name
      || {action};
  END LOOP;\n"
    )
}

/// An expression for the resource of `OLD` or `NEW`. It is NULL if a column is, or if there is no such row.
fn resource_of(plan: &RequiredFenceScript, row: &str) -> String {
    let parts = plan.resource.iter().map(|part| match part {
        Part::Text(text) => inert_literal(text),
        Part::Column(name) => format!("{row}.{}::pg_catalog.text", name.quoted()),
    });
    parts.collect::<Vec<_>>().join(" OPERATOR(pg_catalog.||) ")
}

fn body(plan: &RequiredFenceScript) -> String {
    let exempt = match plan.exempts_inserts {
        true => "  IF pg_catalog.texteq(TG_OP, 'INSERT') THEN\n    RETURN NEW;\n  END IF;\n",
        false => "",
    };
    let (accept, problem, report) = (accept_if_fenced(plan), problem(plan), indent(&report(plan)));
    format!(
        "DECLARE
  resource pg_catalog.text;
  new_resource pg_catalog.text;
  problem pg_catalog.text;
  old_path pg_catalog.text;
BEGIN
{exempt}{accept}
  IF {ALLOWS_UNFENCED} THEN
    RETURN NEW;
  END IF;
  old_path := pg_catalog.current_setting('search_path');
  {SET_PATH};
  -- A detached partition keeps only the trigger for TRUNCATE.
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
    format!(
        "  BEGIN
    resource := {old};
    new_resource := {new};
    IF pg_catalog.texteq(TG_OP, 'INSERT')
      OR {is_noted} THEN
      IF pg_catalog.texteq(resource, new_resource) OR pg_catalog.texteq(TG_OP, 'DELETE') THEN
        RETURN NEW;
      END IF;
      resource := new_resource;
      IF {is_noted} THEN
        RETURN NEW;
      END IF;
    END IF;
  EXCEPTION WHEN undefined_column OR datatype_mismatch THEN
    problem := 'cannot be checked, because a column of the resource has changed; print the script of fencepost guard sql again, and apply it';
  END;"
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

/// Refuses the write, or warns of it. A warning takes no lock, and stays in the log after a rollback.
/// PostgreSQL looks up the types of variables before the function has set the search path.
fn report(plan: &RequiredFenceScript) -> String {
    let (refusal, marks) = (TriggerRefusal::Unfenced, &plan.marks.table);
    let fields = format!(
        "ERRCODE = '{}', SCHEMA = TG_TABLE_SCHEMA, TABLE = TG_TABLE_NAME,
    MESSAGE = concat('{refusal}: ', TG_OP, ' on ', coalesce(pg_partition_root(TG_RELID), TG_RELID::regclass), ' ', problem)",
        refusal.sqlstate()
    );
    if !plan.observes {
        let hint = inert_literal(&format!(
            "Raise the mark in {}, with fenced or fencepost_fence. A migration or a repair calls {} instead.",
            marks.quoted(),
            allow_call(marks)
        ));
        return format!("  RAISE EXCEPTION USING {fields},\n    HINT = {hint};");
    }
    format!(
        "  -- Reports only the first row of a statement for each table and operation.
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
      RAISE WARNING USING {fields},
        DETAIL = concat('Accepted, because the table only observes. User ', to_json(session_user),
          ', application ', to_json(current_setting('application_name')), ', statement ', to_json(left(current_query(), 500)));
    END IF;
  END;"
    )
}
