//! Checks that resource, holder and token belong to the same grant.
//!
//! A renewal or a release names all three, so that a guessed or mistyped token ends nothing. If they match
//! in the leader's state, the command is proposed, and decided when it is applied. If they do not match,
//! this leader may be behind or deposed, so it checks again after a read barrier.

use std::time::Instant;

use fencepost_core::grant::EndedHow;
use fencepost_issuer::Replica;

use super::early_grant::is_forecast;
use crate::api::{
    base::{
        CallError,
        validate::{GrantKey, ValidatedRenewal},
    },
    methods::Backend,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrantState {
    Live,
    /// An entry that is not applied yet makes this grant. Only a renewal can have this state.
    Forecast,
    /// The token was issued, and its grant has ended.
    Ended(EndedHow),
    Unknown,
}

impl GrantState {
    /// Whether the log decides the outcome.
    pub(super) fn needs_entry(self) -> bool {
        matches!(self, Self::Live | Self::Forecast)
    }
}

fn grant_state(replica: &Replica, key: &GrantKey) -> GrantState {
    let machine = replica.machine();
    match machine.grant(key.token) {
        Some(grant) if grant.resource == key.resource && grant.holder == key.holder => {
            GrantState::Live
        }
        Some(_) => GrantState::Unknown,
        None => machine
            .how_ended(key.token)
            .map_or(GrantState::Unknown, GrantState::Ended),
    }
}

impl Backend {
    /// `Live` may be outdated when a command is applied. The other results are current as of the call.
    pub(super) async fn check_grant(
        &self,
        key: &GrantKey,
        deadline: Instant,
    ) -> Result<GrantState, CallError> {
        let [state] = self.confirmed(|| [self.grant_state(key)], deadline).await?;
        Ok(state)
    }

    /// Like [`Self::check_grant`]. A forecast may also be outdated.
    pub(super) async fn check_renewed_grants(
        &self,
        renewals: &[ValidatedRenewal],
        deadline: Instant,
    ) -> Result<Vec<GrantState>, CallError> {
        self.confirmed(|| self.renewed_states(renewals), deadline)
            .await
    }

    /// Returns the result of `look`. Unless the log decides each outcome, it looks again after a read barrier.
    async fn confirmed<States: AsRef<[GrantState]>>(
        &self,
        look: impl Fn() -> States,
        deadline: Instant,
    ) -> Result<States, CallError> {
        let states = look();
        if states.as_ref().iter().all(|state| state.needs_entry()) {
            return Ok(states);
        }
        self.node.read_barrier(deadline).await?;
        Ok(look())
    }

    /// The state of the grant at this node, without a read barrier.
    pub(super) fn grant_state(&self, key: &GrantKey) -> GrantState {
        let state = self.node.read_applied(|replica| grant_state(replica, key));
        state.unwrap_or(GrantState::Unknown)
    }

    fn renewed_states(&self, renewals: &[ValidatedRenewal]) -> Vec<GrantState> {
        let is_ahead = |replica: &Replica| {
            let applied = replica.machine().token_lower_bound();
            renewals.iter().any(|one| one.key.token.get() > applied)
        };
        // Decoding the log is costly, and only a token that no applied entry has issued needs it.
        let unapplied = match self.node.read_applied(is_ahead) {
            Some(true) => self.node.raft().unapplied_commands(),
            _ => Vec::new(),
        };
        let state_of = |replica: &Replica, one: &ValidatedRenewal| {
            // An entry names only the token. So even after a wrong forecast, this one could not shorten another holder's lease.
            let only_extends = one.renewal.ttl.is_none() && !one.is_finished;
            match grant_state(replica, &one.key) {
                GrantState::Unknown
                    if only_extends && is_forecast(replica, &unapplied, &one.key) =>
                {
                    GrantState::Forecast
                }
                state => state,
            }
        };
        let look = |replica: &Replica| renewals.iter().map(|one| state_of(replica, one)).collect();
        let states = self.node.read_applied(look);
        // No entry was applied here yet.
        states.unwrap_or_else(|| vec![GrantState::Unknown; renewals.len()])
    }
}
