//! Writes to a local directory under a lock, since its store has no conditional put.
//!
//! The lock must outlast the write, even if the caller is cancelled. `LocalFileSystem` writes in a blocking
//! thread of the current runtime, and such a thread finishes its rename after the future is dropped, and
//! after the runtime is shut down. A lock owned by the future, or by a task of the caller's runtime, would be
//! released too early, and the value could overwrite that of a newer holder. So each write has its own thread
//! with its own runtime, which owns the lock until everything has finished.

use std::{path::Path, sync::Arc, thread};

use bytes::Bytes;
use fencepost_core::guard::fenced::Update;
use object_store::{Error, ObjectStore, ObjectStoreExt as _, local::LocalFileSystem};
use tokio::{runtime, sync::oneshot};

use crate::{
    file::{WriteLock, WriteLocks},
    frame::NewValue,
};

use super::{ObjectError, PrefixedStore, versioned::payload};

/// Objects in a local directory. All processes that take the lock write one at a time.
#[derive(Debug, Clone)]
pub(super) struct LockedObjects {
    objects: PrefixedStore,
    locks: WriteLocks,
}

/// Opens the store of a directory, and its locks.
pub(super) fn open(directory: &Path) -> Result<(Arc<dyn ObjectStore>, WriteLocks), ObjectError> {
    let locks = WriteLocks::open(directory)?;
    let store = LocalFileSystem::new_with_prefix(directory)?.with_fsync(true);
    Ok((Arc::new(store), locks))
}

impl LockedObjects {
    pub(super) fn new(objects: PrefixedStore, locks: WriteLocks) -> Self {
        Self { objects, locks }
    }

    /// Checks and writes an update under the lock.
    pub(super) async fn update(
        &self,
        update: &Update<'_, NewValue<Bytes>>,
    ) -> Result<bool, ObjectError> {
        let lock = self.locks.acquire(update.resource).await?;
        let objects = self.objects.clone();
        let (sequencer, equal) = (update.sequencer.clone(), update.equal);
        let new = update.mutation.clone();
        let write = async move {
            let update = Update {
                resource: &sequencer.resource,
                sequencer: &sequencer,
                mutation: &new,
                equal,
            };
            write(&objects, &update).await
        };
        let (answer, answered) = oneshot::channel();
        // A thread starts only with a lock, so that there are never more threads than locks.
        let started = thread::Builder::new()
            .name("fencepost-put".to_owned())
            // The receiver may be dropped. The write has finished anyway.
            .spawn(move || drop(answer.send(run_locked(lock, write))));
        started.map_err(|error| store_error(error.into()))?;
        match answered.await {
            Ok(done) => done,
            Err(_) => Err(store_error("the writing thread panicked".into())),
        }
    }
}

/// Runs a write and releases the lock only when none of its work is in progress.
fn run_locked(
    lock: WriteLock,
    write: impl Future<Output = Result<bool, ObjectError>>,
) -> Result<bool, ObjectError> {
    // Dropped last, even in a panic: after the runtime, whose drop waits for its blocking threads.
    let _lock = lock;
    let runtime = runtime::Builder::new_current_thread().build();
    let runtime = runtime.map_err(|error| store_error(error.into()))?;
    runtime.block_on(write)
}

/// An error that did not come from the store.
fn store_error(source: Box<dyn std::error::Error + Send + Sync>) -> ObjectError {
    let store = "LocalFileSystem";
    ObjectError::Store(Error::Generic { store, source })
}

/// Checks and writes one object. The caller holds the lock.
async fn write(
    objects: &PrefixedStore,
    update: &Update<'_, NewValue<Bytes>>,
) -> Result<bool, ObjectError> {
    let head = objects.read_header(update.resource).await?;
    let mark = head.map(|head| head.header.mark());
    if !update.passes(mark.as_ref()) {
        return Ok(false);
    }
    let value = match update.mutation {
        NewValue::Replace(value) => value.clone(),
        NewValue::Keep => match objects.value(update.resource).await? {
            Some((value, ..)) => value,
            None => Bytes::new(),
        },
    };
    let location = objects.location(update.resource)?;
    let payload = payload(update.resource, &update.mark(), value);
    objects.store.put(&location, payload).await?;
    Ok(true)
}
