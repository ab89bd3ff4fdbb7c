//! The trigger that limits how long a transaction may be idle after it has presented a token.
//!
//! It fires for the statement, because a refused token locks the mark without changing a row. Its settings are local,
//! so they end exactly when the lock does: with the transaction, or at a rollback to an earlier savepoint. Every
//! fence is an upsert, which would fire a trigger for INSERT OR UPDATE twice.
//!
//! The timeout is in the text of the function, so a change locks no table. **`check_fences.sql` reads it from there.**
//! The schema can depend on the search path, so the steps build their statements when they run.

use super::{
    super::{
        super::{Dialect, IdleTimeoutScript, tables::create_marks},
        checks::stop,
        dollar_quoted,
    },
    locks::BLOCKING_TIMEOUT,
    migration::{self, Trigger, indent},
};

const IDLE: Trigger = Trigger {
    name: "zz_fencepost_marks_idle",
    when: "BEFORE INSERT",
    each: "STATEMENT",
};

pub(in crate::enforcement) fn apply(plan: &IdleTimeoutScript) -> String {
    let millis = plan.timeout.as_millis();
    let header = format!(
        "fencepost: end a fenced transaction that is idle for {millis} ms, so that a frozen holder cannot block the others.\n\
         The holder loses its connection, and none of its writes commit. A shorter timeout of the session still applies."
    );
    let mut steps = String::new();
    if plan.creates_table {
        let create = create_marks(Dialect::Postgres, "' || marks || '");
        steps += &indent(&format!("EXECUTE '{create}';"));
    }
    steps += &stop(
        "3 <> (SELECT count(*) FROM pg_attribute JOIN pg_class c ON c.oid = attrelid\n    \
         WHERE c.oid = to_regclass(marks) AND relkind IN ('r', 'p') AND attname IN ('resource', 'issuer', 'token'))",
        "' || marks || ' is not a table of marks; name the one that your programs use with --guard-table",
    );
    steps += &create_function(millis);
    let (Trigger { name, when, each }, works, lock) = (IDLE, IDLE.works(), before_blocking());
    steps += &format!(
        "  IF NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = marks::regclass AND tgname = '{name}' AND tgfoid = limiter::regprocedure
    AND {works}) THEN
    {lock}
    EXECUTE 'DROP TRIGGER IF EXISTS {name} ON ' || marks;
    EXECUTE 'CREATE TRIGGER {name} {when} ON ' || marks
      || ' FOR EACH {each} EXECUTE FUNCTION ' || limiter;
  END IF;\n"
    );
    statement(plan, &header, &steps)
}

pub(in crate::enforcement) fn undo(plan: &IdleTimeoutScript) -> String {
    let header = "fencepost: remove the idle timeout of fenced transactions. All marks are kept.";
    let (name, lock) = (IDLE.name, before_blocking());
    let steps = format!(
        "  IF to_regclass(marks) IS NULL THEN
    RAISE WARNING USING MESSAGE = 'fencepost: there is no table ' || marks || '; names are case-sensitive';
  ELSE
    {lock}
    EXECUTE 'DROP TRIGGER IF EXISTS {name} ON ' || marks;
  END IF;
  EXECUTE 'DROP FUNCTION IF EXISTS ' || limiter;\n"
    );
    statement(plan, header, &steps)
}

/// Gives the steps the quoted names `marks` and `limiter`, and lets them take turns with `GuardTable::create`.
fn statement(plan: &IdleTimeoutScript, header: &str, steps: &str) -> String {
    let marks = &plan.marks;
    let schema = match plan.creates_table && !marks.names_schema() {
        true => "coalesce(old_schemas[1], 'public')".to_owned(),
        false => marks.postgres_schema().literal(),
    };
    let (table, function) = (
        marks.name().literal(),
        marks.related_table("idle").name().literal(),
    );
    // A new table must not hide the marks in a later schema of the search path.
    let is_found = migration::check_schema(marks, "marks_schema", "' || marks_schema || '");
    let block = format!(
        "DECLARE
  marks_schema pg_catalog.text := {schema};
  marks pg_catalog.text := quote_ident(marks_schema) || '.' || quote_ident({table});
  limiter pg_catalog.text := quote_ident(marks_schema) || '.' || quote_ident({function}) || '()';
BEGIN
  PERFORM pg_advisory_xact_lock(hashtext('fencepost marks'));
{is_found}{steps}END;"
    );
    migration::statement(header, &[], &[indent(&block)])
}

/// Waits for autovacuum, which blocks no writer, and shortens the wait for the next lock, which does.
fn before_blocking() -> String {
    format!(
        "EXECUTE 'LOCK ' || marks || ' IN SHARE UPDATE EXCLUSIVE MODE';
    PERFORM set_config('lock_timeout', '{BLOCKING_TIMEOUT}', true) WHERE old_timeout = '0';"
    )
}

/// Has the rules of [`migration::trigger_function`] for the owner, the privileges and the search path.
fn create_function(millis: u128) -> String {
    let idle = "pg_catalog.current_setting('idle_in_transaction_session_timeout')";
    let tcp = "pg_catalog.current_setting('tcp_user_timeout')";
    let is_linux = "pg_catalog.strpos(pg_catalog.version(), 'linux')::boolean";
    let set_idle =
        format!("pg_catalog.set_config('idle_in_transaction_session_timeout', '{millis}ms', true)");
    let body = format!(
        "DECLARE
  setting pg_catalog.text;
BEGIN
  /* The TCP timeout ends a client that stops reading. Only Linux has it, and other systems would log each attempt.
     The usual session has neither timeout, and takes this short path. */
  IF pg_catalog.texteq(pg_catalog.textcat({idle},
    {tcp}), '00') AND {is_linux} THEN
    setting := pg_catalog.set_config('tcp_user_timeout', {set_idle}, true);
    RETURN NULL;
  END IF;
  setting := {idle};
  IF pg_catalog.texteq(setting, '0') OR pg_catalog.interval_gt(setting::pg_catalog.interval, '{millis}ms') THEN
    setting := {set_idle};
  END IF;
  setting := {tcp};
  IF (pg_catalog.texteq(setting, '0') OR pg_catalog.int4gt(setting::pg_catalog.int4, {millis}))
    AND {is_linux} THEN
    setting := pg_catalog.set_config('tcp_user_timeout', '{millis}ms', true);
  END IF;
  RETURN NULL;
END"
    );
    let body = dollar_quoted("quote_literal(", &body, ")");
    let owner = "(SELECT relowner FROM pg_class WHERE oid = marks::regclass)";
    stop(
        &format!(
            "EXISTS (SELECT FROM pg_proc WHERE oid = to_regprocedure(limiter) AND pg_get_userbyid(proowner) <> current_user\n    \
             AND proowner <> {owner})"
        ),
        "another role owns the function ' || limiter || '; give it to the owner of the table, or drop it",
    ) + &indent(&format!(
        "EXECUTE 'CREATE OR REPLACE FUNCTION ' || limiter || ' RETURNS trigger LANGUAGE plpgsql AS ' || {body};
EXECUTE 'ALTER FUNCTION ' || limiter || ' OWNER TO ' || {owner}::regrole::text;
EXECUTE 'REVOKE ALL ON FUNCTION ' || limiter || ' FROM PUBLIC';"
    ))
}
