//! What a transaction remembers, in a table.
//!
//! A rollback undoes a note together with its mark, also to a savepoint. After a commit the note stays, but it names
//! its transaction, and no later one has this name.
//!
//! **Never change these formats**: the triggers of tables from different releases share them.

pub(super) const NOTES: &str = "fencepost_notes";
pub(super) const COLUMNS: &str =
    "(`resource` VARBINARY(640) NOT NULL PRIMARY KEY, `noted_in` VARBINARY(100) NOT NULL)";

/// The key of the note that allows writes without a fence. It is not UTF-8, so no resource has it.
pub(super) const UNFENCED: &str = "CONCAT(x'ff', CONNECTION_ID())";
/// Names the last transaction that has made this note. A rollback does not undo it, so it only says when to look.
pub(super) const UNFENCED_HINT: &str = "@fencepost_unfenced";

/// The variables of [`NAME_TRANSACTION`], and one for messages.
pub(super) const VARIABLES: &str =
    "  DECLARE fencepost_thread BIGINT UNSIGNED DEFAULT PS_CURRENT_THREAD_ID();
  DECLARE fencepost_transaction VARBINARY(100);
  DECLARE fencepost_text VARCHAR(128) CHARACTER SET utf8mb4;\n";

/// Sets `fencepost_transaction`, to NULL if the server does not record one. The numbers of threads and events repeat
/// after a restart, and on a promoted replica. The UUID does not.
pub(super) const NAME_TRANSACTION: &str = "  IF @fencepost_session IS NULL THEN
    SET @fencepost_session = UUID();
  END IF;
  SELECT CONCAT(CAST(@fencepost_session AS BINARY), '/', MAX(EVENT_ID)) INTO fencepost_transaction
    FROM performance_schema.events_transactions_current WHERE THREAD_ID = fencepost_thread AND STATE = 'ACTIVE' LIMIT 1;\n";

/// Without a name for the transaction, this makes a note that is never found.
pub(super) fn write(key: &str) -> String {
    let name = "coalesce(fencepost_transaction, '')";
    format!(
        "  INSERT INTO `{NOTES}` (`resource`, `noted_in`) VALUES ({key}, {name})\n    \
         ON DUPLICATE KEY UPDATE `noted_in` = {name};\n"
    )
}

/// Sets `fencepost_found`. A transaction always sees its own notes. With MIXED or SERIALIZABLE, the search for
/// a missing one locks a gap, so valid writes must not make it. Without LIMIT, `sql_select_limit` would apply.
pub(super) fn find(key: &str) -> String {
    format!(
        "SELECT count(*) INTO fencepost_found FROM `{NOTES}` WHERE `resource` = {key} AND `noted_in` = fencepost_transaction LIMIT 1;"
    )
}
