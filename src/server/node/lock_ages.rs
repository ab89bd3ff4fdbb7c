//! Measures the age of the oldest grant and of the oldest wait, for each prefix of the setting `age_prefixes`.
//!
//! All work happens at a scrape, so a grant costs nothing more. The search for grants runs on a copy, and does not block the
//! state machine.

use std::{
    cmp::Reverse,
    sync::{Mutex, PoisonError},
    time::Duration,
};

use fencepost_core::{grant::GrantStage, resource::ResourceName, token::TokenValue};
use fencepost_issuer::{GrantsCopy, Machine};

use crate::{
    clock,
    raft::StateView,
    telemetry::{Sample, sampled},
};

/// For each prefix, when its oldest grant or wait began, on the wall clock of the leader of that time.
type StartTimes = Vec<Option<u64>>;

pub(super) struct LockAges {
    /// The longest first, and the empty one last. A resource belongs to the first that matches.
    prefixes: Vec<String>,
    /// For each prefix, a token below which it has no live grant that counts. New grants have higher tokens, so each search continues
    /// where the last one stopped.
    cursors: Mutex<Vec<TokenValue>>,
}

impl LockAges {
    /// The prefixes are distinct, and not empty.
    pub(super) fn new(mut prefixes: Vec<String>) -> Self {
        prefixes.sort_by_key(|prefix| Reverse(prefix.len()));
        prefixes.push(String::new());
        let cursors = Mutex::new(vec![TokenValue::MIN; prefixes.len()]);
        Self { prefixes, cursors }
    }

    pub(super) fn samples(&self, state: &StateView) -> Vec<Sample> {
        // Locked first, so that no search has an older copy than the one that has moved the cursors.
        let mut cursors = self.cursors.lock().unwrap_or_else(PoisonError::into_inner);
        let grants = state.read(|replica| replica.machine().copy_grants());
        let grants = grants.map(|grants| self.oldest_grants(&grants, &mut cursors));
        let waits = state.read(|replica| self.oldest_waits(replica.machine()));
        let (now_ms, mut samples) = (clock::wall_ms(), Vec::new());
        for (metric, starts) in [
            (sampled::OLDEST_GRANT_AGE, grants),
            (sampled::OLDEST_WAIT_AGE, waits),
        ] {
            for (group, prefix) in self.prefixes.iter().enumerate() {
                let start_ms = starts.as_ref().and_then(|starts| starts[group]);
                let age_ms = start_ms.map_or(0, |start_ms| now_ms.saturating_sub(start_ms));
                samples.push(Sample {
                    metric,
                    label: prefix.clone(),
                    value: Duration::from_millis(age_ms).into(),
                });
            }
        }
        samples
    }

    fn oldest_grants(&self, grants: &GrantsCopy, cursors: &mut [TokenValue]) -> StartTimes {
        let search = |(group, cursor): (usize, &mut TokenValue)| {
            for grant in grants.starting_at(*cursor) {
                *cursor = grant.token.value();
                // A minimum hold is no work that could be stuck. The second condition only saves time.
                if grant.stage != GrantStage::Finished
                    && grant.resource.as_str().starts_with(&self.prefixes[group])
                    && self.group_of(&grant.resource) == group
                {
                    return Some(grant.granted_at_ms);
                }
            }
            None
        };
        cursors.iter_mut().enumerate().map(search).collect()
    }

    /// Reads all waiters, as the leader does several times a second. There are far fewer of them than of grants.
    fn oldest_waits(&self, machine: &Machine) -> StartTimes {
        let mut starts = vec![None; self.prefixes.len()];
        for waiter in machine.all_waiters() {
            let start = starts[self.group_of(&waiter.resource)].get_or_insert(u64::MAX);
            *start = waiter.queued_at_ms.min(*start);
        }
        starts
    }

    /// Returns the index of the longest prefix of this resource.
    fn group_of(&self, resource: &ResourceName) -> usize {
        let mut prefixes = self.prefixes.iter();
        let group = prefixes.position(|prefix| resource.as_str().starts_with(prefix));
        group.expect("the last prefix is empty")
    }
}
