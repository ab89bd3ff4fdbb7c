//! The traits that a fenced store implements.

use std::{error::Error, future::Future};

use crate::{resource::ResourceName, sequencer::Sequencer};

use super::super::{EqualTokens, Mark, Rules};

/// A store that can change a value and its mark together, on a condition on the mark.
///
/// Implementations guarantee that [`conditional_update`](Self::conditional_update) is atomic with respect to
/// every other update of that resource, from any process, and durable once it returns true, if the store is
/// durable. A mark is never lowered and never expires. Deleting a value keeps its mark.
pub trait ConditionalStore {
    /// A change of a value: a new value, a changed field, a statement.
    type Mutation: ?Sized + Sync;
    /// A failure of the store. A mark that refuses an update is not one.
    type Error: Error + Send + Sync + 'static;

    /// If the current mark admits the sequencer, applies the mutation, sets the mark to [`Update::mark`] and
    /// returns true. Otherwise changes nothing and returns false. On an error the update was applied
    /// completely or not at all.
    fn conditional_update(
        &self,
        update: &Update<'_, Self::Mutation>,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;

    /// Returns the mark of a resource, or `None` if no token was ever admitted for it. A damaged mark must be
    /// an error. The read must be linearizable: no lagging replica, no cache.
    fn read_mark(
        &self,
        resource: &ResourceName,
    ) -> impl Future<Output = Result<Option<Mark>, Self::Error>> + Send;
}

/// A store that can raise a mark without changing the value.
///
/// In a [`FencedResource`](super::FencedResource) it is a [`Guard`](super::super::Guard). It also makes
/// "read, compute, write" safe: raise the mark, then read, then write.
pub trait MarkStore: ConditionalStore {
    /// As [`ConditionalStore::conditional_update`], for the mark alone.
    fn raise(
        &self,
        update: &Update<'_, ()>,
    ) -> impl Future<Output = Result<bool, Self::Error>> + Send;
}

/// One conditional update.
#[derive(Debug)]
pub struct Update<'a, M: ?Sized> {
    /// The resource to change; equal to the sequencer's.
    pub resource: &'a ResourceName,
    /// The sequencer under which the update is made.
    pub sequencer: &'a Sequencer,
    /// The change.
    pub mutation: &'a M,
    /// How to treat a token that equals the mark.
    pub equal: EqualTokens,
}

impl<M: ?Sized> Update<'_, M> {
    /// Whether the mark admits this update: there is no mark, or it is of the same issuer and not above the
    /// token. For stores that can read the mark within their atomic step.
    #[must_use]
    pub fn passes(&self, mark: Option<&Mark>) -> bool {
        let rules = Rules::default().equal_tokens(self.equal);
        rules.judge(self.sequencer, mark).is_ok()
    }

    /// Returns the mark to store with the change.
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark {
            issuer: self.sequencer.issuer.clone(),
            token: self.sequencer.token,
        }
    }
}

impl<S: ConditionalStore + Sync + ?Sized> ConditionalStore for &S {
    type Mutation = S::Mutation;
    type Error = S::Error;

    async fn conditional_update(
        &self,
        update: &Update<'_, Self::Mutation>,
    ) -> Result<bool, Self::Error> {
        (**self).conditional_update(update).await
    }

    async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, Self::Error> {
        (**self).read_mark(resource).await
    }
}

impl<S: MarkStore + Sync + ?Sized> MarkStore for &S {
    async fn raise(&self, update: &Update<'_, ()>) -> Result<bool, Self::Error> {
        (**self).raise(update).await
    }
}

impl<S: MarkStore + Send + Sync + ?Sized> MarkStore for std::sync::Arc<S> {
    async fn raise(&self, update: &Update<'_, ()>) -> Result<bool, Self::Error> {
        (**self).raise(update).await
    }
}

impl<S: ConditionalStore + Send + Sync + ?Sized> ConditionalStore for std::sync::Arc<S> {
    type Mutation = S::Mutation;
    type Error = S::Error;

    async fn conditional_update(
        &self,
        update: &Update<'_, Self::Mutation>,
    ) -> Result<bool, Self::Error> {
        (**self).conditional_update(update).await
    }

    async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, Self::Error> {
        (**self).read_mark(resource).await
    }
}
