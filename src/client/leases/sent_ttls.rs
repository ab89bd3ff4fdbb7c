//! The TTLs that this client has sent in renewals.
//!
//! Renewals have no order: a delayed copy of one may set its TTL again after any later one. So a holder can rely
//! only on the shortest TTL that it has sent for its grant. Renewals that keep the TTL need no memory.

use std::collections::BTreeMap;
use std::time::Duration;

use fencepost_core::limits::TTL_MS_MAX;
use fencepost_core::token::TokenValue;

use crate::base::clock::BootInstant;
use crate::base::outcome::RenewOutcome;

/// How long a grant is remembered after its lease should have ended. An outage can delay the end.
const RETENTION: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(super) struct SentTtls {
    grants: BTreeMap<TokenValue, TtlRange>,
    /// Expired grants are removed when there are more than this many.
    prune_above: usize,
}

struct TtlRange {
    shortest: Duration,
    longest: Duration,
    /// When the lease ends at the latest, unless it is renewed.
    ends_by: BootInstant,
}

impl SentTtls {
    /// Records a TTL before it is sent.
    pub(super) fn insert(&mut self, now: BootInstant, token: TokenValue, ttl: Duration) {
        let (shortest, longest) = match self.grants.get(&token) {
            Some(sent) => (sent.shortest.min(ttl), sent.longest.max(ttl)),
            None => (ttl, ttl),
        };
        // Until a renewal is acknowledged, the lease may have any length.
        let ends_by = now.plus(Duration::from_millis(TTL_MS_MAX));
        self.grants.insert(
            token,
            TtlRange {
                shortest,
                longest,
                ends_by,
            },
        );
        if self.grants.len() > self.prune_above {
            self.grants
                .retain(|_, sent| now < sent.ends_by.plus(RETENTION));
            self.prune_above = 2 * self.grants.len();
        }
    }

    pub(super) fn shortest(&self, token: TokenValue) -> Option<Duration> {
        self.grants.get(&token).map(|sent| sent.shortest)
    }

    /// Forgets a grant that has ended.
    pub(super) fn remove(&mut self, token: TokenValue) {
        self.grants.remove(&token);
    }

    /// Limits the `safe_until` of an outcome to the shortest TTL.
    pub(super) fn limit(
        &mut self,
        now: BootInstant,
        token: TokenValue,
        outcome: &mut RenewOutcome,
    ) {
        match (outcome, self.grants.get_mut(&token)) {
            (RenewOutcome::Renewed { lease, safe_until }, Some(sent)) => {
                sent.ends_by = now.plus(sent.longest.max(*lease));
                *safe_until = safe_until.minus(lease.saturating_sub(sent.shortest));
            }
            (RenewOutcome::Ended(_), Some(_)) => self.remove(token),
            // `Unknown` may only mean that the renewal named the wrong holder.
            (RenewOutcome::Unknown, _) | (_, None) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abandoned_grants_are_forgotten_and_renewed_ones_are_not() {
        let lease = Duration::from_secs(600);
        let token = |number: u32| TokenValue::new(number.into()).unwrap();
        let mut sent = SentTtls::default();
        for number in 1..1_000 {
            let now = BootInstant::from_boot(lease * number);
            sent.insert(now, token(number), lease);
            for token in [token(1), token(number)] {
                let safe_until = now.plus(lease);
                sent.limit(now, token, &mut RenewOutcome::Renewed { lease, safe_until });
            }
        }
        assert!(sent.grants.len() < 20);
        assert_eq!(sent.shortest(token(1)), Some(lease));
    }
}
