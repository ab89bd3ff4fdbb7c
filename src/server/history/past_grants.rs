//! Finds the past grants of one resource, the newest first.
//!
//! The history has no index by resource, which every entry would have to pay for. So a search looks at entry after
//! entry until one ends a grant. The token of this grant names the entry that made it, and the search continues there.

use std::sync::Arc;

use fencepost_core::{
    grant::{EndedHow, Revocation},
    resource::{Holder, ResourceName},
    token::Token,
};
use fencepost_issuer::Event;

use super::{EntryEvents, History, HistoryState};

/// How many events a step looks at. The state machine may have to wait for a step: about 0.1 ms.
const STEP_EVENTS_MAX: usize = 1_024;

/// A grant that has ended. Times are milliseconds since 1970 on the wall clock of the leader at that time.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct PastGrant {
    pub(crate) holder: Holder,
    pub(crate) token: Token,
    pub(crate) start: GrantStart,
    pub(crate) ended_at_ms: u64,
    pub(crate) how: EndedHow,
    pub(crate) revocation: Option<Arc<Revocation>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GrantStart {
    At(u64),
    /// The entry that made the grant is no longer in the history.
    Before(u64),
}

/// The result of one step of a search.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum GrantSearch {
    /// The search continues at the index of its token.
    Found(PastGrant),
    ContinueAt(u64),
    /// The history has no older grant.
    Finished,
}

impl History {
    /// Looks for the last grant of `resource` that ended at or before the entry `index`.
    pub(crate) fn search_grant(&self, resource: &ResourceName, index: u64) -> GrantSearch {
        let state = self.state();
        let mut events = 0;
        for entry in state.changes.back_from(index) {
            if events >= STEP_EVENTS_MAX {
                return GrantSearch::ContinueAt(entry.at.index);
            }
            events += entry.events.len();
            if let Some(grant) = state.grant_ended_by(entry, resource) {
                return GrantSearch::Found(grant);
            }
        }
        GrantSearch::Finished
    }

    /// Returns a time after which the history has the end of every grant; `None` if it has all since the cluster formed.
    pub(crate) fn complete_since_ms(&self) -> Option<u64> {
        self.state().complete_since_ms()
    }
}

impl HistoryState {
    /// Rounds up to a second: the exact time is that of an event which the caller may have no right to read.
    fn complete_since_ms(&self) -> Option<u64> {
        let oldest_ms = self.changes.oldest_ms()?;
        Some((oldest_ms / 1_000 + 1).saturating_mul(1_000))
    }

    /// An entry ends at most one grant of a resource.
    fn grant_ended_by(&self, entry: &EntryEvents, wanted: &ResourceName) -> Option<PastGrant> {
        entry.events.iter().find_map(|event| match event {
            Event::Ended {
                resource,
                holder,
                token,
                how,
                revocation,
                ..
            } if resource == wanted => Some(PastGrant {
                holder: holder.clone(),
                token: *token,
                start: self.start_of(*token, entry.at_ms),
                ended_at_ms: entry.at_ms,
                how: *how,
                revocation: revocation.clone(),
            }),
            _ => None,
        })
    }

    fn start_of(&self, token: Token, ended_at_ms: u64) -> GrantStart {
        match self.changes.back_from(token.index()).next() {
            Some(entry) if entry.at.index == token.index() => GrantStart::At(entry.at_ms),
            _ => {
                let oldest_ms = self.complete_since_ms().unwrap_or(ended_at_ms);
                GrantStart::Before(oldest_ms.min(ended_at_ms))
            }
        }
    }
}
