//! What a transaction remembers, in local settings.
//!
//! A local setting ends with its transaction, and a rollback to a savepoint undoes it, exactly like a mark. Each
//! value also names its transaction, so a copy that outlives it means nothing.
//!
//! **Never change these formats.** A migration replaces the function that writes notes, but the functions of other
//! tables, from earlier releases, still read them.

/// Notes are spread over this many settings, a power of two. With one, each mark would copy all earlier notes. With
/// one for each resource, a session would grow forever, because it never forgets the name of a setting.
const SETTINGS: u32 = 64;

/// Allows writes without a fence.
pub(super) const ALLOW_UNFENCED: &str =
    "set_config('fencepost.unfenced', pg_current_xact_id()::text, true)";
/// Reverses [`ALLOW_UNFENCED`].
pub(super) const END_UNFENCED: &str = "set_config('fencepost.unfenced', '', true)";
/// True after [`ALLOW_UNFENCED`], otherwise false or NULL.
pub(super) const ALLOWS_UNFENCED: &str = "pg_catalog.texteq(pg_catalog.current_setting('fencepost.unfenced', true), pg_catalog.pg_current_xact_id()::pg_catalog.text)";

/// The name of the setting for the notes of a resource.
pub(super) fn setting(resource: &str) -> String {
    format!(
        "pg_catalog.concat('fencepost.fenced_', pg_catalog.int4and(pg_catalog.hashtext({resource}), {}))",
        SETTINGS - 1
    )
}

/// The note of a mark in a table of marks. Names of tables have no tab. With the quotes and the parentheses, no
/// note is the beginning of another. Names have the collation "C", which could conflict with that of the marks.
pub(super) fn text(schema: &str, table: &str, resource: &str) -> String {
    format!(
        r#"pg_catalog.concat_ws(pg_catalog.chr(9), '(', pg_catalog.pg_current_xact_id(), {schema}, {table}, pg_catalog.quote_literal({resource} COLLATE pg_catalog."C"), ')')"#
    )
}

/// True if the setting has the note, otherwise false or NULL.
pub(super) fn is_in(setting: &str, note: &str) -> String {
    format!(
        "pg_catalog.strpos(pg_catalog.current_setting({setting}, true),\n        {note})::boolean"
    )
}
