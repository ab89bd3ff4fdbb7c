//! The files and records of a data directory.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "only the parsers of the included files are called"
)]

mod log;
mod small_files;

#[path = "../../../src/server/store/acknowledged.rs"]
mod acknowledged;
#[path = "../../../src/server/store/commit_times.rs"]
mod commit_times;
#[path = "../../../src/server/store/entry.rs"]
mod entry;
#[path = "../../../src/server/store/error.rs"]
mod error;
#[path = "../../../src/server/store/files.rs"]
mod files;
#[path = "../../../src/server/store/identity.rs"]
mod identity;
#[path = "../../../src/server/store/journal.rs"]
mod journal;
#[path = "../../../src/server/store/trees.rs"]
mod records;
#[path = "../../../src/server/store/run.rs"]
mod run;
#[path = "../../../src/server/store/watermark.rs"]
mod watermark;

use error::StoreError;
use identity::ClusterId;
pub(crate) use identity::InstanceId;
pub(crate) use log::{JOURNAL, META_RECORD, RUNS};
pub(crate) use small_files::{COMMIT_TIMES, IDENTITY, WATERMARK};
use trees as scan;

/// As in the store, whose root module cannot be included.
const ENTRY_BYTES_MAX: usize = 64 * 1024;

const INSTANCE: InstanceId = InstanceId::new(0x0a0b_0c0d);

/// Returns a new directory, in memory if possible.
fn directory() -> tempfile::TempDir {
    let dir = tempfile::tempdir_in("/dev/shm");
    dir.or_else(|_| tempfile::tempdir()).unwrap()
}

/// Replaces sled for the journal. sled has threads and large buffers, which would hide the coverage and the memory of the
/// parser.
mod trees {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    use super::error::ScanError;
    pub(super) use super::records::{JOURNAL, MetaRecord};

    pub(super) struct Trees {
        pub(super) epoch: u64,
        pub(super) log: Tree,
    }

    #[derive(Default)]
    pub(super) struct Tree(pub(super) RefCell<BTreeMap<Vec<u8>, Vec<u8>>>);

    impl Tree {
        pub(super) fn get(&self, key: &[u8]) -> sled::Result<Option<Vec<u8>>> {
            Ok(self.0.borrow().get(key).cloned())
        }

        pub(super) fn insert(&self, key: &[u8], value: &[u8]) -> sled::Result<Option<Vec<u8>>> {
            Ok(self.0.borrow_mut().insert(key.to_vec(), value.to_vec()))
        }
    }

    pub(super) fn read_record(trees: &Trees, name: &str) -> Result<Option<u64>, ScanError> {
        Ok((name == JOURNAL).then_some(trees.epoch))
    }
}
