//! What the last release offered still works, and what any release stored still opens: see
//! `docs/reference/compatibility.md`.
//!
//! `record.sh` writes the former to `last_release/`, and the latter to a directory in `releases/`. A file that several
//! releases share is stored once, so look it up with [`recorded`].
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

mod breaks;
mod data_directories;
mod guards;
mod interface;
mod join;
mod known_cluster;
mod levels;
mod recorded_cluster;
mod records;
mod shared_lock;
mod shell;

use std::{fs, path::Path};

use fencepost_testing::releases::{RELEASES, recorded};

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
