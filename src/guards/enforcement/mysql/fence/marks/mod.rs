//! The table of notes, the triggers on the marks, and the procedures that programs call.

use fencepost_core::limits::{ISSUER_NAME_CHARS_MAX, RESOURCE_NAME_CHARS_MAX};

use super::{
    super::{
        super::{Script, TriggerRefusal, name::Table},
        checks::{run_procedure, stop},
        signal, signal_stale,
    },
    Trigger,
    note::{self, COLUMNS, NAME_TRANSACTION, NOTES, UNFENCED, UNFENCED_HINT, VARIABLES},
};

pub(super) const NOTE: &str = "fencepost_note";
const KEEP: &str = "fencepost_keep";
const PROCEDURES: [&str; 3] = [
    "fencepost_fence",
    "fencepost_allow_unfenced",
    "fencepost_end_unfenced",
];

pub(super) fn apply(marks: &Table, script: &mut Script) {
    script.add_step(
        "Names the transaction that has last raised each mark.",
        format!(
            "CREATE TABLE IF NOT EXISTS {} {COLUMNS} ENGINE = InnoDB",
            marks.shared_name(NOTES)
        ),
    );
    let why = "Fails without the rights that the triggers and procedures need on the notes.";
    run_procedure(marks, script, why, &end_body());
    let why = "Protects the marks, and notes each admission.";
    trigger(marks, NOTE).replace(script, why, "AFTER UPDATE", marks, &note_body());
    let refuse = format!("  {}\n", signal(&TriggerRefusal::Delete));
    trigger(marks, KEEP).replace(
        script,
        "A mark is never deleted.",
        "BEFORE DELETE",
        marks,
        &refuse,
    );
    let text = "TEXT CHARACTER SET utf8mb4";
    let fence =
        format!("(for_resource {text}, by_issuer {text}, with_token BIGINT) SQL SECURITY INVOKER");
    let definitions = [
        (
            "Fences a transaction without a library.",
            &*fence,
            fence_body(marks),
        ),
        (
            "Lets this transaction write without a fence.",
            "()",
            allow_body(),
        ),
        ("Ends that exception.", "()", end_body()),
    ];
    // Replacing a procedure would drop its grants, and fail its callers meanwhile.
    for (name, (why, head, body)) in PROCEDURES.into_iter().zip(definitions) {
        let name = marks.shared_name(name);
        script.add_step(
            why,
            format!("CREATE PROCEDURE IF NOT EXISTS {name}{head}\nBEGIN\n{body}END"),
        );
    }
}

pub(super) fn undo(marks: &Table, script: &mut Script) {
    for name in PROCEDURES {
        script.add_step(
            "",
            format!("DROP PROCEDURE IF EXISTS {}", marks.shared_name(name)),
        );
    }
    for name in [NOTE, KEEP] {
        trigger(marks, name).remove(script);
    }
    script.add_step(
        "",
        format!("DROP TABLE IF EXISTS {}", marks.shared_name(NOTES)),
    );
}

fn trigger(marks: &Table, name: &str) -> Trigger {
    Trigger {
        name: marks.shared_name(name),
        spare: marks.shared_name(&format!("{name}2")),
    }
}

/// The first of a client's three statements fires this trigger, too, even for a stale token.
fn note_body() -> String {
    let stale = signal_stale("NEW.`token`", "OLD.`token`");
    let (key, issuer) = (
        signal(&TriggerRefusal::KeyChange),
        signal(&TriggerRefusal::IssuerChange),
    );
    let write = note::write("NEW.`resource`");
    format!(
        "{VARIABLES}  IF NEW.`token` < OLD.`token` THEN
    {stale}
  ELSEIF NEW.`resource` <> OLD.`resource` THEN
    {key}
  ELSEIF NEW.`issuer` <> OLD.`issuer` THEN
    {issuer}
  ELSEIF NEW.`admissions` > OLD.`admissions` THEN
{NAME_TRANSACTION}{write}  END IF;\n"
    )
}

/// With `autocommit = 0`, only the first write begins the transaction.
fn allow_body() -> String {
    let write = note::write(UNFENCED);
    let check = stop(
        "fencepost_transaction IS NULL",
        "call fencepost_allow_unfenced() inside a transaction, which performance_schema must record",
    );
    format!(
        "{VARIABLES}{write}{NAME_TRANSACTION}{check}{write}  SET {UNFENCED_HINT} = fencepost_transaction;\n"
    )
}

/// Deleting a missing row would lock the gap, in which other sessions make their notes.
fn end_body() -> String {
    let write = note::write(UNFENCED);
    format!("{VARIABLES}{write}  DELETE FROM `{NOTES}` WHERE `resource` = {UNFENCED};\n")
}

/// The statements of the clients: lock the mark, read it from the snapshot, and raise it if the two agree.
fn fence_body(marks: &Table) -> String {
    let marks = marks.without_schema();
    let names = check_name("for_resource", "resource", RESOURCE_NAME_CHARS_MAX)
        + &check_name("by_issuer", "issuer", ISSUER_NAME_CHARS_MAX);
    let refusal = TriggerRefusal::IssuerChange;
    let code = refusal.sqlstate();
    let (no_token, foreign) = (signal(&TriggerRefusal::NoToken), signal(&refusal));
    let stale = signal_stale("with_token", "mark_token");
    let row = "WHERE `resource` = CAST(for_resource AS BINARY)";
    format!(
        "  DECLARE fencepost_text VARCHAR(128);
  DECLARE mark_issuer VARBINARY(320);
  DECLARE mark_token, seen BIGINT;
  IF coalesce(with_token, 0) < 1 THEN
    {no_token}
  END IF;
{names}  INSERT INTO {marks} (`resource`, `issuer`, `token`, `admissions`) VALUES (for_resource, by_issuer, 0, 0)
    ON DUPLICATE KEY UPDATE `resource` = `resource`;
  SELECT MAX(`admissions`) INTO seen FROM {marks} {row} LIMIT 1;
  UPDATE {marks} SET `token` = with_token, `admissions` = `admissions` + 1 {row}
    AND `issuer` = CAST(by_issuer AS BINARY) AND `token` <= with_token AND `admissions` = seen;
  IF ROW_COUNT() = 0 THEN
    SELECT `issuer`, `token` INTO mark_issuer, mark_token FROM {marks} {row} LIMIT 1 FOR UPDATE;
    IF mark_issuer <> CAST(by_issuer AS BINARY) THEN
      IF mark_issuer = CAST('memory' AS BINARY) THEN
        SIGNAL SQLSTATE '{code}' SET MESSAGE_TEXT = '{refusal}; a test may have left this mark of the issuer memory';
      END IF;
      {foreign}
    ELSEIF mark_token > with_token THEN
      {stale}
    END IF;
    SIGNAL SQLSTATE '40001' SET MESSAGE_TEXT = 'fencepost: the snapshot is older than the mark; roll back, and call fencepost_fence before the first read';
  END IF;\n"
    )
}

/// A first mark with an empty issuer, or a line break after it, would refuse all valid tokens from then on.
fn check_name(argument: &str, what: &str, limit: usize) -> String {
    stop(
        &format!(
            "coalesce(char_length({argument}), 0) NOT BETWEEN 1 AND {limit} OR length({argument}) <> length(trim({argument}))\n    \
             OR hex({argument}) REGEXP '^(..)*([01].|7F)'"
        ),
        &format!(
            "{what} needs 1 to {limit} characters, without control characters or blanks at either end"
        ),
    )
}
