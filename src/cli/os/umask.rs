//! The permissions of new files.

use rustix::fs::Mode;

/// Makes all files and directories that this process creates readable by this user only, including those of
/// the database. Existing files keep their modes.
pub(crate) fn keep_files_private() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}
