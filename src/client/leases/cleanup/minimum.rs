//! Minimum holds. The client looks one up for each release of a hold, also after a loss or a late renewal.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fencepost_core::token::TokenValue;

use crate::base::clock::BootInstant;
use crate::leases::limits::HoldLimits;

#[derive(Default)]
pub(crate) struct MinimumHolds(Mutex<Ends>);

#[derive(Default)]
struct Ends {
    by_token: BTreeMap<TokenValue, End>,
    /// Past ends are removed when there are more than this many.
    prune_above: usize,
}

struct End {
    at: BootInstant,
    keep_after_failure: bool,
    is_finished: bool,
}

impl MinimumHolds {
    pub(crate) fn insert(&self, now: BootInstant, token: TokenValue, limits: HoldLimits) {
        let Some(at_least) = limits.at_least else {
            return;
        };
        let end = End {
            at: now.plus(at_least.as_duration()),
            keep_after_failure: limits.keep_after_failure,
            is_finished: false,
        };
        let mut ends = self.ends();
        ends.by_token.insert(token, end);
        if ends.by_token.len() > ends.prune_above {
            ends.by_token.retain(|_, end| now < end.at);
            ends.prune_above = 2 * ends.by_token.len();
        }
    }

    /// Ends the minimum hold of a grant whose work has failed, unless the hold has asked to keep it. Returns whether
    /// this call has ended it.
    pub(crate) fn end_after_failure(&self, token: TokenValue) -> bool {
        let by_token = &mut self.ends().by_token;
        let is_kept = by_token
            .get(&token)
            .is_none_or(|end| end.keep_after_failure);
        !is_kept && by_token.remove(&token).is_some()
    }

    pub(crate) fn remove(&self, token: TokenValue) {
        self.ends().by_token.remove(&token);
    }

    /// Records that the holder has given its lock up. The client also ends a hold whose lease has expired under its work.
    pub(crate) fn mark_finished(&self, token: TokenValue) {
        if let Some(end) = self.ends().by_token.get_mut(&token) {
            end.is_finished = true;
        }
    }

    pub(crate) fn is_finished(&self, token: TokenValue) -> bool {
        self.ends()
            .by_token
            .get(&token)
            .is_some_and(|end| end.is_finished)
    }

    /// When the minimum hold of a grant ends; `None` if it has none, or if that is over.
    pub(crate) fn end(&self, now: BootInstant, token: TokenValue) -> Option<BootInstant> {
        let end = self.ends().by_token.get(&token).map(|end| end.at);
        end.filter(|end| now < *end)
    }

    fn ends(&self) -> MutexGuard<'_, Ends> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
