//! The cluster's own guard register, and the alarm for tokens that were never issued.
//!
//! Most presented tokens are at or below the mark of their resource, and cost no log entry. Any node
//! rejects a lower token from its own state: marks only increase, so a stale token stays stale. The leader
//! answers for a token at the mark, after a read barrier. Only a token that would raise the mark is
//! proposed, and only such a call may be asked to retry later.

mod admit;
mod high_water;
mod report;
mod token_ahead;
mod validate;

pub(in crate::api) use admit::Admit;
pub(in crate::api) use high_water::HighWater;
pub(in crate::api) use report::Report;
pub(super) use token_ahead::TokenAheadAlarm;
