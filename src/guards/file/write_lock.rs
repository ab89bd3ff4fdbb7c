//! Locks that allow one writer of a file at a time, across threads and processes.

use std::{
    fs::{self, File, TryLockError},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use fencepost_core::resource::ResourceName;
use tokio::sync::{Mutex, OwnedMutexGuard};

use super::{FileError, LOCK_TIMEOUT, system::MAY_IGNORE_CASE, value_file::sync_directory};

/// The number of lock files: enough that writers of different resources seldom share one, and few for a
/// directory with a million values. Lock files are never removed, since two processes could then lock two
/// files of the same name.
const LOCKS: u32 = 64;
/// Contains the lock files and the temporary files. No value's file has this name.
const DIRECTORY: &str = ".fencepost";
/// The interval between attempts to get a lock that another process holds.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The locks of one directory. Tasks of this process wait in order; locks of other processes are polled.
#[derive(Debug, Clone)]
pub(crate) struct WriteLocks {
    directory: Arc<PathBuf>,
    in_process: Arc<[TaskQueue]>,
    /// How long to wait for a lock that another process holds.
    timeout: Duration,
}

/// The tasks of this process that want one lock. Only the first one polls it.
#[derive(Debug, Default)]
struct TaskQueue {
    /// How many times a task has waited [`RETRY_INTERVAL`] for another process.
    retries: AtomicU64,
    /// Held by the first task. Has the value of `retries` when this process last got the lock.
    first: Arc<Mutex<u64>>,
}

/// The right to write the files of one lock, until it is dropped.
pub(crate) struct WriteLock {
    /// Closing the file releases its lock.
    _file: File,
    temporary_path: PathBuf,
    _in_process: OwnedMutexGuard<u64>,
}

impl WriteLock {
    /// The temporary file of this lock. Any content is left over from a crash.
    pub(super) fn temporary_path(&self) -> &Path {
        &self.temporary_path
    }
}

impl WriteLocks {
    /// Creates the directories and removes the temporary files of writers that died.
    pub(crate) fn open(root: &Path) -> Result<Self, FileError> {
        let directory = root.join(DIRECTORY);
        for path in [root, &directory] {
            match fs::create_dir(path) {
                Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => {
                    return Err(FileError::io("make", path)(error));
                }
                _ => {}
            }
        }
        // Windows would need the right to write to the parent. The journal of NTFS keeps the order of changes.
        let needs_sync = |path: &&Path| !cfg!(windows) && !path.as_os_str().is_empty();
        if let Some(parent) = root.parent().filter(needs_sync) {
            sync_directory(parent)?;
        }
        let in_process = (0..LOCKS).map(|_| TaskQueue::default()).collect();
        let locks = Self {
            directory: Arc::new(directory),
            in_process,
            timeout: LOCK_TIMEOUT,
        };
        for number in 0..LOCKS {
            locks.remove_leftover(number)?;
        }
        Ok(locks)
    }

    /// Sets how long to wait for other processes.
    pub(crate) fn lock_timeout(mut self, lock_timeout: Duration) -> Self {
        self.timeout = lock_timeout;
        self
    }

    /// Removes the temporary file of a lock, unless a live writer is using it.
    fn remove_leftover(&self, number: u32) -> Result<(), FileError> {
        let temporary_path = self.temporary_path(number);
        if !temporary_path.exists() {
            return Ok(());
        }
        // Held until the file is removed: the next holder writes a file of that name.
        let Some(_locked) = try_lock(&self.lock_path(number))? else {
            return Ok(());
        };
        match fs::remove_file(&temporary_path) {
            // Another process may have removed it already.
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                Err(FileError::io("remove", &temporary_path)(error))
            }
            _ => Ok(()),
        }
    }

    /// Waits for the lock of a resource's file.
    ///
    /// While earlier tasks poll in vain, the timeout runs for all. Otherwise, behind a paused process, the tenth task would
    /// fail after ten timeouts. A wait in a queue that moves does not count.
    pub(crate) async fn acquire(&self, resource: &ResourceName) -> Result<WriteLock, FileError> {
        let number = lock_number(resource, MAY_IGNORE_CASE);
        let queue = &self.in_process[number as usize];
        let retries = || queue.retries.load(Ordering::Relaxed);
        let at_arrival = retries();
        let mut at_last_success = queue.first.clone().lock_owned().await;
        let in_vain = u32::try_from(retries() - at_arrival.max(*at_last_success));
        let waited = RETRY_INTERVAL * in_vain.unwrap_or(u32::MAX);
        let path = self.lock_path(number);
        let attempt = |is_retry| {
            queue
                .retries
                .fetch_add(u64::from(is_retry), Ordering::Relaxed);
            try_lock(&path)
        };
        let file = poll(&path, self.timeout.saturating_sub(waited), attempt).await?;
        *at_last_success = retries();
        Ok(WriteLock {
            _file: file,
            temporary_path: self.temporary_path(number),
            _in_process: at_last_success,
        })
    }

    fn lock_path(&self, number: u32) -> PathBuf {
        self.directory.join(format!("{number:02}.lock"))
    }

    fn temporary_path(&self, number: u32) -> PathBuf {
        self.directory.join(format!("{number:02}.new"))
    }
}

/// Resources that may share a file must share its lock. Otherwise both could find it missing, and one overwrite the other.
fn lock_number(resource: &ResourceName, may_ignore_case: bool) -> u32 {
    let name = resource.as_str().as_bytes();
    let hash = match may_ignore_case {
        // File names have all other letters in percent-encoding.
        true => crc32c::crc32c(&name.to_ascii_lowercase()),
        false => crc32c::crc32c(name),
    };
    hash % LOCKS
}

/// Repeats an attempt to lock `path` until it succeeds, or the time is over. Its argument is true for a retry.
pub(super) async fn poll(
    path: &Path,
    timeout: Duration,
    attempt: impl Fn(bool) -> Result<Option<File>, FileError>,
) -> Result<File, FileError> {
    for retry in 0..=timeout.as_millis() / RETRY_INTERVAL.as_millis() {
        if retry > 0 {
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        if let Some(file) = attempt(retry > 0)? {
            return Ok(file);
        }
    }
    Err(FileError::Busy { path: path.into() })
}

/// Locks the file; `None` while another process holds the lock.
fn try_lock(path: &Path) -> Result<Option<File>, FileError> {
    let opened = File::options()
        .create(true)
        .truncate(false)
        .write(true)
        .open(path);
    try_lock_opened(path, opened)
}

/// Like [`try_lock`], for a caller that opens the file itself.
pub(super) fn try_lock_opened(
    path: &Path,
    opened: std::io::Result<File>,
) -> Result<Option<File>, FileError> {
    let file = opened.map_err(FileError::io("open", path))?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(FileError::io("lock", path)(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_may_share_a_file_share_a_lock() {
        let locks = |may_ignore_case| {
            ["orders/é", "Orders/é", "ORDERS/é"]
                .map(|name| lock_number(&name.parse().unwrap(), may_ignore_case))
        };
        let exact = locks(false);
        assert_ne!(exact, [exact[0]; 3]);
        assert_eq!(locks(true), [exact[0]; 3]);
    }
}
