//! Minimum holds. The client looks one up for each release of a hold, also after a loss or a late renewal.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fencepost_core::grant::Ttl;
use fencepost_core::token::TokenValue;

use crate::base::clock::BootInstant;
use crate::base::error::Error;

/// The options of a hold that set its minimum.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Minimum {
    pub(crate) at_least: Option<Ttl>,
    pub(crate) keep_after_failure: bool,
    pub(crate) release_on_mark_failed: bool,
    /// The library runs the work as a closure, and so sees a failure by itself.
    pub(crate) sees_result: bool,
}

impl Minimum {
    pub(crate) fn validate(self, operation: &'static str) -> Result<(), Error> {
        const NO_MINIMUM: &str = "it needs a minimum hold, so also set at_least";
        let options = (self.keep_after_failure, self.release_on_mark_failed);
        let (field, limit) = match (self.at_least, options) {
            (_, (true, true)) => (
                "release_on_mark_failed",
                "it contradicts keep_after_failure, so set only one of them",
            ),
            (None, (true, _)) => ("keep_after_failure", NO_MINIMUM),
            (None, (_, true)) => ("release_on_mark_failed", NO_MINIMUM),
            (Some(_), (false, false)) if !self.sees_result => (
                "at_least",
                "an awaited hold cannot see that its work has failed, so a retry would be skipped. Pass the work to \
                 `run` as a closure. Or add `release_on_mark_failed` and call `mark_failed` after a failure, or add \
                 `keep_after_failure`",
            ),
            _ => return Ok(()),
        };
        Err(Error::invalid(operation, field, limit.to_owned()))
    }

    /// Raises `ttl` to the minimum, so that the lock stays held after a crash.
    pub(crate) fn cover(self, ttl: Ttl) -> Ttl {
        self.at_least.map_or(ttl, |at_least| at_least.max(ttl))
    }
}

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
    pub(crate) fn insert(&self, now: BootInstant, token: TokenValue, minimum: Minimum) {
        let Some(at_least) = minimum.at_least else {
            return;
        };
        let end = End {
            at: now.plus(at_least.as_duration()),
            keep_after_failure: minimum.keep_after_failure,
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
