//! Literals that migration tools pass on unchanged, whatever names they contain.

use crate::enforcement::{Dialect, name::literal};

/// Whether a name has brought in what tools replace even inside quotes: `%s` (psycopg), `:name` and `\:`
/// (SQLAlchemy), `?` (Knex) or `${name}` (Flyway).
pub(super) fn has_placeholder(body: &str) -> bool {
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
