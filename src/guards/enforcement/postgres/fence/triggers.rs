//! The triggers that a migration creates, and that [`super::status`] looks for.

use super::migration::Trigger;

pub(super) const NOTE: &str = "zz_fencepost_marks_note";
/// Each trigger on a table of marks, with its function. The usual statement for marks fires only the first.
pub(super) const ON_MARKS: [(Trigger, &str); 3] = [
    (RAISES, "note"),
    (CHANGES, "protect"),
    (TRUNCATES, "protect"),
];
const RAISES: Trigger = Trigger {
    name: NOTE,
    when: "AFTER INSERT OR UPDATE OF token",
    each: "ROW",
};
const CHANGES: Trigger = Trigger {
    name: "zz_fencepost_marks_keep",
    when: "AFTER UPDATE OF resource, issuer OR DELETE",
    each: "ROW",
};
const TRUNCATES: Trigger = Trigger {
    name: "zz_fencepost_marks_truncate",
    when: "BEFORE TRUNCATE",
    each: "STATEMENT",
};

/// Fires after the write, so it sees the row as other triggers have left it, and an upsert as what it has done.
pub(super) const ROWS: &str = "zz_fencepost_required_rows";
/// An UPDATE that moves a row to another partition fires [`ROWS`] as a DELETE and an INSERT. If inserts are exempt,
/// only a trigger before the UPDATE can check the new resource.
pub(super) const MOVES: &str = "zz_fencepost_required_moves";
pub(super) const TRUNCATE: &str = "zz_fencepost_required_truncate";

pub(super) const ON_ROWS: Trigger = Trigger {
    name: ROWS,
    when: "AFTER INSERT OR UPDATE OR DELETE",
    each: "ROW",
};
pub(super) const ON_MOVES: Trigger = Trigger {
    name: MOVES,
    when: "BEFORE UPDATE",
    each: "ROW",
};

/// Two sessions must not take one row for two resources. The catalogue cannot tell which types are safe: it calls
/// the output of floats and `bytea` immutable, although settings change it. A domain has the output of its base.
pub(super) const HAS_ONE_TEXT: &str = " AND (SELECT proname FROM pg_type t JOIN pg_proc p ON p.oid = typoutput WHERE t.oid = atttypid)\n    \
    IN ('int2out', 'int4out', 'int8out', 'numeric_out', 'textout', 'varcharout', 'bpcharout', 'nameout', 'citextout',\n    \
    'uuid_out', 'boolout', 'enum_out')";
