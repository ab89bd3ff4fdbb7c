//! The migration that limits how long a transaction may be idle after it has presented a token.
//! `limit_idle_time.sql` is the function of its trigger.

use super::{locks::BLOCKING_TIMEOUT, migration, triggers::Trigger};
use crate::enforcement::{
    Dialect, IdleTimeoutScript,
    postgres::dollar_quoted,
    sql_file::{block_if, sql},
    tables::create_marks,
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
    let create = create_marks(Dialect::Postgres, "' || marks || '");
    let steps = sql!(
        "apply.sql",
        body = dollar_quoted(&sql!("limit_idle_time.sql", millis = millis)),
        trigger = IDLE.name,
        when = IDLE.when,
        each = IDLE.each,
        works = IDLE.works(),
        lock_timeout = BLOCKING_TIMEOUT,
        create_marks = block_if(plan.creates_table, || format!("EXECUTE '{create}';")),
    );
    statement(plan, &header, &steps)
}

pub(in crate::enforcement) fn undo(plan: &IdleTimeoutScript) -> String {
    let header = "fencepost: remove the idle timeout of fenced transactions. All marks are kept.";
    let steps = sql!(
        "undo.sql",
        trigger = IDLE.name,
        lock_timeout = BLOCKING_TIMEOUT
    );
    statement(plan, header, &steps)
}

fn statement(plan: &IdleTimeoutScript, header: &str, steps: &str) -> String {
    let marks = &plan.marks;
    let schema = match plan.creates_table && !marks.names_schema() {
        true => "coalesce(old_schemas[1], 'public')".to_owned(),
        false => marks.postgres_schema().literal(),
    };
    let check_schema = migration::check_schema(marks, "marks_schema", "' || marks_schema || '");
    let block = sql!(
        "block.sql",
        schema = schema,
        marks_name = marks.name().literal(),
        function_name = marks.related_table("idle").name().literal(),
        check_schema = check_schema.unwrap_or_default(),
        steps = steps,
    );
    migration::statement(header, &[], &[block])
}
