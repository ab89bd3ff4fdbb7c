//! Errors of the file guard.

use std::{
    io,
    path::{Path, PathBuf},
};

use fencepost_core::resource::ResourceName;

use super::{super::frame::Damage, VALUE_BYTES_MAX};

/// A failure of the file guard, as opposed to a [`Refusal`](crate::Refusal).
///
/// Nothing was written, except that after [`FileError::Io`] the new value and its mark may be in place, but
/// possibly not durable. Repeating the call with the same sequencer is safe.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// An I/O operation failed.
    #[error("cannot {operation} {}: {source}", path.display())]
    Io {
        /// The operation, as a verb.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// This guard did not write the file, or it is damaged. The guard leaves it alone and admits nothing for
    /// its resource, because the mark is unknown. Restore an intact copy that is *not older*, or remove the
    /// file once no stale writer can be left.
    #[error("{} is damaged: {damage}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        damage: Damage,
    },
    /// Another process held the lock for too long.
    #[error("{} is locked by another process, which may be paused; nothing was written, try again", path.display())]
    Busy {
        /// The lock file.
        path: PathBuf,
    },
    /// The value exceeds the size limit.
    #[error("the value for \"{resource}\" has {found} bytes, and the limit is {VALUE_BYTES_MAX}")]
    TooLong {
        /// The resource.
        resource: ResourceName,
        /// Its length in bytes.
        found: usize,
    },
}

impl FileError {
    /// Wraps an I/O error.
    pub(super) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io {
            operation,
            path,
            source,
        }
    }

    /// True if the same call may succeed later.
    #[must_use]
    pub fn may_retry(&self) -> bool {
        matches!(self, Self::Busy { .. })
    }
}
