//! Values in an object store (S3, GCS, Azure and compatible ones), written by conditional puts.
//!
//! Each resource has one object: a header line with the mark, then the value, in the same format as the files
//! of the file guard. A write reads the header and the object's version, checks the token, and puts mark and
//! value together on the condition that the version is unchanged (`If-Match`, or a generation), or that there
//! is still no object (`If-None-Match: *`).
//!
//! The mark is inside the object and not in its metadata, because an S3 `ETag` is a hash of the *bytes*. If a
//! newer holder had written the same bytes with a higher mark in the metadata, the `ETag` would be unchanged,
//! and a stale writer's `If-Match` would succeed.
//!
//! Readers skip the first line: use [`GuardedObjects::read`], or `tail -n +2`. An object without such a
//! header is damaged, and does not count as "no mark": start with an empty prefix, and write existing values
//! under a token.
//!
//! The stores of the crate `object_store`:
//!
//! | store | condition | use |
//! |---|---|---|
//! | `AmazonS3`, also R2, MinIO and Ceph | `ETag`; unless built with `S3ConditionalPut::Disabled` | [`GuardedObjects::open`] |
//! | `GoogleCloudStorage` | generation | [`GuardedObjects::open`] |
//! | `MicrosoftAzure` | `ETag` | [`GuardedObjects::open`] |
//! | `InMemory` | `ETag` | [`GuardedObjects::open`], for tests |
//! | `LocalFileSystem` | none: it answers `NotImplemented` | [`GuardedObjects::local`], for development and one machine: under a lock |
//! | `HttpStore` (WebDAV) | none for an update | refused by [`GuardedObjects::open`] |
//!
//! A store that accepts the header of a condition but *ignores* it would admit every writer, and some older
//! S3-compatible servers do that. So [`GuardedObjects::open`] tests the store, and refuses one that ignores
//! conditions. The test cannot detect a cache or proxy that returns old objects. Such a proxy makes writes
//! fail and retry, but never admits a stale one.
//!
//! In S3, grant `s3:GetObject` and `s3:PutObject` on the prefix, and `s3:ListBucket` on the bucket. Without the
//! last, S3 answers 403 instead of 404 for a missing object, and the first write of each resource fails.
//!
//! If the response to a put is lost, `object_store` repeats the put, which then fails its condition. The guard
//! recognizes its own write by the object's metadata `fencepostwrites`, which lists the last 64 writes. If
//! other writers were faster and the list does not show whether this write came first, the result is
//! [`ObjectError::Store`] instead of a refusal. That also happens if they leave no list, as older releases do.
//!
//! Lifecycle rules that delete or expire objects delete their marks, too. So does a rollback of a bucket.

mod error;
mod history;
mod location;
mod locked;
mod probe;
mod versioned;

use std::sync::Arc;

use bytes::Bytes;
use fencepost_core::guard::{
    Mark,
    fenced::{ConditionalStore, MarkStore, SwapError, Update},
};
use fencepost_core::resource::ResourceName;
use object_store::{ObjectStore, path::Path};

use super::frame::{Header, NewValue};

pub use super::frame::Damage;
pub use error::ObjectError;

/// The largest value in bytes, 64 MiB. Each value is put as a whole, from memory, in one request.
pub const VALUE_BYTES_MAX: usize = 64 << 20;

/// Fenced values in an object store: a [`ConditionalStore`] whose mutation is the new value.
///
/// Clones share the store, and any number of processes may use one prefix.
#[derive(Debug, Clone)]
pub struct GuardedObjects {
    objects: PrefixedStore,
    method: WriteMethod,
}

/// How an object is replaced atomically.
#[derive(Debug, Clone)]
enum WriteMethod {
    /// The store supports conditional puts.
    Conditional,
    /// A lock on this machine excludes other writers.
    Locked(locked::LockedObjects),
}

impl GuardedObjects {
    /// Opens the values below `prefix`, which may be empty, and tests whether the store obeys the conditions
    /// of a put. The test keeps one small object there, `.fencepost/probe`.
    ///
    /// # Errors
    ///
    /// [`ObjectError::Unfit`] for a store that lacks conditional puts or ignores them, [`ObjectError::Store`]
    /// if it failed, [`ObjectError::Location`] for an invalid prefix.
    pub async fn open(store: Arc<dyn ObjectStore>, prefix: &str) -> Result<Self, ObjectError> {
        let objects = PrefixedStore::new(store, prefix)?;
        probe::check_conditional_puts(&objects).await?;
        Ok(Self {
            objects,
            method: WriteMethod::Conditional,
        })
    }

    /// Uses a directory through `LocalFileSystem`, which has no conditional put. Writers take a lock in
    /// `.fencepost` below it instead. So all writers must be processes of one machine that use this function,
    /// and the directory must not be on a network file system. Writes are synced to disk.
    ///
    /// # Errors
    ///
    /// [`ObjectError::Lock`] if the directory cannot be created or written.
    pub fn local(directory: impl AsRef<std::path::Path>) -> Result<Self, ObjectError> {
        let (store, lock) = locked::open(directory.as_ref())?;
        let objects = PrefixedStore::new(store, "")?;
        let method = locked::LockedObjects::new(objects.clone(), lock);
        Ok(Self {
            objects,
            method: WriteMethod::Locked(method),
        })
    }

    /// Reads the value of a resource and its mark, atomically.
    ///
    /// # Errors
    ///
    /// [`ObjectError::Store`], and [`ObjectError::Damaged`] for an invalid object.
    pub async fn read(
        &self,
        resource: &ResourceName,
    ) -> Result<Option<(Bytes, Mark)>, ObjectError> {
        let found = self.objects.value(resource).await?;
        Ok(found.map(|(value, mark, _)| (value, mark)))
    }
}

impl GuardedObjects {
    async fn replace<M: ?Sized + Sync>(
        &self,
        update: &Update<'_, M>,
        new: NewValue<Bytes>,
    ) -> Result<bool, SwapError<ObjectError>> {
        let update = Update {
            resource: update.resource,
            sequencer: update.sequencer,
            mutation: &new,
            equal: update.equal,
        };
        match &self.method {
            WriteMethod::Conditional => versioned::update(&self.objects, &update).await,
            WriteMethod::Locked(locked) => Ok(locked.update(&update).await?),
        }
    }
}

impl ConditionalStore for GuardedObjects {
    type Mutation = [u8];
    type Error = SwapError<ObjectError>;

    async fn conditional_update(&self, update: &Update<'_, [u8]>) -> Result<bool, Self::Error> {
        if update.mutation.len() > VALUE_BYTES_MAX {
            let resource = update.resource.clone();
            let found = update.mutation.len();
            return Err(ObjectError::TooLong { resource, found }.into());
        }
        let value = Bytes::copy_from_slice(update.mutation);
        self.replace(update, NewValue::Replace(value)).await
    }

    async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, Self::Error> {
        let head = self.objects.read_header(resource).await?;
        Ok(head.map(|head| head.header.mark()))
    }
}

impl MarkStore for GuardedObjects {
    /// Stores an empty value for a resource that has none.
    async fn raise(&self, update: &Update<'_, ()>) -> Result<bool, Self::Error> {
        self.replace(update, NewValue::Keep).await
    }
}

/// A store, and the prefix of the values in it.
#[derive(Debug, Clone)]
struct PrefixedStore {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
}

/// What a read of an object's first bytes returns.
#[derive(Debug)]
struct Head {
    header: Header,
    version: object_store::UpdateVersion,
    history: history::History,
}
