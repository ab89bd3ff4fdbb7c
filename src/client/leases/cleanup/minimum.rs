//! Minimum holds. The client looks one up for each release of a hold, also after a loss or a late renewal.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use fencepost_core::grant::Ttl;
use fencepost_core::token::TokenValue;

use crate::base::clock::BootInstant;

#[derive(Default)]
pub(crate) struct MinimumHolds(Mutex<Ends>);

#[derive(Default)]
struct Ends {
    by_token: BTreeMap<TokenValue, BootInstant>,
    /// Past ends are removed when there are more than this many.
    prune_above: usize,
}

impl MinimumHolds {
    pub(crate) fn insert(&self, now: BootInstant, token: TokenValue, minimum: Ttl) {
        let mut ends = self.ends();
        ends.by_token.insert(token, now.plus(minimum.as_duration()));
        if ends.by_token.len() > ends.prune_above {
            ends.by_token.retain(|_, end| now < *end);
            ends.prune_above = 2 * ends.by_token.len();
        }
    }

    /// When the minimum hold of a grant ends; `None` if it has none, or if that is over.
    pub(crate) fn end(&self, now: BootInstant, token: TokenValue) -> Option<BootInstant> {
        let end = self.ends().by_token.get(&token).copied();
        end.filter(|end| now < *end)
    }

    fn ends(&self) -> MutexGuard<'_, Ends> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
