//! The error with which the statement of a table of marks refuses a token in PostgreSQL and SQLite.
//!
//! SQL has no expression that raises an error, so the statement passes a text to a function that rejects it, and
//! quotes it in its message. PostgreSQL answers no query after an error, so there the text also has the mark:
//! `fencepost refuses: TOKEN ISSUER RESOURCE`, with both names in hexadecimal digits.

use super::SqlError;

/// The beginning of the text.
pub(crate) const REFUSES: &str = "fencepost refuses:";

/// The row of the mark that has refused a token, as it is stored.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RefusingMark {
    pub(super) token: String,
    pub(super) issuer: String,
    pub(super) resource: String,
}

impl RefusingMark {
    /// Returns the mark that an error reports, if any.
    pub(super) fn of(error: &SqlError) -> Option<Self> {
        Self::parse(text_after_prefix(error)?)
    }

    /// The server may translate the message, so anything can follow the last digit.
    fn parse(text: &str) -> Option<Self> {
        let mut words = text.strip_prefix(' ')?.split(' ');
        let name = |word: &str| {
            let digits = word.split(|c: char| !c.is_ascii_hexdigit()).next()?;
            String::from_utf8(hex::decode(digits).ok()?).ok()
        };
        Some(Self {
            token: words.next()?.to_owned(),
            issuer: name(words.next()?)?,
            resource: name(words.next()?)?,
        })
    }
}

/// Whether a mark has caused this error.
#[allow(
    dead_code,
    reason = "a build with a single dialect does not use everything"
)]
pub(crate) fn is_refusal_of_mark(error: &SqlError) -> bool {
    text_after_prefix(error).is_some()
}

fn text_after_prefix(error: &SqlError) -> Option<&str> {
    match error {
        SqlError::Database(sqlx::Error::Database(error)) => {
            Some(error.message().split_once(REFUSES)?.1)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_is_read_from_a_translated_message() {
        for end in ["\"", "«", " »", "\"は不正です"] {
            let mark = RefusingMark {
                token: "9".to_owned(),
                issuer: "bank".to_owned(),
                resource: "ä 1".to_owned(),
            };
            let text = format!(" 9 62616e6b c3a42031{end}");
            assert_eq!(RefusingMark::parse(&text), Some(mark));
        }
        assert_eq!(RefusingMark::parse("', mark.token, encode("), None);
    }
}
