//! Directories for the files of tests.

use std::{env, fs, path::PathBuf};

use tempfile::{Builder, TempDir};

const SHARED_MEMORY: &str = "/dev/shm";

/// Enough for all tests that run at the same time. Containers often have only 64 MiB.
const FREE_BYTES_MIN: u64 = 2 << 30;

const PREFIX: &str = "fencepost-test-";

/// A temporary directory whose syncs do not wait for those of other tests. It is on disk if memory is short.
///
/// Programs in it may not be executable.
pub fn in_memory() -> TempDir {
    rustix::fs::statvfs(SHARED_MEMORY)
        .ok()
        .filter(|space| space.f_bavail * space.f_frsize >= FREE_BYTES_MIN)
        .and_then(|_| Builder::new().prefix(PREFIX).tempdir_in(SHARED_MEMORY).ok())
        .unwrap_or_else(on_disk)
}

/// A temporary directory in `TMPDIR`.
pub fn on_disk() -> TempDir {
    Builder::new().prefix(PREFIX).tempdir().unwrap()
}

/// A directory whose files stay until `cargo clean`. `FENCEPOST_TEST_CACHE` names another one.
pub(crate) fn cache_dir() -> PathBuf {
    let dir = env::var_os("FENCEPOST_TEST_CACHE")
        .map_or_else(|| profile_dir().with_file_name("tmp"), PathBuf::from);
    fs::create_dir_all(&dir).unwrap();
    dir
}

/// For example `target/debug`. Cargo puts each test into `build/PACKAGE/HASH/out` below it.
pub fn profile_dir() -> PathBuf {
    let test = env::current_exe().unwrap();
    test.ancestors().nth(5).unwrap().to_owned()
}
