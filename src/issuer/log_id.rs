//! Log positions, and the violated invariants that make a node exit.

use std::fmt;

/// The position of a committed entry: Raft term and log index.
///
/// Ordered by term, then by index, as in Raft. `0.0` is the position before the first entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// The log index. Commands start at 1, because entry 0 of Raft's log is the initial membership.
    pub index: u64,
}

impl LogId {
    /// Creates a log position.
    #[must_use]
    pub const fn new(term: u64, index: u64) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.term, self.index)
    }
}

/// A violated invariant. The state may be partly changed, and the node could issue a token twice. So it must exit
/// without a response to the caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvariantViolation {
    /// The entry is not the next one: an index is missing or repeated, or the term is lower.
    #[error("entry {next} does not directly follow the last applied entry {last}")]
    NotNext {
        /// The last applied entry.
        last: LogId,
        /// The rejected entry.
        next: LogId,
    },
    /// The token of a grant would not be greater than the last one.
    #[error("the token {value} of entry {at} is not greater than the last token {last}")]
    TokenNotIncreasing {
        /// The log entry of the grant.
        at: LogId,
        /// The value of its token.
        value: u64,
        /// The last issued token.
        last: u64,
    },
    /// The token of a grant would exceed the highest token.
    #[error("the token of entry {at} with floor {floor} exceeds the highest token")]
    TokenSpaceExhausted {
        /// The log entry of the grant.
        at: LogId,
        /// The current floor.
        floor: u64,
    },
    /// The state is inconsistent.
    #[error("the state is inconsistent at entry {at}: {what}")]
    Inconsistent {
        /// The entry being applied.
        at: LogId,
        /// What is inconsistent.
        what: &'static str,
    },
}
