//! What a release will grant, before its entry is applied.

use fencepost_core::token::{Token, TokenValue};

use super::Machine;
use crate::{Command, LogId, Waiter};

/// A grant that an entry of the log makes if that entry is ever committed.
#[derive(Debug, Clone, Copy)]
pub struct Forecast<'a> {
    /// If the entry is lost, no other one issues this token.
    pub token: Token,
    /// The first waiter, which gets the grant.
    pub waiter: &'a Waiter,
    /// The leader's wall clock in the entry.
    pub granted_at_ms: u64,
}

impl Machine {
    /// Returns the grant that the last of `entries` makes. Returns `None` unless that entry releases a lock with a queue,
    /// and the result is certain. `entries` are consecutive, and may begin with applied ones.
    ///
    /// They must have the term of the last applied entry. One leader has then written them all, so every log with the last
    /// one also has the others (Raft paper, section 5.3).
    #[must_use]
    pub fn forecast(&self, entries: &[(LogId, Command)]) -> Option<Forecast<'_>> {
        let applied = entries.partition_point(|(at, _)| at.index <= self.applied.index);
        let entries = &entries[applied..];
        let ((at, Command::Release(release)), earlier) = entries.split_last()? else {
            return None;
        };
        let mut positions = entries.iter().zip(self.applied.index + 1..);
        if !positions.all(|((at, _), index)| *at == LogId::new(self.applied.term, index)) {
            return None;
        }
        let grant = self.grant(release.token)?;
        let head = self.waiters(&grant.resource).next()?;
        // Only the end of the grant, a change of the first waiter or a new floor gives the release another result.
        let may_interfere = |(_, command): &(LogId, Command)| match command {
            Command::Acquire(acquire) => {
                acquire.resource == grant.resource
                    && (acquire.holder == grant.holder || acquire.holder == head.holder)
            }
            Command::Release(other) => other.token == release.token,
            Command::Revoke(revoke) | Command::BeginRevocation(revoke) => {
                revoke.token == release.token
            }
            Command::Finish(finish) => finish.renewal.token == release.token,
            Command::Expire(expire) => expire.leases.iter().any(|due| due.token == release.token),
            Command::Withdraw(withdraw) => {
                let mut withdrawals = withdraw.withdrawals.iter();
                withdrawals.any(|withdrawal| withdrawal.request == head.request)
            }
            Command::RaiseFloor(_) => true,
            // A promotion needs a free resource.
            Command::Promote(_) => false,
            Command::Renew(_) | Command::Admit(_) | Command::RaiseLevel(_) => false,
        };
        if earlier.iter().any(may_interfere) {
            return None;
        }
        Some(Forecast {
            token: self.next_token(*at).ok()?,
            waiter: head,
            granted_at_ms: release.stamped_at_ms,
        })
    }

    /// Like [`Self::forecast`], for whichever of `entries` issues `token`.
    #[must_use]
    pub fn forecast_of_token(
        &self,
        entries: &[(LogId, Command)],
        token: TokenValue,
    ) -> Option<Forecast<'_>> {
        // While the term and the floor stay, tokens rise with the index.
        let ahead = token.get().checked_sub(self.token_lower_bound())?;
        let index = self.applied.index.checked_add(ahead)?;
        let count = entries.partition_point(|(at, _)| at.index <= index);
        let forecast = self.forecast(&entries[..count])?;
        (forecast.token.value() == token).then_some(forecast)
    }
}
