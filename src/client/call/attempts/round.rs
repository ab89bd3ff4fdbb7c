//! The nodes that a call has tried since its last backoff.

use super::Attempts;
use crate::base::backoff::BackoffReason;

impl Attempts {
    pub(crate) fn must_back_off(&self) -> bool {
        self.backoff.is_some()
    }

    /// Starts a new round. Returns why the client backs off before it, and the number of the round that ended.
    pub(crate) fn new_round(&mut self) -> (BackoffReason, u32) {
        let round = self.rounds;
        self.rounds += 1;
        let reason = self.backoff.take().unwrap_or_else(|| {
            let has_refused = |node| self.tls_refusals.contains_key(node);
            match !self.tried.is_empty() && self.tried.iter().all(has_refused) {
                true => BackoffReason::TlsRefused,
                false => BackoffReason::NoLeader,
            }
        });
        let last = self.tried.pop();
        self.was_overloaded = matches!(reason, BackoffReason::Overloaded(_));
        self.overloaded_node = last.filter(|_| self.was_overloaded);
        self.tried.clear();
        (reason, round)
    }
}
