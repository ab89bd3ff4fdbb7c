//! Lets the claim of the next holder overlap with the release (ADR 8).
//!
//! As soon as a Release is in the leader's log, the first waiter gets the grant that this entry will make, marked as
//! uncommitted. That is no lock yet. The waiter claims it, and the claim follows the Release in the log, so it can only
//! succeed when both are committed. If the Release is lost, no entry ever issues this token, and the claim finds it unknown.

use std::time::Duration;

use fencepost_core::token::TokenValue;
use fencepost_issuer::{Command, LogId, Replica};

use crate::{
    api::{base::validate::GrantKey, methods::Backend},
    clock,
    waits::{EarlyAnswer, WaitOutcome},
};

/// Nearer nodes gain nothing, because the syncs of the two entries stay in sequence. They would lose time, because the
/// claim could no longer share its sync with the next request of the previous holder.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(1);

impl Backend {
    /// Answers the first waiter once the release of this grant is in the log. Returns `None` if that is not possible, or of no use.
    pub(super) async fn grant_early(&self, released: &GrantKey) -> Option<EarlyAnswer> {
        let (raft, calls, now) = (self.node.raft(), self.waits.calls(), clock::now());
        if raft.round_trip_to_majority() < ROUND_TRIP_MIN || raft.overload().is_overloaded(now) {
            return None;
        }
        let (head, applied) = self.node.read_applied(|replica| {
            let machine = replica.machine();
            let head = machine.waiters(&released.resource).next()?;
            Some((head.request, machine.applied().index))
        })??;
        if !calls.accepts_early_grant(&head, now) {
            return None;
        }
        let entries = self.entries_up_to_release(released.token, applied).await?;
        let (request, outcome) = self.node.read_applied(|replica| {
            let forecast = replica.machine().forecast(&entries)?;
            let outcome = WaitOutcome::Uncommitted {
                token: forecast.token,
                lease: forecast.waiter.ttl.unclaimed_lease(),
                granted_at_ms: forecast.granted_at_ms,
            };
            Some((forecast.waiter.request, outcome))
        })??;
        calls.answer_early(request, outcome, now)
    }

    /// Waits until an entry after the index `seen` releases `token`. Returns `None` if the log is too far ahead of the state.
    async fn entries_up_to_release(
        &self,
        token: TokenValue,
        mut seen: u64,
    ) -> Option<Vec<(LogId, Command)>> {
        let raft = self.node.raft();
        loop {
            seen = raft.appended_after(seen).await?;
            let mut entries = raft.unapplied_commands();
            let position = entries.iter().position(
                |(_, command)| matches!(command, Command::Release(release) if release.token == token),
            );
            if let Some(position) = position {
                entries.truncate(position + 1);
                return Some(entries);
            }
            if entries.last().is_some_and(|(at, _)| at.index < seen) {
                return None;
            }
        }
    }
}

/// Whether one of `entries` makes this grant if it is committed. A command that is proposed now follows that entry.
pub(super) fn is_forecast(replica: &Replica, entries: &[(LogId, Command)], key: &GrantKey) -> bool {
    let forecast = replica.machine().forecast_of_token(entries, key.token);
    forecast.is_some_and(|it| it.waiter.resource == key.resource && it.waiter.holder == key.holder)
}
