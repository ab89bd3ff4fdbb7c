//! The files that `tests/compatibility/record.sh` has written.

use std::{fs, path::PathBuf};

pub const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../compatibility/releases");

/// The files with this name in all releases that have one.
pub fn recorded(name: &str) -> Vec<PathBuf> {
    let releases = fs::read_dir(RELEASES).unwrap();
    let paths = releases.map(|release| release.unwrap().path().join(name));
    let mut paths: Vec<_> = paths.filter(|path| path.exists()).collect();
    assert!(!paths.is_empty(), "no release has {name}");
    paths.sort();
    paths
}
