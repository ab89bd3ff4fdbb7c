//! The refusals of the triggers, and how a program recognizes them.
//!
//! The texts and codes are stable: programs in other languages match on them. The SQL files spell them out, and
//! `tests/guards/enforcement/sql_files.rs` checks that they agree with this file.

/// The prefix of every refusal.
const PREFIX: &str = "fencepost: ";

/// MySQL and MariaDB limit the message of a condition to this length.
#[cfg(test)]
const TEXT_CHARS_MAX: usize = 128;

/// A trigger refused a statement and rolled it back.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TriggerRefusal {
    /// The token is lower than the row's mark, or than the mark that was kept of a deleted row.
    #[error("fencepost: stale fencing token: presented {presented}, required {required}")]
    Stale {
        /// The token of the statement; 0 for a row that no holder has written.
        presented: u64,
        /// The lowest token that may write the row.
        required: u64,
    },
    /// The statement carried no token: it did not set the column, or set it to NULL, a negative number or a
    /// non-integer.
    #[error("fencepost: no fencing token: a write must set the token column to its token")]
    NoToken,
    /// A DELETE, a TRUNCATE, or a REPLACE that would have removed another row.
    #[error("fencepost: delete refused: with the row, the mark would be forgotten")]
    Delete,
    /// The statement would have changed the row's key.
    #[error("fencepost: key change refused: a row stays where its mark is")]
    KeyChange,
    /// The statement would have changed the issuer of a mark.
    #[error("fencepost: issuer change refused: tokens of two issuers do not compare")]
    IssuerChange,
    /// The table [requires a fence](super::RequiredFenceScript), and the transaction has not raised the mark of
    /// the row's resource. The database's message continues with the table, the resource and the remedy.
    #[error("fencepost: write without a fence")]
    Unfenced,
}

impl TriggerRefusal {
    /// The SQLSTATE in PostgreSQL, MySQL and MariaDB, from a class that neither the standard nor these
    /// databases use. SQLite has no such code; match the text there.
    #[must_use]
    pub const fn sqlstate(&self) -> &'static str {
        match self {
            Self::Stale { .. } => "ZF001",
            Self::NoToken => "ZF002",
            Self::Delete => "ZF003",
            Self::KeyChange => "ZF004",
            Self::IssuerChange => "ZF005",
            Self::Unfenced => "ZF006",
        }
    }

    /// Parses the message of a database error; `None` for any other error. The refusal may start anywhere,
    /// since drivers add text around it.
    #[must_use]
    pub fn from_message(message: &str) -> Option<Self> {
        let text = &message[message.find(PREFIX)?..];
        let fixed = [
            Self::NoToken,
            Self::Delete,
            Self::KeyChange,
            Self::IssuerChange,
            Self::Unfenced,
        ];
        if let Some(refused) = fixed
            .into_iter()
            .find(|refused| text.starts_with(&refused.to_string()))
        {
            return Some(refused);
        }
        let numbers = text.strip_prefix(STALE)?;
        let (presented, rest) = leading_number(numbers)?;
        let (required, _) = leading_number(rest.strip_prefix(REQUIRED)?)?;
        Some(Self::Stale {
            presented,
            required,
        })
    }
}

/// The text of [`TriggerRefusal::Stale`] before the presented token.
const STALE: &str = "fencepost: stale fencing token: presented ";
/// The text between the presented and the required token.
const REQUIRED: &str = ", required ";

fn leading_number(text: &str) -> Option<(u64, &str)> {
    let end = text
        .find(|c: char| !c.is_ascii_digit())
        .unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    Some((digits.parse().ok()?, rest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_read_back_from_among_a_drivers_words() {
        let stale = TriggerRefusal::Stale {
            presented: 5,
            required: 9_223_372_036_854_775_807,
        };
        for refused in [
            stale,
            TriggerRefusal::NoToken,
            TriggerRefusal::Delete,
            TriggerRefusal::KeyChange,
            TriggerRefusal::IssuerChange,
            TriggerRefusal::Unfenced,
        ] {
            let message = format!("error returned: '{refused}' (SQLSTATE ZF00x)");
            assert_eq!(
                TriggerRefusal::from_message(&message),
                Some(refused.clone())
            );
            assert!(refused.to_string().chars().count() <= TEXT_CHARS_MAX);
            // The triggers put the texts in single quotes.
            assert!(!refused.to_string().contains(['\'', '\\']));
        }
    }

    #[test]
    fn other_errors_are_not_taken_for_refusals() {
        for message in [
            "",
            "duplicate key",
            "fencepost: the key or the token column has changed",
            "fencepost: ",
            "fencepost: stale fencing token: presented x, required 7",
            "fencepost: stale fencing token: presented 5",
            "fencepost: stale fencing token: presented 99999999999999999999, required 7",
        ] {
            assert_eq!(TriggerRefusal::from_message(message), None, "{message}");
        }
    }
}
