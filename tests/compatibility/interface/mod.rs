//! Lists what the binary offers, and compares it with the lists of the releases.
//!
//! The same tests write those lists. `record.sh` sets `FENCEPOST_RECORD` to a directory with the binary of a
//! release in `fencepost` and its source in `src/`. The tests then examine these, and write to `record/` there.

mod command_line;
mod inventory;
mod outputs;
mod protocol;
mod session;
mod sql;

use std::{env, fs, path::PathBuf};

use fencepost_testing::binary;

use crate::{read, recorded, shell::Shell};
use inventory::Inventory;

fn recording() -> Option<PathBuf> {
    env::var_os("FENCEPOST_RECORD").map(PathBuf::from)
}

fn shell() -> Shell {
    Shell::new(recording().map_or(binary::path().into(), |release| release.join("fencepost")))
}

fn source() -> PathBuf {
    recording()
        .unwrap_or(env!("CARGO_MANIFEST_DIR").into())
        .join("src")
}

/// Fails if a release has an item in the file `name` that is not offered.
fn assert_nothing_vanished(name: &str, offered: &Inventory) {
    let lists = match recording() {
        None => recorded(name),
        Some(release) => {
            let list = release.join("record").join(name);
            fs::write(&list, offered.to_string()).unwrap();
            vec![list]
        }
    };
    for list in lists {
        let missing = offered.missing(&read(&list)).join("\n");
        assert!(
            missing.is_empty(),
            "{} has, but this build lacks:\n{missing}",
            list.display()
        );
    }
}
