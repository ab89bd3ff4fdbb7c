//! `fencepost_required_fences()`, which lists the tables that require a fence, and finds broken triggers.
//!
//! It reads the options from the text of each table's function. A comment could be missing after a restore, and
//! wrong after the script of an earlier release. **The patterns must match the functions of all releases.**

use super::{
    super::super::{
        RequiredFenceScript,
        name::{Name, hex},
        plan::join_columns,
    },
    migration::{Trigger, inert_literal},
    triggers::{HAS_ONE_TEXT, ON_MARKS, ON_MOVES, ON_ROWS, ROWS, TRUNCATE},
};

/// A replaced function cannot change its columns. Compiling the query would take longer than running it.
pub(super) const RESULT: &str = "TABLE (table_name text, resource text, exempt_inserts boolean,
  exempt_columns text[], mode text, marks text, works boolean, problem text) SET jit = off";

const LABEL: &str = "The table, the resource and the exempt columns, for fencepost_required_fences";

/// The first line of a table's function. In hexadecimal, no name can end the comment. Names have no tab.
pub(super) fn label(plan: &RequiredFenceScript) -> String {
    let mut fields = vec![plan.table.name().text(), &plan.template];
    fields.extend(plan.exempt_columns.iter().map(Name::text));
    format!("/* {LABEL} {} */\n", hex(&fields.join("\t")))
}

/// States the options for people.
pub(super) fn comment(plan: &RequiredFenceScript, function: &str) -> String {
    let mode = if plan.observes {
        "only observes"
    } else {
        "refuses"
    };
    let mut text = format!(
        "fencepost {mode} writes without a fence for {}",
        plan.template
    );
    if plan.exempts_inserts {
        text += "; inserts are exempt";
    }
    if !plan.exempt_columns.is_empty() {
        text += "; exempt columns are ";
        text += &join_columns(&plan.exempt_columns, ", ", Name::quoted);
    }
    format!(
        "  COMMENT ON FUNCTION {function} IS {};\n",
        inert_literal(&text)
    )
}

/// A table that has lost its triggers is found by its name. A function without a label shows its resource as SQL.
pub(super) fn body() -> String {
    let problem = problem();
    format!(
        "#variable_conflict use_column
BEGIN
  RETURN QUERY WITH checker AS MATERIALIZED (
    SELECT oid AS function, proname, pronamespace, prosrc,
      string_to_array(convert_from(decode(substring(prosrc, '{LABEL} ([0-9a-f]+)'), 'hex'), 'UTF8'), chr(9)) AS label,
      prosrc ~ 'TG_OP, ''INSERT''[)] THEN' AS exempts_inserts
    FROM pg_proc WHERE starts_with(proname, 'fencepost_') AND right(proname, 9) = '_required' AND prorettype = 'trigger'::regtype
  ), protected AS (
    SELECT function, tgrelid AS class FROM checker JOIN pg_trigger ON tgfoid = function AND tgname = '{ROWS}' AND tgparentid = 0
    UNION SELECT function, c.oid FROM checker JOIN pg_class c ON relnamespace = pronamespace AND relkind IN ('r', 'p')
      AND relname = coalesce(label[1], substring(proname, 'fencepost_(.+)_required'))
      WHERE NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{ROWS}')
  )
  SELECT class::regclass::text,
    coalesce(label[2], replace(replace(substring(prosrc, ' resource := ([^' || chr(10) || ']*);'),
      'OPERATOR(pg_catalog.||)', '||'), '::pg_catalog.text', '')),
    exempts_inserts, ARRAY(SELECT unnest(label) OFFSET 2),
    CASE WHEN prosrc ~ 'RAISE WARNING USING ERRCODE = ''ZF' THEN 'observe' ELSE 'refuse' END,
    m.oid::regclass::text, verdict.problem IS NULL, verdict.problem
  FROM checker JOIN protected USING (function)
  LEFT JOIN pg_class m ON m.oid = (SELECT min(refobjid) FROM pg_trigger t JOIN pg_depend ON classid = 'pg_trigger'::regclass AND objid = t.oid
    WHERE tgrelid = class AND tgname = '{TRUNCATE}' AND refclassid = 'pg_class'::regclass AND refobjid <> class),
  LATERAL (SELECT {problem} AS problem OFFSET 0) AS verdict
  ORDER BY 1;
END"
    )
}

/// An expression for the first problem of the table `class` with the marks `m`, or NULL.
fn problem() -> String {
    let tree = "c.oid IN (SELECT class UNION SELECT relid FROM pg_partition_tree(class))";
    let lacks = |tables: &str, name: &str, works: &str| {
        format!(
            "SELECT '{name} on ' || min(c.oid::regclass::text) || ' is missing, disabled or changed' FROM pg_class c
      WHERE {tables}
      AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '{name}' AND {works})"
        )
    };
    let broken = |tables: &str, trigger: Trigger| lacks(tables, trigger.name, &trigger.works());
    let heirs = "c.oid IN (SELECT inhrelid FROM pg_inherits WHERE inhparent = class)";
    let mut queries = vec![
        broken(tree, ON_ROWS),
        broken(heirs, ON_ROWS),
        broken(
            "exempts_inserts AND c.oid IN (SELECT relid FROM pg_partition_tree(class))",
            ON_MOVES,
        ),
        lacks(
            &format!("relkind <> 'f' AND {tree}"),
            TRUNCATE,
            "tgenabled IN ('O', 'A')",
        ),
    ];
    queries.extend(ON_MARKS.map(|(trigger, _)| broken("c.oid = m.oid", trigger)));
    format!(
        "coalesce(\n    ({}),
    (SELECT 'the table of marks has another name or schema' FROM pg_namespace n WHERE n.oid = m.relnamespace
      AND strpos(prosrc, concat('xact_id(), ', quote_literal(nspname), ', ', quote_literal(m.relname), ',')) = 0),
    (SELECT 'the table of marks lacks a column' FROM pg_attribute WHERE attrelid = m.oid AND attname IN ('resource', 'issuer', 'token')
      HAVING count(*) < 3),
    (SELECT 'the column ' || min(part[1]) || ' of the resource is missing, or has an unsupported type'
      FROM regexp_matches(prosrc, ' OLD[.]((\"[^\"]*\")+)::', 'g') AS part
      WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = class AND attname = (parse_ident(part[1]))[1]{HAS_ONE_TEXT})),
    (SELECT 'the exempt column ' || quote_ident(min(exempt)) || ' is missing' FROM (SELECT unnest(label) OFFSET 2) AS named (exempt)
      WHERE NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = class AND attname = exempt)),
    (SELECT 'session_replication_role is replica' WHERE current_setting('session_replication_role') = 'replica'))",
        queries.join("),\n    (")
    )
}
