//! The triggers on a table that requires a fence.

use fencepost_core::limits::RESOURCE_NAME_CHARS_MAX;

use super::{
    super::{
        super::{
            RequiredFenceScript, Script, TriggerRefusal,
            name::{Table, hex},
            template::Part,
        },
        checks::schema,
    },
    Trigger,
    note::{self, NAME_TRANSACTION, UNFENCED, UNFENCED_HINT, VARIABLES},
};

/// The name, the time, the event and the row of each trigger. An old row is checked before it changes, because a
/// stored function that handles the error would keep the change. A new row is complete only afterwards.
const CHECKS: [[&str; 4]; 4] = [
    ["update", "BEFORE", "UPDATE", "OLD"],
    ["move", "AFTER", "UPDATE", "NEW"],
    ["delete", "BEFORE", "DELETE", "OLD"],
    ["insert", "AFTER", "INSERT", "NEW"],
];

pub(super) fn apply(plan: &RequiredFenceScript, script: &mut Script) {
    for [name, time, event, row] in CHECKS {
        let trigger = trigger(&plan.table, name);
        if event == "INSERT" && plan.exempts_inserts {
            trigger.remove(script);
            continue;
        }
        let mut body = body(plan, event, row);
        if (event, row) == ("UPDATE", "NEW") {
            let (old, new) = (resource_of(plan, "OLD"), resource_of(plan, "NEW"));
            body = format!(
                "  IF NOT (CAST({old} AS BINARY)\n    <=> CAST({new} AS BINARY)) THEN BEGIN\n{body}  END; END IF;\n"
            );
        }
        let why = format!("Looks for the note of the {row} row of each {event}.");
        trigger.replace(script, &why, &format!("{time} {event}"), &plan.table, &body);
    }
}

pub(super) fn undo(table: &Table, script: &mut Script) {
    script.add_step(
        "A wrong name must not look like success.",
        format!(
            "SELECT 'fencepost: there are no triggers for this name, so use the one that the table had in its script' AS warning\n  \
             FROM DUAL WHERE NOT EXISTS (SELECT 1 {})",
            from_triggers(table)
        ),
    );
    for [name, ..] in CHECKS {
        trigger(table, name).remove(script);
    }
}

/// The clauses of a query for the triggers with this table's names. They follow a renamed table.
pub(super) fn from_triggers(table: &Table) -> String {
    let parts = CHECKS.into_iter().flat_map(|[name, ..]| parts(name));
    let names: Vec<_> = parts
        .map(|part| table.related_table(&part).name().literal())
        .collect();
    format!(
        "FROM information_schema.triggers WHERE trigger_schema = {}\n      AND trigger_name IN ({})",
        schema(table),
        names.join(", ")
    )
}

/// The ends of the names of a trigger and its copy. With an underscore, they could be those of another table.
fn parts(check: &str) -> [String; 2] {
    ["", "2"].map(|copy| format!("fenced{check}{copy}"))
}

fn trigger(table: &Table, check: &str) -> Trigger {
    let [name, spare] = parts(check).map(|part| table.object_name(&part));
    Trigger { name, spare }
}

/// A literal that depends neither on `sql_mode` nor on the client's character set, and has no placeholder.
pub(super) fn text(text: &str) -> String {
    match text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/_-.".contains(c))
    {
        true => format!("_utf8mb4'{text}'"),
        false => format!("_utf8mb4 x'{}'", hex(text)),
    }
}

/// A resource that is cut to this length is still too long to have a mark.
const CUT_CHARS: usize = RESOURCE_NAME_CHARS_MAX + 1;

/// An expression for the resource of `OLD` or `NEW`. It is NULL if a column is.
fn resource_of(plan: &RequiredFenceScript, row: &str) -> String {
    let parts = plan.resource.iter().map(|part| match part {
        Part::Text(part) => text(part),
        Part::Column(name) => format!("CONVERT({row}.{} USING utf8mb4)", name.quoted()),
    });
    format!(
        "LEFT(CONCAT({}), {CUT_CHARS})",
        parts.collect::<Vec<_>>().join(", ")
    )
}

/// A message has at most 128 characters. Error 1054 is an unknown column.
fn body(plan: &RequiredFenceScript, event: &str, row: &str) -> String {
    let (refusal, table) = (TriggerRefusal::Unfenced, text(plan.table.name().text()));
    let refuse = format!(
        "SIGNAL SQLSTATE '{}' SET MESSAGE_TEXT =",
        refusal.sqlstate()
    );
    let resource = resource_of(plan, row);
    let (find, find_exception) = (
        note::find("CAST(fencepost_resource AS BINARY)"),
        note::find(UNFENCED),
    );
    format!(
        "{VARIABLES}  DECLARE fencepost_resource VARCHAR({CUT_CHARS}) CHARACTER SET utf8mb4;
  DECLARE fencepost_found INT DEFAULT 0;
  DECLARE EXIT HANDLER FOR 1054
    {refuse} '{refusal}: a column of the resource has changed; print the script again, and apply it';
{NAME_TRANSACTION}  IF {UNFENCED_HINT} = fencepost_transaction THEN
    {find_exception}
  END IF;
  IF fencepost_found = 0 THEN
    SET fencepost_resource = {resource};
    {find}
    IF fencepost_found = 0 THEN
      SET fencepost_text = LEFT(CONCAT('{refusal}: {event} on ', {table}, CASE
        WHEN fencepost_transaction IS NULL THEN ' cannot be checked: performance_schema records no transaction'
        WHEN fencepost_resource IS NULL THEN ' has a row without a resource, because a column is NULL'
        ELSE CONCAT(' needs the resource \"', fencepost_resource, '\"; fence this transaction first') END), 128);
      {refuse} fencepost_text;
    END IF;
  END IF;\n"
    )
}
