//! Checks that resource, holder and token belong to the same grant.
//!
//! A renewal or a release names all three, so that a guessed or mistyped token ends nothing. If they match
//! in the leader's state, the command is proposed, and decided when it is applied. If they do not match,
//! this leader may be behind or deposed, so it checks again after a read barrier.

use std::time::Instant;

use fencepost_core::grant::EndedHow;
use fencepost_issuer::Replica;

use crate::api::{
    base::{CallError, validate::GrantKey},
    methods::Backend,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GrantState {
    Live,
    /// The token was issued, and its grant has ended.
    Ended(EndedHow),
    Unknown,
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
    pub(super) async fn check_grants(
        &self,
        keys: &[&GrantKey],
        deadline: Instant,
    ) -> Result<Vec<GrantState>, CallError> {
        let states = self.grant_states(keys);
        if states
            .iter()
            .all(|grant_state| *grant_state == GrantState::Live)
        {
            return Ok(states);
        }
        self.node.read_barrier(deadline).await?;
        Ok(self.grant_states(keys))
    }

    fn grant_states(&self, keys: &[&GrantKey]) -> Vec<GrantState> {
        let look = |replica: &Replica| {
            let grant_states = keys.iter().map(|key| grant_state(replica, key));
            grant_states.collect()
        };
        let states = self.node.read_applied(look);
        // No entry was applied here yet.
        states.unwrap_or_else(|| vec![GrantState::Unknown; keys.len()])
    }
}
