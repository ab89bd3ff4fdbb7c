//! Values in files, each stored together with its mark, for the processes of one machine.
//!
//! Use it for configuration, state and results on a local disk. Do not use it for a directory that several
//! *machines* share over a network file system: locks and renames may not be atomic there, and a lost lock
//! lets two writers in.
//!
//! A write takes an advisory lock (`flock`) on one of 64 lock files, chosen by the resource's name. It reads
//! the mark from the first line of the value's file and refuses a stale token. Otherwise it writes mark and
//! value to a temporary file, syncs that, renames it over the old file and syncs the directory. Therefore:
//!
//! - A reader sees the old value or the new one, each with its own mark, and needs no lock.
//! - A crash leaves the old value or the new one, and possibly a temporary file, which the next write or the
//!   next [`FileStore::open`] removes.
//! - The kernel releases the lock of a process that dies. If a process is *stopped* while it holds the lock,
//!   others fail with [`FileError::Busy`] after [`LOCK_TIMEOUT`], also for resources that only share the lock
//!   file. The lock only makes a write atomic; the token decides who may write.
//! - An accepted write is on disk.
//!
//! The file name is the percent-encoded resource name with the suffix `.value`; a long name is split into
//! directories. Deleting the file deletes the mark: write an empty value instead. `head -1 FILE` shows the
//! mark, and `tail -n +2 FILE` the value.
//!
//! If the file system ignores case, as is usual on macOS and Windows, names that differ only in case share a file.
//! The first resource keeps it, and the others fail with [`FileError::Damaged`]. Windows may refuse the names of
//! devices, such as `nul`.

mod error;
#[cfg(unix)]
#[doc(hidden)]
pub mod plain;
mod system;
mod value_file;
mod write_lock;

use std::{fs, io, path::PathBuf, sync::Arc, time::Duration};

use fencepost_core::guard::{
    EqualTokens, Mark,
    fenced::{ConditionalStore, MarkStore, Update},
};
use fencepost_core::{resource::ResourceName, sequencer::Sequencer};
use value_file::ValueFile;

use super::frame::{HEADER_BYTES_MAX, Header, NewValue, encode_header};

pub use super::frame::Damage;
pub use error::FileError;
pub(super) use write_lock::{WriteLock, WriteLocks};

/// The largest value in bytes, 64 MiB. Each value is written as a whole, from memory.
pub const VALUE_BYTES_MAX: usize = 64 << 20;

/// How long a write waits for another process by default.
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// A directory of fenced values: a [`ConditionalStore`] whose mutation is the new value.
///
/// Clones share the directory, and any number of processes may open it.
#[derive(Debug, Clone)]
pub struct FileStore {
    root: Arc<PathBuf>,
    locks: WriteLocks,
}

impl FileStore {
    /// Opens the directory, or creates it; its parent must exist. Removes the temporary files of writers that
    /// died. It blocks for a few directory operations.
    ///
    /// # Errors
    ///
    /// [`FileError::Io`] if the directory cannot be created or written.
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, FileError> {
        let root = directory.into();
        let locks = WriteLocks::open(&root)?;
        let root = Arc::new(root);
        Ok(Self { root, locks })
    }

    /// Sets how long a write waits for another process, [`LOCK_TIMEOUT`] by default, in steps of 10 ms. It
    /// may exceed the lease: a write that waits too long is refused as stale.
    #[must_use]
    pub fn lock_timeout(mut self, lock_timeout: Duration) -> Self {
        self.locks = self.locks.lock_timeout(lock_timeout);
        self
    }

    /// Reads the value of a resource and its mark, atomically.
    ///
    /// # Errors
    ///
    /// [`FileError::Io`], and [`FileError::Damaged`] for a file that this guard did not write.
    pub async fn read(
        &self,
        resource: &ResourceName,
    ) -> Result<Option<(Vec<u8>, Mark)>, FileError> {
        let target = self.value_file(resource);
        run_blocking(move || target.value()).await
    }

    fn value_file(&self, resource: &ResourceName) -> ValueFile {
        ValueFile::new(&self.root, resource)
    }

    /// Checks the update under the lock and writes the new value if it passes.
    async fn replace<M: ?Sized + Sync>(
        &self,
        update: &Update<'_, M>,
        new: NewValue<Vec<u8>>,
    ) -> Result<bool, FileError> {
        let target = self.value_file(update.resource);
        let lock = self.locks.acquire(update.resource).await?;
        let (sequencer, equal) = (update.sequencer.clone(), update.equal);
        // This finishes even if the caller is cancelled.
        run_blocking(move || {
            let mark = target.mark()?;
            if !passes(&sequencer, equal, mark.as_ref()) {
                return Ok(false);
            }
            let value = match new {
                NewValue::Replace(value) => value,
                // The mark is there, but its writer may have died before it was durable.
                NewValue::Keep if mark.is_some_and(|mark| mark.token == sequencer.token) => {
                    target.sync()?;
                    return Ok(true);
                }
                NewValue::Keep => target.value()?.map_or_else(Vec::new, |(value, _)| value),
            };
            write(&lock, &target, &encode_header(&sequencer, &value), &value)?;
            Ok(true)
        })
        .await
    }
}

impl ConditionalStore for FileStore {
    type Mutation = [u8];
    type Error = FileError;

    async fn conditional_update(&self, update: &Update<'_, [u8]>) -> Result<bool, FileError> {
        if update.mutation.len() > VALUE_BYTES_MAX {
            return Err(FileError::TooLong {
                resource: update.resource.clone(),
                found: update.mutation.len(),
            });
        }
        self.replace(update, NewValue::Replace(update.mutation.to_vec()))
            .await
    }

    async fn read_mark(&self, resource: &ResourceName) -> Result<Option<Mark>, FileError> {
        let target = self.value_file(resource);
        run_blocking(move || target.mark()).await
    }
}

impl MarkStore for FileStore {
    /// Stores an empty value for a resource that has none.
    async fn raise(&self, update: &Update<'_, ()>) -> Result<bool, FileError> {
        self.replace(update, NewValue::Keep).await
    }
}

/// [`Update::passes`], for an update that cannot move into a blocking task.
fn passes(sequencer: &Sequencer, equal: EqualTokens, mark: Option<&Mark>) -> bool {
    let update = Update {
        resource: &sequencer.resource,
        sequencer,
        mutation: &(),
        equal,
    };
    update.passes(mark)
}

/// Writes a temporary file, syncs it and renames it. The lock protects the temporary file.
fn write(
    lock: &WriteLock,
    target: &ValueFile,
    header: &str,
    value: &[u8],
) -> Result<(), FileError> {
    use io::Write as _;
    let temporary_path = lock.temporary_path();
    let written = fs::File::create(temporary_path).and_then(|mut file| {
        file.write_all(header.as_bytes())?;
        file.write_all(value)?;
        file.sync_all()
    });
    written.map_err(FileError::io("write", temporary_path))?;
    target.replace(temporary_path)
}

/// Runs blocking I/O on the blocking thread pool.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, FileError> + Send + 'static,
) -> Result<T, FileError> {
    match tokio::task::spawn_blocking(work).await {
        Ok(done) => done,
        // The task panicked, or the runtime shut down before it started.
        Err(error) => Err(FileError::Io {
            operation: "finish",
            path: PathBuf::new(),
            source: io::Error::other(error),
        }),
    }
}

/// Enough of a file to contain any header.
const HEAD_BYTES: u64 = HEADER_BYTES_MAX as u64;

/// Parses the header of a file of `total` bytes that begins with `head`.
fn parse_header(head: &[u8], total: u64, resource: &ResourceName) -> Result<Header, Damage> {
    let header = Header::parse(head, resource)?;
    header.check_length(total)?;
    Ok(header)
}
