//! The table that keeps the marks of deleted rows.

use fencepost_core::guard::EqualTokens;

use super::{
    super::super::{
        Enforcement, Script,
        name::{Name, literal},
        plan::join_columns,
        refusal::OTHER_KEY,
    },
    checks::{of_table, run_procedure, stop},
    replace_trigger, signal_changed, signal_stale,
};

pub(super) fn create_table(plan: &Enforcement, script: &mut Script) {
    let (kept, key, token) = (
        plan.marks_table().quoted(),
        plan.key_list(),
        plan.token.quoted(),
    );
    script.add_step(
        "Keeps the marks of deleted rows, with the column types of the table's key. Only the triggers write to it.",
        format!(
            "CREATE TABLE IF NOT EXISTS {kept} (PRIMARY KEY ({key})) ENGINE = InnoDB\n  AS SELECT {key}, {token} FROM {} WHERE FALSE",
            plan.table.quoted()
        ),
    );
    let columns = plan.key.iter().chain([&plan.token]);
    let count = plan.key.len() + 1;
    let mut body = "  DECLARE fencepost_old VARCHAR(64) CHARACTER SET utf8mb4;\n".to_owned();
    body += &stop(
        &format!(
            "(SELECT count(*) FROM information_schema.columns WHERE {}) <> {count}",
            of_table(&plan.marks_table())
        ),
        OTHER_KEY,
    );
    for (position, column) in (1..).zip(columns) {
        body += &align(plan, position, column);
    }
    // Fails without the rights that the triggers need.
    body += &format!(
        "  INSERT INTO {kept} ({key}, {token}) SELECT {key}, {token} FROM {kept} WHERE FALSE;\n  \
         UPDATE {kept} SET {token} = 0 WHERE FALSE;\n"
    );
    let why = "Gives it the present names and types of these columns.";
    run_procedure(&plan.table, script, why, &body);
}

/// Changes one column of the marks if the guarded table has changed it. A column that the guarded table no
/// longer has counts as renamed to the one at its position.
fn align(plan: &Enforcement, position: usize, column: &Name) -> String {
    let view = "FROM information_schema.columns WHERE";
    let (table, marks) = (of_table(&plan.table), of_table(&plan.marks_table()));
    let name = column.literal();
    let kind = "CONCAT(CONVERT(column_type USING utf8mb4), coalesce(CONCAT(' COLLATE ', collation_name), ''))";
    let wanted = format!("(SELECT {kind} {view} {table} AND column_name = {name})");
    let alter = format!("ALTER TABLE {} CHANGE `", plan.marks_table().quoted());
    format!(
        "  SET fencepost_old = coalesce((SELECT column_name {view} {marks} AND column_name = {name}),\n    \
           (SELECT column_name {view} {marks} AND ordinal_position = {position}\n      \
           AND column_name NOT IN (SELECT column_name {view} {table})));\n{}  \
         IF NOT ({wanted}\n      <=> (SELECT {kind} {view} {marks} AND column_name = {name})) THEN\n    \
           SET @fencepost_alter = CONCAT({}, REPLACE(fencepost_old, '`', '``'), {},\n      {wanted}, ' NOT NULL');\n    \
           PREPARE fencepost_alter FROM @fencepost_alter;\n    EXECUTE fencepost_alter;\n    DEALLOCATE PREPARE fencepost_alter;\n  \
         END IF;\n",
        stop("fencepost_old IS NULL", OTHER_KEY),
        literal(plan.dialect, &alter),
        literal(plan.dialect, &format!("` {} ", column.quoted())),
    )
}

/// Keeps marks after their rows are deleted. Both triggers write the mark's row, even if it does not exist
/// yet, and so lock it: they read the current mark, not the one in the transaction's snapshot.
pub(super) fn keep_marks(plan: &Enforcement, script: &mut Script) {
    let (kept, token) = (plan.marks_table().quoted(), plan.token.quoted());
    replace_trigger(
        plan,
        script,
        "Keeps the mark of a deleted row.",
        ("keep", "AFTER DELETE"),
        &lock_mark(plan, "OLD", &format!("OLD.{token}")),
    );
    let refuses = match plan.equal {
        EqualTokens::MayWriteAgain => format!("NEW.{token} < fencepost_mark"),
        // A row that no holder had written leaves no mark.
        EqualTokens::Once => format!("NEW.{token} <= fencepost_mark AND fencepost_mark > 0"),
    };
    let stale = signal_stale(
        &format!("NEW.{token}"),
        &plan.required_token("fencepost_mark"),
    );
    replace_trigger(
        plan,
        script,
        "Checks a new row against the kept mark, also that of a row which REPLACE has just removed.",
        ("judge", "AFTER INSERT"),
        &format!(
            "{}  IF {refuses} THEN\n    {stale}\n  END IF;\n  UPDATE {kept} AS m SET m.{token} = NEW.{token} WHERE {};\n",
            lock_mark(plan, "NEW", "0"),
            same_key(plan, "NEW")
        ),
    );
}

fn same_key(plan: &Enforcement, row: &str) -> String {
    join_columns(&plan.key, " AND ", |column| {
        format!("m.{0} = {row}.{0}", column.quoted())
    })
}

/// Raises the row's mark to at least `lowest`, and reads it into `fencepost_mark`. It is not found if the key was
/// cut or rounded to fit, or has another collation by now.
fn lock_mark(plan: &Enforcement, row: &str, lowest: &str) -> String {
    let (kept, key, token) = (
        plan.marks_table().quoted(),
        plan.key_list(),
        plan.token.quoted(),
    );
    let values = plan.key_of(row);
    let collated = join_columns(&plan.key, " AND ", |column| {
        format!("COLLATION(m.{0}) = COLLATION({row}.{0})", column.quoted())
    });
    format!(
        "  INSERT INTO {kept} ({key}, {token}) VALUES ({values}, {lowest})\n    \
         ON DUPLICATE KEY UPDATE {token} = GREATEST({token}, {lowest});\n  \
         SELECT m.{token} INTO fencepost_mark FROM {kept} AS m WHERE {} AND {collated} FOR UPDATE;\n  \
         IF fencepost_mark IS NULL THEN\n    {}\n  END IF;\n",
        same_key(plan, row),
        signal_changed()
    )
}
