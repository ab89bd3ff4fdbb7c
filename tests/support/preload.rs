//! Builds C libraries that replace system calls of a process under test.

use std::{fs, path::PathBuf, process::Command};

use crate::scratch;

/// Compiles a library and returns the value for `LD_PRELOAD`.
pub fn build(name: &str, source: &str) -> PathBuf {
    let parent = scratch::cache_dir();
    let dir = tempfile::tempdir_in(&parent).unwrap();
    fs::write(dir.path().join("preload.c"), source).unwrap();
    let output = Command::new("cc")
        .args(["-shared", "-fPIC", "-o", "preload.so", "preload.c"])
        .current_dir(&dir)
        .output()
        .expect("the C compiler `cc` is installed");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cc failed: {errors}");
    // The nodes of another test process must never load a half-written file.
    let library = parent.join(name).with_extension("so");
    fs::rename(dir.path().join("preload.so"), &library).unwrap();
    library
}
