//! Parses stored marks and versions.

use fencepost_core::{guard::Mark, resource::IssuerName, token::TokenValue};

use super::{
    SqlError,
    names::{Identifier, TableName},
};

/// How much of an invalid value an error shows.
const SHOWN_CHARS_MAX: usize = 80;

/// Parses a mark. Zero, the column's default, is below every token and means that there is no mark.
pub(crate) fn mark(
    table: &TableName,
    cell: Option<String>,
) -> Result<Option<TokenValue>, SqlError> {
    let number = cell.as_deref().and_then(|text| text.parse::<u64>().ok());
    let mark = match number {
        Some(0) => return Ok(None),
        Some(number) => TokenValue::new(number).ok(),
        None => None,
    };
    mark.map(Some).ok_or_else(|| SqlError::Mark {
        table: table.display_name(),
        found: excerpt(cell),
    })
}

/// Parses a row of a table of marks.
pub(super) fn mark_with_issuer(
    table: &TableName,
    issuer: Option<String>,
    token: Option<String>,
) -> Result<Option<Mark>, SqlError> {
    let Some(token) = mark(table, token)? else {
        return Ok(None);
    };
    let Some(Ok(name)) = issuer.as_deref().map(IssuerName::new) else {
        return Err(SqlError::Mark {
            table: table.display_name(),
            found: excerpt(issuer),
        });
    };
    Ok(Some(Mark {
        issuer: name,
        token,
    }))
}

/// Parses the version of a row.
pub(super) fn version(
    table: &TableName,
    column: &Identifier,
    cell: Option<String>,
) -> Result<i64, SqlError> {
    let number = cell.as_deref().and_then(|text| text.parse().ok());
    number.ok_or_else(|| SqlError::Version {
        table: table.display_name(),
        column: column.name().to_owned(),
        found: excerpt(cell),
    })
}

pub(crate) fn excerpt(cell: Option<String>) -> String {
    let text = cell.unwrap_or_else(|| "NULL".to_owned());
    text.chars().take(SHOWN_CHARS_MAX).collect()
}
