//! Errors of conditional updates.

use std::{error::Error, fmt};

use crate::sequencer::Sequencer;

use super::super::{GuardError, Mark};

/// A conditional update failed, or the store rejected it for a reason other than the token.
#[derive(Debug, thiserror::Error)]
pub enum ApplyError<E: Error + 'static> {
    /// The store failed. The mutation was applied completely or not at all, and the call may be repeated.
    #[error(transparent)]
    Store(#[from] E),
    /// The store updated nothing, although its mark admits the token. Possible reasons: another condition of
    /// the update (missing row, changed version), a mark that was lowered or deleted, or a client that sent
    /// the update twice and reports the second attempt. It does not count as applied.
    #[error(
        "the store updated nothing for {sequencer}, although the mark ({mark}) admits the token: check the other conditions of the update"
    )]
    Unexplained {
        /// The presented sequencer.
        sequencer: Box<Sequencer>,
        /// The mark after the update.
        mark: CurrentMark,
    },
}

impl<E: Error> From<ApplyError<E>> for GuardError<ApplyError<E>> {
    fn from(error: ApplyError<E>) -> Self {
        Self::Failed(error)
    }
}

/// A mark for display: `none`, or its token and issuer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CurrentMark(pub Option<Mark>);

impl fmt::Display for CurrentMark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            None => f.write_str("none"),
            Some(mark) => write!(f, "token {} of issuer \"{}\"", mark.token, mark.issuer),
        }
    }
}
