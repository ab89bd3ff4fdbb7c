//! The triggers on a table of marks, and the functions that programs call.

use fencepost_core::limits::{ISSUER_NAME_CHARS_MAX, RESOURCE_NAME_CHARS_MAX};

use super::{
    super::{
        super::{
            Dialect, TriggerRefusal,
            name::{Table, literal},
        },
        STALE_REFUSAL,
        checks::stop,
        create_function, raise, raise_stale, regclass, stale_message,
    },
    migration::{SET_PATH, Trigger, function_oid, indent, owned_function, owner, trigger_function},
    note::{self, ALLOW_UNFENCED, ALLOWS_UNFENCED, END_UNFENCED},
    status,
    triggers::{NOTE, ON_MARKS},
};

/// For a mark of `memory`, the issuer of the test doubles of the clients.
const TEST_MARK_HINT: &str = "If a test has left this mark, stop all holders, and delete it while the triggers of its \
    table are disabled.";
const OTHER_ISSUER_HINT: &str = "Take the lock from the cluster that issued the mark.";

const FENCE: &str = "fencepost_fence(text, text, bigint)";
const ALLOW: &str = "fencepost_allow_unfenced()";
const END: &str = "fencepost_end_unfenced()";
const STATUS: &str = "fencepost_required_fences()";
const ANCHOR: &str = "fencepost_needs_its_functions_and_triggers";

/// While a transaction needs no fence, a setting of this size gets no more notes, so that the time to load marks stays
/// linear. The notes of the first thousands of marks still count after the exception has ended.
const UNFENCED_NOTES_BYTES_MAX: usize = 16 * 1024;

/// A role that does not own the marks relies on what their owner has applied.
pub(super) fn apply(marks: &Table) -> String {
    let class = regclass(marks);
    let mut steps = trigger_function(marks, &function(marks, "note"), &note_body());
    steps += &trigger_function(marks, &function(marks, "protect"), &protect_body());
    for (trigger, part) in ON_MARKS {
        steps += &trigger.create(marks, &function(marks, part));
    }
    steps += &functions(marks);
    steps += &anchor(marks);
    let names = ON_MARKS.map(|(trigger, _)| trigger.name).join("', '");
    format!(
        "  /* Protects the marks, and notes those that a transaction raises. */\n  \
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
    let drop = |(Trigger { name, .. }, _)| {
        format!("  DROP TRIGGER IF EXISTS {name} ON {};\n", marks.quoted())
    };
    let (note, protect) = (function(marks, "note"), function(marks, "protect"));
    let [fence, allow, end, status, anchor] =
        [FENCE, ALLOW, END, STATUS, ANCHOR].map(|name| beside(marks, name));
    let (serves_another, others) = (fence_serves_another(marks), others_in_schema(marks));
    ON_MARKS.map(drop).concat()
        + &format!(
            "  DROP FUNCTION IF EXISTS {note}, {protect};
  IF NOT {serves_another} THEN
    DROP FUNCTION IF EXISTS {fence};
  END IF;
  IF NOT EXISTS ({others}) THEN
    DROP DOMAIN IF EXISTS {anchor};
    DROP FUNCTION IF EXISTS {allow}, {end}, {status};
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
    IF pg_catalog.int4gt(pg_catalog.octet_length(notes), {UNFENCED_NOTES_BYTES_MAX})
      AND {ALLOWS_UNFENCED}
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

/// All return a value, because some drivers cannot read `void`.
fn functions(marks: &Table) -> String {
    let named = "fencepost_fence(resource text, issuer text, token bigint)";
    let switch = |call| format!("BEGIN\n  PERFORM {call};\n  RETURN true;\nEND");
    let create = |(signature, head, result, body): (_, _, _, String)| {
        let create = create_function(&beside(marks, head), result, "", &body);
        let signature = beside(marks, signature);
        format!(
            "  IF {} IS NULL OR NOT {} THEN\n{}  END IF;\n",
            function_oid(&signature),
            fence_serves_another(marks),
            indent(&owned_function(marks, &signature, &create))
        )
    };
    let functions = [
        (FENCE, named, "bigint", fence_body(marks)),
        (ALLOW, ALLOW, "boolean", switch(ALLOW_UNFENCED)),
        (END, END, "boolean", switch(END_UNFENCED)),
        (STATUS, STATUS, status::RESULT, status::body()),
    ];
    "  /* A schema has these functions once, and they stay with its first table of marks. */\n"
        .to_owned()
        + &functions.map(create).concat()
}

/// Creates a domain that stops tools such as `alembic_utils` from dropping all our functions. It depends on one that
/// the undo of 0.1.3 does not drop, so that undo still works.
fn anchor(marks: &Table) -> String {
    let (anchor, owner) = (beside(marks, ANCHOR), owner(marks));
    let [name, status] =
        [ANCHOR, STATUS].map(|name| literal(Dialect::Postgres, &beside(marks, name)));
    format!(
        "  /* This dependency fails a generated migration that drops all functions and triggers which it does not know. */
  IF to_regtype({name}) IS NULL THEN
    CREATE DOMAIN {anchor} AS boolean DEFAULT ({status}::regprocedure IS NULL);
    EXECUTE 'ALTER DOMAIN ' || {name} || ' OWNER TO ' || {owner}::regrole::text;
  END IF;\n"
    )
}

/// The upsert locks the mark even if it refuses, so the query reads the mark that has refused.
pub(super) fn fence_body(marks: &Table) -> String {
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
      DETAIL = concat('The mark of ', to_json(resource), ' has the issuer ', to_json(stored.issuer), ', not ', to_json(issuer), '.'),
      HINT = CASE stored.issuer WHEN 'memory' THEN '{TEST_MARK_HINT}' ELSE '{OTHER_ISSUER_HINT}' END;
  END IF;
  RAISE EXCEPTION USING ERRCODE = '{stale_code}', MESSAGE = {stale},
    DETAIL = concat('A newer holder has used ', to_json(resource), '.');
END"
    )
}

/// A first mark with an empty issuer, or a line break after it, would refuse all valid tokens from then on.
fn check_name(argument: &str, limit: usize) -> String {
    format!(
        "  IF coalesce(length({argument}), 0) NOT BETWEEN 1 AND {limit} OR {argument} ~ ('[' || chr(1) || '-' || chr(31) || chr(127) || ']')
    OR {argument} <> btrim({argument}) THEN
    RAISE invalid_parameter_value USING
      MESSAGE = 'fencepost: {argument} needs 1 to {limit} characters, without control characters or blanks at either end';
  END IF;
"
    )
}
