//! The triggers on a table that requires a fence.

use super::{
    super::{
        super::{
            Dialect, RequiredFenceScript,
            name::{Table, literal},
        },
        regclass,
    },
    locks::with_partitions,
    migration::{function_oid, indent, trigger_function},
    row_check, status,
    triggers::{MOVES, ON_MOVES, ON_ROWS, ROWS, TRUNCATE},
};

pub(super) fn apply(plan: &RequiredFenceScript) -> String {
    let (table, function) = (&plan.table, function(&plan.table));
    let body = status::label(plan) + &row_check::body(plan);
    let moves = match plan.exempts_inserts {
        true => format!(
            "  /* A row that moves to another partition must not pass as an insert. */\n  \
             IF (SELECT relkind FROM pg_class WHERE oid = {}::regclass) = 'p' THEN\n{}  END IF;\n",
            regclass(table),
            indent(&ON_MOVES.create(table, &function))
        ),
        false => format!("  DROP TRIGGER IF EXISTS {MOVES} ON {};\n", table.quoted()),
    };
    [
        "  /* Looks for the notes of the old and the new resource of each row. */\n".to_owned(),
        trigger_function(table, &function, &body),
        status::comment(plan, &function),
        ON_ROWS.create(table, &function),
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
        "  /* Partitions do not inherit a trigger for TRUNCATE. Its condition makes DROP TABLE fail for the marks. */
  FOR item IN {tree} LOOP
    CONTINUE WHEN EXISTS (SELECT {triggers}
      AND tgrelid = item.oid AND tgfoid = {oid} AND tgenabled IN ('O', 'A'));
    EXECUTE 'DROP TRIGGER IF EXISTS {TRUNCATE} ON ' || item.name;
    EXECUTE 'CREATE TRIGGER {TRUNCATE} BEFORE TRUNCATE ON ' || item.name
      || {action};
  END LOOP;\n"
    )
}
