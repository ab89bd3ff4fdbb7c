//! One statement that any migration tool can run, and the steps that create its objects.
//!
//! A `DO` block is atomic with and without a transaction around it, and drivers that accept only one statement can
//! send it. People paste it into strings that interpret backslashes, and Rails' `squish` joins its lines. So it has
//! only block comments, and no escape for white space.

use super::super::{
    super::{
        Dialect,
        name::{Table, literal},
    },
    checks::stop,
    dollar_quoted, regclass,
};
use super::locks::PATIENT_TIMEOUT;

/// Lasts until an error undoes it, or the code restores the path.
pub(super) const SET_PATH: &str = "SET LOCAL search_path = pg_catalog, pg_temp";

/// Joins steps in PL/pgSQL, which may use the variables `culprit`, `item` and `old_timeout`. The header must not
/// contain names.
pub(super) fn statement(header: &str, tables: &[&Table], steps: &[String]) -> String {
    let in_public: String = tables
        .iter()
        .map(|table| check_schema(table, "'public'", "public"))
        .collect();
    let steps = steps.join("\n");
    let body = format!(
        "DECLARE
  old_path pg_catalog.text := pg_catalog.current_setting('search_path');
  old_schemas pg_catalog.name[] := pg_catalog.current_schemas(false);
  old_timeout pg_catalog.text := pg_catalog.current_setting('lock_timeout');
  old_messages pg_catalog.text := pg_catalog.current_setting('client_min_messages');
  culprit pg_catalog.text;
  item pg_catalog.record;
BEGIN
  /* Ignores what other roles have created, which would run with the rights of this one. */
  {SET_PATH};
  SET LOCAL client_min_messages = warning;
  IF old_timeout = '0' THEN
    SET LOCAL lock_timeout = '{PATIENT_TIMEOUT}';
  END IF;
{in_public}
{steps}
  PERFORM set_config('lock_timeout', old_timeout, true), set_config('client_min_messages', old_messages, true);
  PERFORM set_config('search_path', old_path, true);
EXCEPTION WHEN lock_not_available THEN
  RAISE lock_not_available USING
    MESSAGE = 'fencepost: lock timeout: a long transaction, a dump or another migration uses the tables; nothing has changed, so try again later',
    HINT = 'To wait longer, set lock_timeout first. Other users of the tables then wait, too.';
END"
    );
    let block = match has_placeholder(&body) {
        true => format!("DO {}", inert_literal(&body)),
        false => dollar_quoted("DO ", &body, ""),
    };
    format!(
        "/* {}\n   This is one statement. Put it into a migration, or apply it: psql -v ON_ERROR_STOP=1 -f FILE DATABASE */\n\n{block};\n",
        header.replace('\n', "\n   ")
    )
}

/// A migration that runs for each tenant would otherwise protect only the table in `public`, without an error.
/// `schema` is an expression for the schema of the script, and `shown` names it inside the literal of the message.
pub(super) fn check_schema(table: &Table, schema: &str, shown: &str) -> String {
    if table.names_schema() {
        return String::new();
    }
    let name = table.name().literal();
    format!(
        "  culprit := (SELECT nspname FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relname = {name} AND nspname = ANY (old_schemas) ORDER BY array_position(old_schemas, nspname) LIMIT 1);\n"
    ) + &stop(
        &format!("culprit <> {schema}"),
        &format!(
            "the search path finds ' || {name} || ' in the schema ' || culprit\n      \
             || ', but this script is for {shown}; name the table as SCHEMA.NAME"
        ),
    )
}

/// Whether a name has brought in what tools replace even inside quotes: `%s` (psycopg), `:name` and `\:`
/// (SQLAlchemy), `?` (Knex) or `${name}` (Flyway).
fn has_placeholder(body: &str) -> bool {
    let without_ours = body
        .replace("::", " ")
        .replace(":=", " ")
        .replace(": ", " ");
    without_ours.contains(['%', ':', '?']) || body.contains("${") || body.contains("\\:")
}

/// A string literal in which no tool finds a placeholder.
pub(super) fn inert_literal(text: &str) -> String {
    // The backslash is first, because the other escapes have one.
    const ESCAPED: [char; 6] = ['\\', '%', ':', '?', '$', '#'];
    if !text.contains(ESCAPED) {
        return literal(Dialect::Postgres, text);
    }
    let escape = |text: String, c: char| text.replace(c, &format!("\\x{:02X}", u32::from(c)));
    let escaped = ESCAPED.into_iter().fold(text.replace('\'', "''"), escape);
    format!("E'{escaped}'")
}

/// An expression for a text, which also survives tools that join blanks or interpret backslashes.
pub(super) fn inert_text(text: &str) -> String {
    let Some(at) = text.find("  ").or_else(|| text.find('\\')) else {
        return inert_literal(text);
    };
    let character = format!("pg_catalog.chr({})", text.as_bytes()[at]);
    [
        inert_text(&text[..at]),
        character,
        inert_text(&text[at + 1..]),
    ]
    .join(" OPERATOR(pg_catalog.||) ")
}

/// Indents whole lines. No name contains a line break.
pub(super) fn indent(steps: &str) -> String {
    steps.lines().map(|line| format!("  {line}\n")).collect()
}

/// An expression for the OID of a function, which is NULL if it does not exist.
pub(super) fn function_oid(signature: &str) -> String {
    format!("to_regprocedure({})", literal(Dialect::Postgres, signature))
}

/// An expression for the OID of a table's owner.
pub(super) fn owner(table: &Table) -> String {
    let table = regclass(table);
    format!("(SELECT relowner FROM pg_class WHERE oid = {table}::regclass)")
}

/// Runs `create`, and gives the function to the table's owner, who can then apply the next migration. Stops if a
/// third role owns the name: it could have chosen the privileges.
pub(super) fn owned_function(table: &Table, signature: &str, create: &str) -> String {
    let (function, owner) = (function_oid(signature), owner(table));
    stop(
        &format!(
            "EXISTS (SELECT FROM pg_proc WHERE oid = {function} AND pg_get_userbyid(proowner) <> current_user\n    \
             AND proowner <> {owner})"
        ),
        &format!(
            "another role owns the function ' || {function}::text\n      \
             || '; give it to the owner of the table, or drop it"
        ),
    ) + &indent(&format!(
        "{create};
EXECUTE 'ALTER FUNCTION ' || {function}::text
  || ' OWNER TO ' || {owner}::regrole::text;"
    ))
}

/// Creates a trigger function that other roles cannot use in their triggers. It runs with its caller's search path,
/// so `body` must name the schema of everything before [`SET_PATH`].
pub(super) fn trigger_function(table: &Table, signature: &str, body: &str) -> String {
    let head =
        format!("CREATE OR REPLACE FUNCTION {signature} RETURNS trigger LANGUAGE plpgsql AS ");
    owned_function(table, signature, &dollar_quoted(&head, body, ""))
        + &format!("  REVOKE ALL ON FUNCTION {signature} FROM PUBLIC;\n")
}

/// A changed definition needs a new name.
#[derive(Clone, Copy)]
pub(super) struct Trigger {
    pub(super) name: &'static str,
    pub(super) when: &'static str,
    pub(super) each: &'static str,
}

impl Trigger {
    /// Creates the trigger unless it works, also on all partitions. So a later migration locks no table, while
    /// dropping a trigger would wait even for readers.
    pub(super) fn create(self, table: &Table, function: &str) -> String {
        let (Self { name, when, each }, works) = (self, self.works());
        let (class, table, oid) = (regclass(table), table.quoted(), function_oid(function));
        format!(
            "  IF (SELECT bool_or(tgrelid = {class}::regclass) AND bool_and({works})
    FROM pg_trigger WHERE tgname = '{name}' AND tgfoid = {oid}) IS NOT TRUE THEN
    DROP TRIGGER IF EXISTS {name} ON {table};
    CREATE TRIGGER {name} {when} ON {table}
      FOR EACH {each} EXECUTE FUNCTION {function};
  END IF;\n"
        )
    }

    /// The condition that a row of `pg_trigger` is enabled, and was not narrowed to fewer events, columns or rows.
    pub(super) fn works(self) -> String {
        const BITS: [&str; 6] = ["ROW", "BEFORE", "INSERT", "DELETE", "UPDATE", "TRUNCATE"];
        let has = |word| u32::from(self.when.contains(word) || self.each == word);
        let kind: u32 = (0..).zip(BITS).map(|(bit, word)| has(word) << bit).sum();
        let columns = self.when.split_once(" OF ");
        let columns = columns.map_or(0, |(_, list)| list.split(',').count());
        format!(
            "tgenabled IN ('O', 'A') AND tgtype = {kind} AND cardinality(tgattr) = {columns} AND tgqual IS NULL"
        )
    }
}
