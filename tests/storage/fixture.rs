//! Stores, log entries and random numbers for the tests.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use fencepost_core::resource::IssuerName;
use fencepost_server::store::{
    ClusterBinding, ClusterId, ClusterKey, DiskStore, InstanceId, LogEntry, LogId, MemoryDisk,
    MemoryStore, NewSnapshot, OpenError, Options, RecoveredState, Store, StoreError, StoredVote,
    completion,
};
use fencepost_testing::{rng::Rng, scratch};

/// Node id of all test stores.
pub(crate) const NODE: u64 = 3;

pub(crate) fn cluster() -> ClusterId {
    ClusterId::new(0xc1)
}

pub(crate) fn issuer() -> IssuerName {
    IssuerName::new("storage").unwrap()
}

pub(crate) fn ready() -> ClusterBinding {
    ClusterBinding {
        cluster: cluster(),
        issuer: issuer(),
        key: ClusterKey::new(0x5e),
        founders: Vec::new(),
    }
}

pub(crate) fn options() -> Options {
    Options {
        cache_bytes: 4 << 20,
        ..Options::new(NODE, InstanceId::from_bytes([5; 16]))
    }
}

pub(crate) fn open(dir: &Path) -> Result<(DiskStore, RecoveredState), OpenError> {
    let (store, recovered) = DiskStore::open(dir, &options())?;
    store.bind_to_cluster(ready()).unwrap();
    Ok((store, recovered))
}

/// A disk of either kind, on which a store can be opened repeatedly.
pub(crate) enum TestDisk {
    Sled(tempfile::TempDir),
    Memory(MemoryDisk),
}

impl TestDisk {
    pub(crate) fn both_kinds() -> [Self; 2] {
        [
            Self::Sled(scratch::in_memory()),
            Self::Memory(MemoryDisk::new(NODE, InstanceId::from_bytes([5; 16]))),
        ]
    }

    pub(crate) fn open(&self) -> (Box<dyn Store>, RecoveredState) {
        match self {
            Self::Sled(dir) => {
                let (store, recovered) = open(dir.path()).unwrap();
                (Box::new(store), recovered)
            }
            Self::Memory(disk) => {
                let (store, recovered) = MemoryStore::open(disk);
                store.bind_to_cluster(ready()).unwrap();
                (Box::new(store), recovered)
            }
        }
    }
}

/// Creates an entry whose payload depends on its position, so that tests detect a misplaced one.
pub(crate) fn entry(term: u64, index: u64) -> LogEntry {
    let mut random = Rng::new(term.wrapping_mul(0x9e37_79b9).wrapping_add(index));
    // Some entries do not fit into one record.
    let bytes = match index % 97 {
        96 => 5_000 + random.below(50_000),
        _ => random.below(300),
    };
    LogEntry {
        index,
        term,
        payload: (0..bytes).map(|_| random.byte()).collect::<Vec<_>>().into(),
    }
}

pub(crate) fn entries(term: u64, range: std::ops::Range<u64>) -> Vec<LogEntry> {
    range.map(|index| entry(term, index)).collect()
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId { term, index }
}

pub(crate) fn vote(term: u64, committed: bool) -> StoredVote {
    StoredVote {
        term,
        node_id: Some(NODE),
        committed,
    }
}

pub(crate) fn snapshot(last: LogId, bytes: usize) -> NewSnapshot {
    let content = snapshot_content(last, bytes);
    let pieces = content.chunks(10_007).map(Bytes::copy_from_slice);
    NewSnapshot {
        last: Some(last),
        meta: Bytes::from(format!("meta of {}", last.index)),
        pieces: Box::new(pieces.collect::<Vec<_>>().into_iter()),
    }
}

pub(crate) fn snapshot_content(last: LogId, bytes: usize) -> Vec<u8> {
    let mut random = Rng::new(last.index);
    (0..bytes).map(|_| random.byte()).collect()
}

/// Writes that wait until they are durable.
pub(crate) trait BlockingStore: Store {
    fn append_blocking(&self, entries: Vec<LogEntry>) -> Result<(), StoreError> {
        let (done, completed) = completion();
        self.append(entries, done);
        completed.wait()
    }

    fn save_vote_blocking(&self, vote: StoredVote) -> Result<(), StoreError> {
        let (done, completed) = completion();
        self.save_vote(vote, done);
        completed.wait()
    }

    fn truncate_blocking(&self, last: Option<LogId>) -> Result<(), StoreError> {
        let (done, completed) = completion();
        self.truncate_after(last, done);
        completed.wait()
    }

    fn purge_blocking(&self, upto: LogId) -> Result<(), StoreError> {
        let (done, completed) = completion();
        self.purge(upto, done);
        completed.wait()
    }

    fn save_snapshot_blocking(&self, snapshot: NewSnapshot) -> Result<(), StoreError> {
        let (done, completed) = completion();
        self.save_snapshot(snapshot, done);
        completed.wait()
    }

    fn read_all_entries(&self) -> Vec<LogEntry> {
        self.read(0..u64::MAX, usize::MAX).unwrap()
    }
}

impl<S: Store + ?Sized> BlockingStore for S {}

/// Copies a data directory, which may be in use.
pub(crate) fn image(of: &Path) -> tempfile::TempDir {
    let to = scratch::in_memory();
    copy(of, to.path());
    to
}

pub(crate) fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for item in std::fs::read_dir(from).unwrap() {
        let item = item.unwrap();
        let target = to.join(item.file_name());
        if item.file_type().unwrap().is_dir() {
            copy(&item.path(), &target);
        } else {
            std::fs::copy(item.path(), target).unwrap();
        }
    }
}

pub(crate) fn database(dir: &Path) -> PathBuf {
    dir.join("log.sled")
}

/// Returns a copy of a directory in which a tree of sled was edited.
pub(crate) fn edit_tree(
    dir: &Path,
    name: &str,
    edit: impl FnOnce(&sled::Tree),
) -> tempfile::TempDir {
    let copy = image(dir);
    let config = sled::Config::new().path(database(copy.path()));
    let db = config.flush_every_ms(None).open().unwrap();
    edit(&db.open_tree(name).unwrap());
    db.flush().unwrap();
    // The threads of sled may keep the first copy locked for a while.
    image(copy.path())
}
