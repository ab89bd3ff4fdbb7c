//! [`FencedResource`]: the same refusals for every store.

use crate::{resource::ResourceName, sequencer::Sequencer};

use super::super::{Foreign, Guard, GuardError, Mark, Refusal, Rules};
use super::{ApplyError, ConditionalStore, CurrentMark, MarkStore, Update};

/// A store whose values are changed only under fencing tokens.
///
/// The check is part of the store's own atomic step, so no newer holder can write between check and write.
/// Clients that write to the store directly are not fenced.
#[derive(Debug, Clone)]
pub struct FencedResource<S> {
    store: S,
    rules: Rules,
}

impl<S: ConditionalStore + Sync> FencedResource<S> {
    /// Fences a store by these rules. Prefer [`Rules::issued_by`].
    #[must_use]
    pub fn new(store: S, rules: Rules) -> Self {
        Self { store, rules }
    }

    /// Applies the mutation and raises the mark if the mark of `resource` admits the token. Otherwise changes
    /// nothing, and fails.
    ///
    /// A sequencer for another resource than `resource` is foreign, so a grant of one resource cannot write
    /// another.
    ///
    /// # Errors
    ///
    /// [`GuardError::Refused`] for a stale or foreign token.
    /// [`ApplyError::Store`] if the store failed: the mutation was applied or not, and the call may be
    /// repeated with the same sequencer. With [`EqualTokens::Once`](super::super::EqualTokens::Once) the
    /// repeated call is stale if the first one was applied; read the value to find out.
    /// [`ApplyError::Unexplained`] if the store updated nothing and the mark does not explain why.
    pub async fn apply(
        &self,
        resource: &ResourceName,
        mutation: &S::Mutation,
        sequencer: &Sequencer,
    ) -> Result<(), GuardError<ApplyError<S::Error>>> {
        if let Some(foreign) = self.foreign(resource, sequencer) {
            return Err(Refusal::Foreign(foreign).into());
        }
        let update = self.update(resource, mutation, sequencer);
        if self
            .store
            .conditional_update(&update)
            .await
            .map_err(ApplyError::Store)?
        {
            return Ok(());
        }
        self.refusal(resource, sequencer).await
    }

    fn update<'a, M: ?Sized>(
        &self,
        resource: &'a ResourceName,
        mutation: &'a M,
        sequencer: &'a Sequencer,
    ) -> Update<'a, M> {
        Update {
            resource,
            sequencer,
            mutation,
            equal: self.rules.equal(),
        }
    }

    /// Fails with the reason why the store updated nothing.
    async fn refusal(
        &self,
        resource: &ResourceName,
        sequencer: &Sequencer,
    ) -> Result<(), GuardError<ApplyError<S::Error>>> {
        // A mark only increases, so reading it after the rejection still explains the rejection. It may have
        // increased further; the refusal is still correct.
        let mark = self.mark(resource).await.map_err(ApplyError::Store)?;
        self.rules.judge(sequencer, mark.as_ref())?;
        Err(GuardError::Failed(ApplyError::Unexplained {
            sequencer: Box::new(sequencer.clone()),
            mark: CurrentMark(mark),
        }))
    }

    /// Returns why a sequencer is foreign regardless of the mark; `None` if it is not.
    fn foreign(&self, resource: &ResourceName, sequencer: &Sequencer) -> Option<Foreign> {
        if *resource != sequencer.resource {
            return Some(Foreign::Resource {
                presented: sequencer.resource.clone(),
                expected: resource.clone(),
            });
        }
        self.rules.foreign(sequencer)
    }

    /// Returns the mark of a resource, for monitoring. Do not base a write on it.
    pub async fn mark(&self, resource: &ResourceName) -> Result<Option<Mark>, S::Error> {
        self.store.read_mark(resource).await
    }

    /// Returns the store, for reading values.
    #[must_use]
    pub fn store(&self) -> &S {
        &self.store
    }

    /// Returns the rules.
    #[must_use]
    pub fn rules(&self) -> &Rules {
        &self.rules
    }
}

impl<S: MarkStore + Sync> FencedResource<S> {
    /// Raises the mark without changing the value. Call it before reading a value from which the next one is
    /// computed: from then on no older holder can write in between.
    ///
    /// # Errors
    ///
    /// As [`FencedResource::apply`].
    pub async fn raise(
        &self,
        resource: &ResourceName,
        sequencer: &Sequencer,
    ) -> Result<(), GuardError<ApplyError<S::Error>>> {
        if let Some(foreign) = self.foreign(resource, sequencer) {
            return Err(Refusal::Foreign(foreign).into());
        }
        let update = self.update(resource, &(), sequencer);
        if self.store.raise(&update).await.map_err(ApplyError::Store)? {
            return Ok(());
        }
        self.refusal(resource, sequencer).await
    }
}

/// Uses the marks of the store as a guard for a resource that is stored elsewhere.
impl<S: MarkStore + Sync> Guard for FencedResource<S> {
    type Error = ApplyError<S::Error>;

    async fn admit(&self, sequencer: &Sequencer) -> Result<(), GuardError<Self::Error>> {
        self.raise(&sequencer.resource, sequencer).await
    }

    async fn high_water(&self, resource: &ResourceName) -> Result<Option<Mark>, Self::Error> {
        Ok(self.mark(resource).await?)
    }
}
