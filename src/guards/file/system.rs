//! What differs between the file systems of Linux, macOS and Windows.

use std::{fs::File, io, path::Path};

/// Whether names that differ only in case may be the same file. That is the default on macOS and Windows.
pub(super) const MAY_IGNORE_CASE: bool = !cfg!(target_os = "linux");

/// Makes a file durable, or the names in a directory. On macOS, Rust also flushes the cache of the drive.
#[cfg(not(windows))]
pub(super) fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Makes a file durable, or the names in a directory. Windows flushes only what is open for writing.
#[cfg(windows)]
pub(super) fn sync(path: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt as _;
    /// Allows to open a directory.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    File::options()
        .write(true)
        .custom_flags(FILE_FLAG_BACKUP_SEMANTICS)
        .open(path)?
        .sync_all()
}
