//! Stops a script whose triggers would miss writes, refuse valid ones, or stop a replica.

use super::{
    super::{
        super::{RequiredFenceScript, Script, name::Table},
        checks::{of_table, run_procedure, schema, stop},
    },
    marks::NOTE,
    note::{NAME_TRANSACTION, NOTES, VARIABLES},
    table::{from_triggers, text},
};

/// Like the triggers, the procedure has only the default roles of its account.
pub(super) fn run(marks: &Table, script: &mut Script, checks: &str) {
    let why =
        "Stops here, before any table or trigger changes, unless the server and the tables fit.";
    let body = format!("  DECLARE culprit VARCHAR(128) CHARACTER SET utf8mb4;\n{checks}");
    run_procedure(marks, script, why, &body);
}

/// Stops if the query finds a name, which ends the message.
fn stop_if_found(query: &str, message: &str) -> String {
    format!(
        "  SET culprit = LEFT(CONCAT('fencepost: {message}: ',\n    ({query})), 128);
  IF culprit IS NOT NULL THEN
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = culprit;
  END IF;\n"
    )
}

fn stop_unless_exists(rows: &str, message: &str, name: &str) -> String {
    let query = format!(
        "SELECT {} FROM DUAL WHERE NOT EXISTS (SELECT 1 FROM information_schema.{rows})",
        text(name)
    );
    stop_if_found(&query, message)
}

/// Errors 1142 and 1143 are missing privileges.
pub(super) fn server() -> String {
    [
        stop(
            "VERSION() REGEXP 'MariaDB|^5[.]|^8[.]0[.]([0-9]|1[0-9]|2[0-8])([^0-9]|$)'",
            "a required fence needs MySQL 8.0.29 or later, and does not work in MariaDB",
        ),
        stop(
            "@@log_bin AND 'STATEMENT' IN (@@global.binlog_format, @@session.binlog_format)",
            "with binlog_format = STATEMENT, the triggers would stop replicas; use ROW or MIXED",
        ),
        stop(
            "@@performance_schema = 0",
            "the triggers need performance_schema = ON; set it, and restart the server",
        ),
        format!(
            "  BEGIN\n{VARIABLES}  DECLARE EXIT HANDLER FOR 1142, 1143
    SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'fencepost: grant SELECT on performance_schema.events_transactions_current to this account, or to a default role';
  START TRANSACTION;\n{NAME_TRANSACTION}  COMMIT AND NO CHAIN NO RELEASE;\n{}  END;\n",
            stop(
                "fencepost_transaction IS NULL",
                "in performance_schema, enable the instrument transaction and the consumer events_transactions_current"
            )
        ),
    ]
    .concat()
}

pub(super) fn marks(marks: &Table) -> String {
    let (of_marks, name) = (of_table(marks), marks.name().text());
    let fits = format!(
        "statistics WHERE {of_marks} AND index_name = 'PRIMARY'
      HAVING count(*) = 1 AND sum(column_name = 'resource' AND sub_part IS NULL) = 1
      AND 4 = (SELECT count(*) FROM information_schema.columns WHERE {of_marks} AND is_nullable = 'NO'
      AND (column_name IN ('resource', 'issuer') AND data_type = 'varbinary' OR column_name IN ('token', 'admissions') AND data_type = 'bigint'))"
    );
    fires_triggers(marks, "--guard-table")
        + &stop_unless_exists(
            &fits,
            "the table of marks needs the columns and the key that --no-triggers prints",
            name,
        )
        + &no_other_marks(marks)
        + &procedure_fits(marks)
}

/// The script keeps an existing procedure, which names its table.
fn procedure_fits(marks: &Table) -> String {
    let query = format!(
        "SELECT min(routine_name) FROM information_schema.routines WHERE routine_schema = {}
      AND routine_name = 'fencepost_fence' AND NOT LOCATE({}, routine_definition)",
        schema(marks),
        text(&marks.without_schema())
    );
    stop_if_found(
        &query,
        "the table of marks had another name; first drop the procedure",
    )
}

fn no_other_marks(marks: &Table) -> String {
    let triggers = format!(
        "FROM information_schema.triggers WHERE trigger_schema = {} AND trigger_name IN ('{NOTE}', '{NOTE}2')",
        schema(marks)
    );
    stop_if_found(
        &other_table(&triggers, marks),
        "the required fences of this database use another table of marks",
    )
}

fn other_table(from_triggers: &str, table: &Table) -> String {
    let name = table.name().literal();
    format!("SELECT min(event_object_table) {from_triggers} AND event_object_table <> {name}")
}

/// Another engine would keep a refused row. The query fails without the right to read the table.
fn fires_triggers(table: &Table, option: &str) -> String {
    let foreign_keys = format!(
        "SELECT min(constraint_name) FROM information_schema.referential_constraints WHERE constraint_schema = {}
      AND table_name = {} AND (delete_rule IN ('CASCADE', 'SET NULL') OR update_rule IN ('CASCADE', 'SET NULL'))",
        schema(table),
        table.name().literal()
    );
    stop_unless_exists(
        &format!("tables WHERE {} AND engine = 'InnoDB'", of_table(table)),
        &format!("the table of {option} does not exist, or is not InnoDB"),
        table.name().text(),
    ) + &format!(
        "  DO EXISTS (SELECT * FROM {} WHERE FALSE);\n",
        table.quoted()
    ) + &stop_if_found(
        &foreign_keys,
        "CASCADE and SET NULL bypass triggers; use RESTRICT in the foreign key",
    )
}

pub(super) fn table(plan: &RequiredFenceScript) -> String {
    let table = &plan.table;
    let mut checks = fires_triggers(table, "--require-fence");
    if plan.observes {
        checks += &stop(
            "TRUE",
            "MySQL cannot observe, because it discards the warnings of triggers",
        );
    }
    for column in plan.columns() {
        let row = format!(
            "columns WHERE {} AND column_name = {}",
            of_table(table),
            column.literal()
        );
        // The text of other types may depend on the session. Triggers must not read generated columns.
        let fits = format!(
            "{row} AND generation_expression = ''\n      \
             AND data_type REGEXP '^((tiny|small|medium|big|)int|decimal|(var|)char|(tiny|medium|long|)text|enum)$'"
        );
        checks += &stop_unless_exists(&row, "a column in --resource does not exist", column.text());
        checks += &stop_unless_exists(
            &fits,
            "a column in --resource must be an integer, DECIMAL, text or an ENUM, and not generated",
            column.text(),
        );
    }
    checks
        + &stop_if_found(
            &other_table(&from_triggers(table), table),
            "a renamed table has the triggers of this name; --undo removes them from it",
        )
}

pub(super) fn marks_are_unused(marks: &Table) -> String {
    let triggers = format!(
        "FROM information_schema.triggers WHERE trigger_schema = {} AND LOCATE('{NOTES}', action_statement)",
        schema(marks)
    );
    no_other_marks(marks)
        + &stop_if_found(
            &other_table(&triggers, marks),
            "a table still requires a fence; undo that first",
        )
}
