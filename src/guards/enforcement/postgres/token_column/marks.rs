//! The table that keeps the marks of deleted rows.

use fencepost_core::guard::EqualTokens;

use super::{DELETE, KEEP, drop_trigger, function, trigger};
use crate::enforcement::{
    Enforcement, Script,
    name::Name,
    postgres::{do_block, regclass, text},
    sql_file::{join_blocks, sql},
};

pub(super) fn keep_marks(plan: &Enforcement, script: &mut Script) {
    let (table, marks) = (plan.table.quoted(), plan.marks_table().quoted());
    let (key, token) = (plan.key_list(), plan.token.quoted());
    script.add_step(
        "Keeps the marks of deleted rows, with the column types of the table's key. Only the triggers write to it.",
        format!("CREATE TABLE IF NOT EXISTS {marks} AS SELECT {key}, {token} FROM {table} WITH NO DATA"),
    );
    script.add_step(
        "Gives it the present names and types of these columns, and a primary key, without which a publication would\n\
         refuse its updates. Of keys that have become equal, the highest mark stays.",
        do_block(&align(plan)),
    );
    script.add_step(
        "Keeps the mark of a deleted row, and checks a new row against it.",
        function(plan, "keep", " SECURITY DEFINER", &keep_body(plan)),
    );
    trigger(plan, script, KEEP, "AFTER INSERT OR DELETE", "ROW", "keep");
    drop_trigger(plan, script, DELETE);
    script.add_step(
        "The function writes the marks with the rights of the table's owner, who may do anything to the table anyway, and\n\
         not with those of the role that applies this script.",
        do_block(&transfer_ownership(plan)),
    );
}

fn align(plan: &Enforcement) -> String {
    sql!(
        "align_marks.sql",
        table_class = regclass(&plan.table),
        marks_class = regclass(&plan.marks_table()),
        marks = plan.marks_table().quoted(),
        key = plan.key_list(),
        key_names = plan.key_names(),
        token = plan.token.quoted(),
        token_name = plan.token.literal(),
        old_index = plan.table.object_name("marks_key"),
    )
}

fn transfer_ownership(plan: &Enforcement) -> String {
    let (function, marks) = (plan.table.object_name("keep"), plan.marks_table().quoted());
    sql!(
        "transfer_marks.sql",
        table = regclass(&plan.table),
        alter_function = text(&format!("ALTER FUNCTION {function}() OWNER TO ")),
        alter_marks = text(&format!("ALTER TABLE {marks} OWNER TO ")),
    )
}

fn keep_body(plan: &Enforcement) -> String {
    let token = plan.token.quoted();
    let columns = plan.key.iter().chain([&plan.token]).map(Name::quoted);
    let copies = columns.map(|name| format!("fencepost_mark.{name} := fencepost_row.{name};"));
    let token_passes = match plan.equal {
        EqualTokens::MayWriteAgain => format!("m.{token} <= excluded.{token}"),
        // A row that no holder had written leaves no mark.
        EqualTokens::Once => format!("(m.{token} < excluded.{token} OR m.{token} = 0)"),
    };
    sql!(
        "keep.sql",
        marks = plan.marks_table().quoted(),
        key = plan.key_list(),
        token = token,
        mark_key = plan.key_of("fencepost_mark"),
        row_key = plan.key_of("fencepost_row"),
        copy_columns = join_blocks(copies),
        token_passes = token_passes,
        required_token = plan.required_token(&format!("fencepost_mark.{token}")),
    )
}
