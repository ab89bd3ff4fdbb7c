//! What a release offered still works, and what it stored still opens: see `docs/reference/compatibility.md`.
//!
//! `record.sh` writes a directory in `releases/` with the binary of a release. The tests read all of them.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod data_directories;
mod guards;
mod interface;
mod join;
mod openapi;
mod recorded_cluster;
mod shell;

use std::{
    fs,
    path::{Path, PathBuf},
};

const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compatibility/releases");

/// The files with this name in all releases that have one.
fn recorded(name: &str) -> Vec<PathBuf> {
    let releases = fs::read_dir(RELEASES).unwrap();
    let paths = releases.map(|release| release.unwrap().path().join(name));
    let mut paths: Vec<_> = paths.filter(|path| path.exists()).collect();
    assert!(!paths.is_empty(), "no release has {name}");
    paths.sort();
    paths
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
