//! The watches that have read everything, and wait for an event that concerns them.
//!
//! A node may have thousands, so an entry must cost nothing for those that it does not concern. Idle watches with the same
//! filter form a group. The first matching entry removes the group, and tells it that nothing before this entry has matched.
//! So an idle watch never needs the entries that it has slept through, and the history may drop them.

use std::{
    collections::BTreeMap,
    ops::Bound::{Included, Unbounded},
    sync::{Arc, OnceLock},
};

use fencepost_issuer::Event;
use tokio_util::sync::CancellationToken;

use super::{EntryEvents, Filter, History, NameFilter};

/// Follows a complete name in a key. No text has this byte, so that key is a prefix of no other name.
const END_OF_NAME: u8 = 0xff;

/// By a prefix of the names that concern them.
type Groups = BTreeMap<Vec<u8>, Group>;

#[derive(Debug, Default)]
pub(super) struct IdleWatches {
    without_renewals: Groups,
    with_renewals: Groups,
    /// Groups that were removed, and whose watches still sleep.
    due: Vec<Arc<Wakeup>>,
}

#[derive(Debug, Default)]
struct Group {
    watches: usize,
    wakeup: Arc<Wakeup>,
}

#[derive(Debug, Default)]
struct Wakeup {
    /// Nothing has matched up to this index. It is set when the group is removed, while the history is locked.
    skip_to: OnceLock<u64>,
    signal: CancellationToken,
}

/// Counts as a member of its group until it is dropped.
#[derive(Debug)]
pub(crate) struct IdleWatch {
    history: Arc<History>,
    key: Vec<u8>,
    renewals: bool,
    wakeup: Arc<Wakeup>,
}

impl History {
    /// Registers a watch that has read everything up to `cursor`. Returns `None` if there is more to read by now.
    pub(crate) fn idle_watch(self: &Arc<Self>, filter: &Filter, cursor: u64) -> Option<IdleWatch> {
        let key = match &filter.name {
            NameFilter::Exact(name) => name_key(name.as_str()),
            NameFilter::Prefix(prefix) => prefix.as_bytes().to_vec(),
        };
        let mut state = self.state();
        if state.applied > cursor {
            return None;
        }
        let groups = state.idle.groups(filter.renewals);
        let group = groups.entry(key.clone()).or_default();
        group.watches += 1;
        Some(IdleWatch {
            history: Arc::clone(self),
            key,
            renewals: filter.renewals,
            wakeup: Arc::clone(&group.wakeup),
        })
    }

    /// Wakes the watches that the applied entries concern.
    pub(super) fn wake_watches(&self) {
        let due = std::mem::take(&mut self.state().idle.due);
        for wakeup in due {
            wakeup.signal.cancel();
        }
    }
}

impl IdleWatch {
    /// Waits until the history has something for this watch.
    pub(crate) async fn woken(&self) {
        self.wakeup.signal.cancelled().await;
    }

    /// Returns the index up to which no event has matched.
    pub(crate) fn skip_to(&self) -> u64 {
        let state = self.history.state();
        self.wakeup.skip_to.get().copied().unwrap_or(state.applied)
    }
}

impl Drop for IdleWatch {
    fn drop(&mut self) {
        let mut state = self.history.state();
        let groups = state.idle.groups(self.renewals);
        // After a match, the key may belong to a newer group.
        if self.wakeup.skip_to.get().is_none()
            && let Some(group) = groups.get_mut(&self.key)
        {
            group.watches -= 1;
            if group.watches == 0 {
                groups.remove(&self.key);
            }
        }
    }
}

impl IdleWatches {
    /// Removes the groups that a new entry concerns.
    pub(super) fn match_entry(&mut self, entry: &EntryEvents) {
        let skip_to = entry.at.index.saturating_sub(1);
        for event in &entry.events {
            let is_renewal = matches!(event, Event::Renewed { .. });
            for renewals in [true, false] {
                if (is_renewal && !renewals) || self.groups(renewals).is_empty() {
                    continue;
                }
                let Some(name) = event.resource() else { break };
                let groups = remove_prefixes(self.groups(renewals), &name_key(name.as_str()));
                self.make_due(groups, skip_to);
            }
        }
    }

    /// Removes all groups, because the events after `applied` are unknown.
    pub(super) fn match_all(&mut self, applied: u64) {
        for renewals in [true, false] {
            let groups = std::mem::take(self.groups(renewals));
            self.make_due(groups.into_values(), applied);
        }
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    fn make_due(&mut self, groups: impl IntoIterator<Item = Group>, skip_to: u64) {
        for Group { wakeup, .. } in groups {
            wakeup.skip_to.get_or_init(|| skip_to);
            self.due.push(wakeup);
        }
    }

    fn groups(&mut self, renewals: bool) -> &mut Groups {
        match renewals {
            true => &mut self.with_renewals,
            false => &mut self.without_renewals,
        }
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.with_renewals.is_empty() && self.without_renewals.is_empty()
    }
}

fn name_key(name: &str) -> Vec<u8> {
    [name.as_bytes(), &[END_OF_NAME]].concat()
}

/// Removes and returns the groups whose keys are prefixes of `name`.
///
/// Each such key is also a prefix of the greatest key up to `name`. So if that is no prefix itself, the search continues with
/// the part that both have in common.
fn remove_prefixes(groups: &mut Groups, mut name: &[u8]) -> Vec<Group> {
    let mut found = Vec::new();
    loop {
        let mut up_to_name = groups.range::<[u8], _>((Unbounded, Included(name)));
        let Some((key, _)) = up_to_name.next_back() else {
            return found;
        };
        let common = key.iter().zip(name).take_while(|(a, b)| a == b).count();
        name = &name[..common];
        found.extend(groups.remove(name));
    }
}
