//! Tests any [`Guard`] without a resource: marks, but no values.

use std::future::Future;

use fencepost_core::{guard::Guard, resource::ResourceName};

use super::{Answer, BoxError, Contents, Handle, Instance, Profile, Steps, Subject, Write};

/// A [`Guard`] whose resource is not part of the test.
///
/// The kit judges only verdicts and marks. If the guard and the write should be one atomic step, implement
/// [`Subject`] for both together.
#[derive(Debug)]
pub struct GuardSubject<M, O> {
    profile: Profile,
    make: M,
    open: O,
}

/// Where the guards of a [`GuardSubject`] store their marks.
#[derive(Debug)]
pub struct GuardInstance<P, O> {
    store: P,
    open: O,
}

/// The guard of one process.
#[derive(Debug)]
pub struct GuardHandle<G>(G);

impl<M, O> GuardSubject<M, O> {
    /// `make` creates an empty store for marks, such as a database. `open` creates a guard on it, one for each
    /// process. For a guard in memory, `make` returns an `Arc` of the guard, and `open` returns the same `Arc`.
    pub fn new(profile: Profile, make: M, open: O) -> Self {
        Self {
            profile: profile.without_values(),
            make,
            open,
        }
    }
}

impl<P, G, M, MF, O, OF> Subject for GuardSubject<M, O>
where
    P: Clone + Send + Sync,
    G: Guard + Send + Sync + 'static,
    M: Fn() -> MF,
    MF: Future<Output = Result<P, BoxError>> + Send,
    O: Fn(P) -> OF + Clone + Send + Sync,
    OF: Future<Output = Result<G, BoxError>> + Send,
{
    type Instance = GuardInstance<P, O>;

    fn profile(&self) -> Profile {
        self.profile.clone()
    }

    fn create_instance(&self) -> impl Future<Output = Result<Self::Instance, BoxError>> + Send {
        let (made, open) = ((self.make)(), self.open.clone());
        async move {
            Ok(GuardInstance {
                store: made.await?,
                open,
            })
        }
    }
}

impl<P, G, O, OF> Instance for GuardInstance<P, O>
where
    P: Clone + Send + Sync,
    G: Guard + Send + Sync + 'static,
    O: Fn(P) -> OF + Send + Sync,
    OF: Future<Output = Result<G, BoxError>> + Send,
{
    type Handle = GuardHandle<G>;

    async fn open(&self) -> Result<GuardHandle<G>, BoxError> {
        (self.open)(self.store.clone()).await.map(GuardHandle)
    }
}

impl<G: Guard + Send + Sync + 'static> Handle for GuardHandle<G> {
    async fn write(&mut self, write: &Write, _: &mut Steps) -> Result<Answer, BoxError> {
        let Some(sequencer) = write.sequencer() else {
            return Ok(Answer::Invalid);
        };
        Ok(Answer::of(self.0.admit(&sequencer).await)?)
    }

    async fn read(&mut self, resource: &ResourceName) -> Result<Contents, BoxError> {
        let mark = self.0.high_water(resource).await?;
        Ok(Contents {
            value: None,
            mark: mark.map(|mark| mark.token),
        })
    }
}
