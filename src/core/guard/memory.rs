//! Guards and fenced values in the memory of this process.
//!
//! Use them for a resource that ends with the process: a cache, an in-memory index, a connection to a device.
//! For anything that outlives the process they are unsafe: after a restart the marks are gone, and the first
//! token is admitted however old it is. Store the mark next to the data instead.

use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

use crate::{resource::ResourceName, sequencer::Sequencer};

use super::{
    Guard, GuardError, Mark, Rules,
    fenced::{ConditionalStore, MarkStore, Update},
};

/// The default number of resources for which a [`MemoryGuard`] stores a mark: about 200 MiB with names of
/// usual length.
pub const RESOURCES_MAX: usize = 1 << 20;

/// A guard in memory. Share it by reference or in an `Arc`.
///
/// It never removes a mark, because that would admit old tokens. Names often come from callers, so the number
/// of marks is limited; at the limit, tokens for *new* resources fail with [`TooManyResources`].
#[derive(Debug)]
pub struct MemoryGuard {
    rules: Rules,
    resources_max: usize,
    marks: Mutex<HashMap<ResourceName, Mark>>,
}

/// The guard or store has reached its maximum number of resources.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the guard already stores marks for {resources_max} resources, its limit: marks are never removed"
)]
pub struct TooManyResources {
    /// The limit.
    pub resources_max: usize,
}

impl MemoryGuard {
    /// Creates an empty guard. It admits the first token for each resource, regardless of its value.
    #[must_use]
    pub fn new(rules: Rules) -> Self {
        Self {
            rules,
            resources_max: RESOURCES_MAX,
            marks: Mutex::default(),
        }
    }

    /// Sets the maximum number of resources with a mark; the default is [`RESOURCES_MAX`].
    #[must_use]
    pub fn resources_max(mut self, resources_max: usize) -> Self {
        self.resources_max = resources_max;
        self
    }

    /// [`Guard::admit`] for synchronous callers.
    pub fn admit_now(&self, sequencer: &Sequencer) -> Result<(), GuardError<TooManyResources>> {
        // A poisoned lock is safe to use: no code that can panic runs while it is held, and marks are
        // replaced whole.
        let mut marks = self.marks.lock().unwrap_or_else(PoisonError::into_inner);
        self.rules
            .judge(sequencer, marks.get(&sequencer.resource))?;
        if let Some(mark) = marks.get_mut(&sequencer.resource) {
            mark.token = sequencer.token;
            return Ok(());
        }
        if marks.len() >= self.resources_max {
            return Err(GuardError::Failed(TooManyResources {
                resources_max: self.resources_max,
            }));
        }
        let mark = Mark {
            issuer: sequencer.issuer.clone(),
            token: sequencer.token,
        };
        marks.insert(sequencer.resource.clone(), mark);
        Ok(())
    }
}

impl Guard for MemoryGuard {
    type Error = TooManyResources;

    async fn admit(&self, sequencer: &Sequencer) -> Result<(), GuardError<TooManyResources>> {
        self.admit_now(sequencer)
    }

    async fn high_water(&self, resource: &ResourceName) -> Result<Option<Mark>, TooManyResources> {
        let marks = self.marks.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(marks.get(resource).cloned())
    }
}

/// Values in memory, each with its mark. The mutation of this [`ConditionalStore`] is the new value.
///
/// Wrap it in a [`FencedResource`](super::fenced::FencedResource). It never removes a mark and has the same
/// limit as [`MemoryGuard`].
#[derive(Debug)]
pub struct MemoryStore<V> {
    resources_max: usize,
    values: Mutex<HashMap<ResourceName, (Mark, Option<V>)>>,
}

impl<V> Default for MemoryStore<V> {
    fn default() -> Self {
        Self {
            resources_max: RESOURCES_MAX,
            values: Mutex::default(),
        }
    }
}

impl<V: Clone> MemoryStore<V> {
    /// Creates an empty store.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the maximum number of resources with a mark; the default is [`RESOURCES_MAX`].
    #[must_use]
    pub fn resources_max(mut self, resources_max: usize) -> Self {
        self.resources_max = resources_max;
        self
    }

    /// Returns the value of a resource, if it has one, and the mark, read together.
    pub fn read(&self, resource: &ResourceName) -> Option<(Option<V>, Mark)> {
        let values = self.values.lock().unwrap_or_else(PoisonError::into_inner);
        let (mark, value) = values.get(resource)?;
        Some((value.clone(), mark.clone()))
    }

    /// Raises the mark and replaces the value if `new` is `Some`, if the update passes.
    fn replace<M: ?Sized>(
        &self,
        update: &Update<'_, M>,
        new: Option<V>,
    ) -> Result<bool, TooManyResources> {
        let mut values = self.values.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((mark, value)) = values.get_mut(update.resource) {
            if !update.passes(Some(mark)) {
                return Ok(false);
            }
            *mark = update.mark();
            if new.is_some() {
                *value = new;
            }
            return Ok(true);
        }
        if values.len() >= self.resources_max {
            return Err(TooManyResources {
                resources_max: self.resources_max,
            });
        }
        values.insert(update.resource.clone(), (update.mark(), new));
        Ok(true)
    }
}

impl<V: Clone + Send + Sync> ConditionalStore for MemoryStore<V> {
    type Mutation = V;
    type Error = TooManyResources;

    async fn conditional_update(&self, update: &Update<'_, V>) -> Result<bool, TooManyResources> {
        // Cloned before taking the lock, because `clone` is the caller's code.
        self.replace(update, Some(update.mutation.clone()))
    }

    async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, TooManyResources> {
        let values = self.values.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(values.get(resource).map(|(mark, _)| mark.clone()))
    }
}

impl<V: Clone + Send + Sync> MarkStore for MemoryStore<V> {
    async fn raise(&self, update: &Update<'_, ()>) -> Result<bool, TooManyResources> {
        self.replace(update, None)
    }
}
