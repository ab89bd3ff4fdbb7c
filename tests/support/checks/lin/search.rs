//! Searches for a sequential order, with the algorithm of Wing and Gong ("Testing and verifying concurrent objects",
//! 1993) and the cache of states by Lowe ("Testing for linearizability", 2017).
//!
//! The next action must have been invoked before the earliest completion of all remaining ones. The search takes one
//! such action and continues from the new state. It never visits the same combination of taken actions and state
//! again. Three facts shorten the search: grants must follow the order of their tokens, a read can be taken as soon as
//! it is possible, and an expiry is not a separate action. A lease expires only if it can have expired and the next
//! action needs it. The order of the log is tried first, because it nearly always explains the history.
//!
//! A search that runs out of steps has no result, which is not a pass.

use std::collections::{HashMap, HashSet};

use super::model::{Action, Id, State};
use crate::history::Timestamp;

/// An action at an unknown time within an interval.
#[derive(Clone, Debug)]
pub(super) struct TimedAction {
    pub(super) action: Action,
    /// The invocation of its operation.
    pub(super) from: Timestamp,
    /// The latest time at which the action can have happened.
    pub(super) to: Timestamp,
    /// Whether the action happened. Otherwise it may have happened.
    pub(super) is_required: bool,
    /// The log entry of the action, if it is known. It only decides which order is tried first.
    pub(super) entry: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum SearchResult {
    /// A sequential order exists.
    Linearizable,
    /// No order exists. Describes the action that could not be explained.
    NotLinearizable(String),
    OutOfSteps,
}

/// A configuration of the search. All actions before `next` are taken or have become impossible, and those in `ahead`
/// are taken too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Configuration {
    next: usize,
    ahead: Vec<usize>,
    state: State,
}

struct Search<'a> {
    actions: &'a [TimedAction],
    /// The tokens of all grants, in ascending order.
    tokens: Vec<u64>,
    /// The last action that releases or revokes each token.
    last_end_of: HashMap<u64, usize>,
    /// The action that adds each place to the queue.
    enqueues: HashMap<Id, usize>,
    /// The actions that may have happened.
    optional: Vec<usize>,
}

/// Searches for an order of all actions, in at most `steps` steps.
pub(super) fn search(mut actions: Vec<TimedAction>, steps: usize) -> SearchResult {
    actions.sort_by_key(|timed| timed.from);
    let search = Search::new(&actions);
    let mut visited = HashSet::new();
    let mut stack = vec![search.take_no_ops(Configuration::default())];
    let mut deepest = (0, stack[0].clone());
    while let Some(configuration) = stack.pop() {
        if search.is_done(&configuration) {
            return SearchResult::Linearizable;
        }
        if visited.len() >= steps {
            return SearchResult::OutOfSteps;
        }
        let depth = configuration.next + configuration.ahead.len();
        if depth > deepest.0 {
            deepest = (depth, configuration.clone());
        }
        // The stack returns the last one first: the action with the earliest log entry.
        for successor in search.successors(&configuration).into_iter().rev() {
            if visited.insert(successor.clone()) {
                stack.push(successor);
            }
        }
    }
    SearchResult::NotLinearizable(search.describe_failure(&deepest.1))
}

impl<'a> Search<'a> {
    fn new(actions: &'a [TimedAction]) -> Self {
        let (mut tokens, mut last_end_of, mut enqueues) =
            (Vec::new(), HashMap::new(), HashMap::new());
        for (index, timed) in actions.iter().enumerate() {
            match timed.action {
                Action::Grant { token, .. } | Action::GrantQueued { token, .. } => {
                    tokens.push(token)
                }
                Action::Enqueue { place, .. } => {
                    enqueues.insert(place, index);
                }
                Action::Release { token } | Action::Revoke { token } => {
                    last_end_of.insert(token, index);
                }
                _ => {}
            }
        }
        tokens.sort_unstable();
        let optional = (0..actions.len()).filter(|index| !actions[*index].is_required);
        Self {
            optional: optional.collect(),
            actions,
            tokens,
            last_end_of,
            enqueues,
        }
    }

    fn is_done(&self, configuration: &Configuration) -> bool {
        let remaining = (configuration.next..self.actions.len())
            .filter(|index| !configuration.ahead.contains(index));
        remaining
            .into_iter()
            .all(|index| !self.actions[index].is_required)
    }

    /// The possible next actions in the order of the log, and the earliest completion of all remaining actions, before
    /// which the next one must happen.
    fn candidates(&self, configuration: &Configuration) -> (Vec<usize>, Timestamp) {
        let (mut remaining, mut horizon) = (Vec::new(), Timestamp::MAX);
        for (index, timed) in self.actions.iter().enumerate().skip(configuration.next) {
            if timed.from > horizon {
                break;
            }
            if configuration.ahead.binary_search(&index).is_err() {
                remaining.push(index);
                if timed.is_required {
                    horizon = horizon.min(timed.to);
                }
            }
        }
        let now = self.latest_start(configuration);
        remaining
            .retain(|index| self.actions[*index].from <= horizon && self.actions[*index].to >= now);
        remaining.sort_by_key(|index| {
            let timed = &self.actions[*index];
            (timed.entry, timed.action.rank(), timed.to)
        });
        (remaining, horizon)
    }

    /// The latest invocation of all taken actions. All further actions happen after it.
    fn latest_start(&self, configuration: &Configuration) -> Timestamp {
        let last = configuration
            .ahead
            .last()
            .copied()
            .or(configuration.next.checked_sub(1));
        last.map_or(Timestamp::ZERO, |index| self.actions[index].from)
    }

    /// The state after an action, or `None` if it cannot be next. A lease expires only if the action needs it.
    fn step(
        &self,
        configuration: &Configuration,
        index: usize,
        horizon: Timestamp,
    ) -> Option<State> {
        let timed = &self.actions[index];
        match timed.action {
            Action::Grant { token, .. } | Action::GrantQueued { token, .. } => {
                let next = self
                    .tokens
                    .partition_point(|t| *t <= configuration.state.last_token);
                if self.tokens.get(next) != Some(&token) {
                    return None;
                }
            }
            Action::Dequeue { place } => {
                let enqueued = self.enqueues.get(&place);
                if enqueued.is_some_and(|enqueue| !configuration.contains(*enqueue)) {
                    return None;
                }
            }
            _ => {}
        }
        let state = &configuration.state;
        state.step(&timed.action, timed.from).or_else(|| {
            let expired = state.expired(horizon.min(timed.to))?;
            expired.step(&timed.action, timed.from)
        })
    }

    fn successors(&self, configuration: &Configuration) -> Vec<Configuration> {
        let (candidates, horizon) = self.candidates(configuration);
        let successors = candidates.into_iter().filter_map(|index| {
            let state = self.step(configuration, index, horizon)?;
            Some(self.take_no_ops(self.take(configuration, index, state)))
        });
        successors.collect()
    }

    /// Takes all possible reads before which no optional action must be taken. This excludes no order, because it only
    /// removes constraints.
    fn take_no_ops(&self, mut configuration: Configuration) -> Configuration {
        loop {
            let (candidates, _) = self.candidates(&configuration);
            let no_op = candidates.into_iter().find(|index| {
                let timed = &self.actions[*index];
                // Others can still have an effect later. A renewal may shorten the lease of one that was sent after it.
                let is_read = !matches!(
                    timed.action,
                    Action::Enqueue { .. } | Action::Dequeue { .. } | Action::Renew { .. }
                );
                let is_too_early = self.optional.iter().any(|optional| {
                    self.actions[*optional].to < timed.from && !configuration.contains(*optional)
                });
                is_read
                    && !is_too_early
                    && configuration.state.step(&timed.action, timed.from).as_ref()
                        == Some(&configuration.state)
            });
            match no_op {
                Some(index) => {
                    configuration = self.take(&configuration, index, configuration.state.clone())
                }
                None => return configuration,
            }
        }
    }

    fn take(&self, configuration: &Configuration, index: usize, state: State) -> Configuration {
        let mut after = configuration.clone();
        after.state = state;
        let position = after.ahead.partition_point(|taken| *taken < index);
        after.ahead.insert(position, index);
        let now = self.latest_start(&after);
        loop {
            if after.ahead.first() == Some(&after.next) {
                after.ahead.remove(0);
            } else if !self.is_expired(after.next, now) || after.ahead.is_empty() {
                break;
            }
            after.next += 1;
        }
        let next = after.next;
        let is_needed = |token| {
            self.last_end_of
                .get(&token)
                .is_some_and(|last| *last >= next)
        };
        after.state.forget(is_needed);
        after
    }

    /// Returns whether an optional action can no longer happen.
    fn is_expired(&self, index: usize, now: Timestamp) -> bool {
        self.actions
            .get(index)
            .is_some_and(|timed| !timed.is_required && timed.to < now)
    }

    /// Describes the first required action in the log that could not be taken.
    fn describe_failure(&self, configuration: &Configuration) -> String {
        let (candidates, _) = self.candidates(configuration);
        let blocked = candidates
            .iter()
            .find(|index| self.actions[**index].is_required);
        let blocked = blocked.map(|index| &self.actions[*index]);
        format!(
            "no order explains {blocked:?} in state {:?}",
            configuration.state
        )
    }
}

impl Configuration {
    fn contains(&self, index: usize) -> bool {
        index < self.next || self.ahead.binary_search(&index).is_ok()
    }
}
