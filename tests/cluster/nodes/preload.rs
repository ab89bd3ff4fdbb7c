//! Builds `preload.c`, the library that delays the syncs of nodes and connects nodes to their relays.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

const SOURCE: &str = include_str!("preload.c");

/// The value for `LD_PRELOAD`.
pub(super) static LIBRARY: LazyLock<PathBuf> = LazyLock::new(build);

fn build() -> PathBuf {
    let parent = Path::new(env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(parent).unwrap();
    let dir = tempfile::tempdir_in(parent).unwrap();
    fs::write(dir.path().join("preload.c"), SOURCE).unwrap();
    let output = Command::new("cc")
        .args(["-shared", "-fPIC", "-o", "preload.so", "preload.c"])
        .current_dir(&dir)
        .output()
        .expect("the C compiler `cc` is installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cc failed: {errors}");
    // The nodes of another test process must never load a half-written file.
    let library = parent.join("preload.so");
    fs::rename(dir.path().join("preload.so"), &library).unwrap();
    library
}
