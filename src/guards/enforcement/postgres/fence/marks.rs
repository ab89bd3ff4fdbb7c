//! The triggers on a table of marks, and the functions that programs call.

use fencepost_core::limits::{ISSUER_NAME_CHARS_MAX, RESOURCE_NAME_CHARS_MAX};

use super::{
    super::{
        super::{TriggerRefusal, name::Table},
        STALE_REFUSAL,
        checks::stop,
        create_function, raise, raise_stale, regclass, stale_message,
    },
    migration::{SET_PATH, function_oid, indent, owned_function, owner, trigger, trigger_function},
    note::{self, ALLOW_UNFENCED, ALLOWS_UNFENCED},
};

pub(super) const NOTE: &str = "zz_fencepost_marks_note";
/// The name, the events, the level and the function of each trigger. The usual statement for marks fires only the first.
const TRIGGERS: [(&str, &str, &str, &str); 3] = [
    (NOTE, "AFTER INSERT OR UPDATE OF token", "ROW", "note"),
    (
        "zz_fencepost_marks_keep",
        "AFTER UPDATE OF resource, issuer OR DELETE",
        "ROW",
        "protect",
    ),
    (
        "zz_fencepost_marks_truncate",
        "BEFORE TRUNCATE",
        "STATEMENT",
        "protect",
    ),
];

const FENCE: &str = "fencepost_fence(text, text, bigint)";
const ALLOW: &str = "fencepost_allow_unfenced()";

/// A role that does not own the marks relies on what their owner has applied.
pub(super) fn apply(marks: &Table) -> String {
    let class = regclass(marks);
    let mut steps = trigger_function(marks, &function(marks, "note"), &note_body());
    steps += &trigger_function(marks, &function(marks, "protect"), &protect_body());
    for (name, when, each, part) in TRIGGERS {
        steps += &trigger(marks, name, when, each, &function(marks, part));
    }
    steps += &format!(
        "  -- A schema has one fencepost_fence, which stays with its first table of marks.\n  \
         IF NOT {} THEN\n{}  END IF;\n",
        fence_serves_another(marks),
        indent(&functions(marks))
    );
    let names = TRIGGERS.map(|(name, ..)| name).join("', '");
    format!(
        "  -- Protects the marks, and notes those that a transaction raises.\n  \
         IF pg_has_role({}, 'USAGE') THEN\n{}  END IF;\n",
        owner(marks),
        indent(&steps)
    ) + &stop(
        &format!(
            "NOT ARRAY['{names}']\n    \
             <@ ARRAY(SELECT tgname::text FROM pg_trigger WHERE tgrelid = {class}::regclass AND tgenabled IN ('O', 'A'))"
        ),
        "another role owns the table of marks; it must apply the script of --fence-function first",
    )
}

pub(super) fn undo(marks: &Table) -> String {
    let drop =
        |(name, _, _, _)| format!("  DROP TRIGGER IF EXISTS {name} ON {};\n", marks.quoted());
    let (note, protect) = (function(marks, "note"), function(marks, "protect"));
    let (fence, allow) = (beside(marks, FENCE), beside(marks, ALLOW));
    let (serves_another, others) = (fence_serves_another(marks), others_in_schema(marks));
    TRIGGERS.map(drop).concat()
        + &format!(
            "  DROP FUNCTION IF EXISTS {note}, {protect};
  IF NOT {serves_another} THEN
    DROP FUNCTION IF EXISTS {fence};
  END IF;
  IF NOT EXISTS ({others}) THEN
    DROP FUNCTION IF EXISTS {allow};
  END IF;\n"
        )
}

/// The call that allows writes without a fence, for messages.
pub(super) fn allow_call(marks: &Table) -> String {
    beside(marks, ALLOW)
}

/// The condition that the schema's `fencepost_fence` raises the marks of another table that is still in use.
pub(super) fn fence_serves_another(marks: &Table) -> String {
    let is_in_body = format!(
        r#"strpos((SELECT prosrc FROM pg_proc WHERE oid = {}), '."' || replace(relname, '"', '""') || '" AS mark') > 0"#,
        function_oid(&beside(marks, FENCE))
    );
    format!("EXISTS ({}\n    AND {is_in_body})", others_in_schema(marks))
}

/// A query for the other tables of marks in the same schema.
fn others_in_schema(marks: &Table) -> String {
    format!(
        "SELECT FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid\n    \
         JOIN pg_namespace n ON n.oid = relnamespace WHERE tgname = '{NOTE}' AND nspname = {} AND relname <> {}",
        marks.postgres_schema().literal(),
        marks.name().literal()
    )
}

fn beside(marks: &Table, function: &str) -> String {
    format!("{}.{function}", marks.postgres_schema().quoted())
}

fn function(marks: &Table, part: &str) -> String {
    marks.object_name(part) + "()"
}

/// A transaction that needs no fence stops making notes, so that it can load any number of marks.
fn note_body() -> String {
    let setting = note::setting("NEW.resource");
    let note = note::text("TG_TABLE_SCHEMA", "TG_TABLE_NAME", "NEW.resource");
    let is_noted = note::is_in("setting", &note);
    let stale = raise_stale("NEW.token", "OLD.token");
    format!(
        "DECLARE
  setting pg_catalog.text := {setting};
  notes pg_catalog.text := pg_catalog.current_setting(setting, true);
BEGIN
  IF pg_catalog.int8lt(NEW.token, OLD.token) THEN
    {SET_PATH};
    {stale}
  ELSIF pg_catalog.textne(notes, '') THEN
    IF {ALLOWS_UNFENCED}
      OR {is_noted} THEN
      RETURN NULL;
    END IF;
  END IF;
  notes := pg_catalog.set_config(setting, pg_catalog.concat(notes,
    {note}), true);
  RETURN NULL;
END"
    )
}

/// Only an UPDATE has a new row.
fn protect_body() -> String {
    let [delete, key, issuer] = [
        TriggerRefusal::Delete,
        TriggerRefusal::KeyChange,
        TriggerRefusal::IssuerChange,
    ]
    .map(|refusal| raise(&refusal));
    format!(
        "BEGIN
  IF NEW.resource IS NULL THEN
    {delete}
  ELSIF pg_catalog.textne(NEW.resource, OLD.resource) THEN
    {key}
  ELSIF pg_catalog.textne(NEW.issuer, OLD.issuer) THEN
    {issuer}
  END IF;
  RETURN NULL;
END"
    )
}

/// Both return a value, because some drivers cannot read `void`.
fn functions(marks: &Table) -> String {
    let named = "fencepost_fence(resource text, issuer text, token bigint)";
    let fence = create_function(&beside(marks, named), "bigint", "", &fence_body(marks));
    let body = format!("BEGIN\n  PERFORM {ALLOW_UNFENCED};\n  RETURN true;\nEND");
    let allow = create_function(&beside(marks, ALLOW), "boolean", "", &body);
    owned_function(marks, &beside(marks, FENCE), &fence)
        + &owned_function(marks, &beside(marks, ALLOW), &allow)
}

/// The upsert locks the mark even if it refuses, so the query reads the mark that has refused.
fn fence_body(marks: &Table) -> String {
    let marks = marks.quoted();
    let names = check_name("resource", RESOURCE_NAME_CHARS_MAX)
        + &check_name("issuer", ISSUER_NAME_CHARS_MAX);
    let foreign = TriggerRefusal::IssuerChange;
    let [no_token_code, foreign_code, stale_code] =
        [&TriggerRefusal::NoToken, &foreign, &STALE_REFUSAL].map(TriggerRefusal::sqlstate);
    let (no_token, stale) = (
        TriggerRefusal::NoToken,
        stale_message("token", "stored.token"),
    );
    format!(
        "#variable_conflict use_column
DECLARE
  stored record;
BEGIN
  IF token IS NULL OR token < 1 THEN
    RAISE EXCEPTION USING ERRCODE = '{no_token_code}', MESSAGE = '{no_token}',
      DETAIL = 'The token of fencepost_fence must be 1 or more.';
  END IF;
{names}  INSERT INTO {marks} AS mark (resource, issuer, token)
    VALUES (fencepost_fence.resource, fencepost_fence.issuer, fencepost_fence.token)
    ON CONFLICT (resource) DO UPDATE SET token = excluded.token
    WHERE mark.issuer = excluded.issuer AND mark.token <= excluded.token;
  IF FOUND THEN
    RETURN token;
  END IF;
  SELECT mark.issuer, mark.token INTO STRICT stored FROM {marks} AS mark WHERE mark.resource = fencepost_fence.resource;
  IF stored.issuer <> issuer THEN
    RAISE EXCEPTION USING ERRCODE = '{foreign_code}', MESSAGE = '{foreign}',
      DETAIL = concat('The mark of ', to_json(resource), ' has the issuer ', to_json(stored.issuer), ', not ', to_json(issuer), '.');
  END IF;
  RAISE EXCEPTION USING ERRCODE = '{stale_code}', MESSAGE = {stale},
    DETAIL = concat('A newer holder has used ', to_json(resource), '.');
END"
    )
}

/// A first mark with an empty issuer, or a line break after it, would refuse all valid tokens from then on.
fn check_name(argument: &str, limit: usize) -> String {
    format!(
        r"  IF coalesce(length({argument}), 0) NOT BETWEEN 1 AND {limit} OR {argument} ~ E'[\x01-\x1F\x7F]' OR {argument} <> btrim({argument}) THEN
    RAISE invalid_parameter_value USING
      MESSAGE = 'fencepost: {argument} needs 1 to {limit} characters, without control characters or blanks at either end';
  END IF;
"
    )
}
