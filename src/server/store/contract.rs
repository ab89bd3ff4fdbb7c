//! The interface between Raft and storage.
//!
//! Each write takes a [`Completion`] and returns immediately. The storage thread calls completions in
//! the order of the writes, each after its write is durable. Completions must be short, because
//! they delay the next group commit.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fencepost_issuer::CommitTimes;
use tokio::sync::{oneshot, watch};

use super::{
    AcknowledgedEntries, BindingError, ClusterBinding, Identity, LogEntry, LogId, LogState,
    StoreError, StoredVote,
};

/// Called when a write is durable, or with the error that stopped the store.
pub type Completion = Box<dyn FnOnce(Result<(), StoreError>) + Send + 'static>;

/// Durable storage for one node's Raft log, vote and snapshot.
///
/// Disk errors are final. After the first one, the store acknowledges no more writes, all
/// completions get that error, and [`Store::failure`] reports it so that the node can exit. A
/// restart recovers all acknowledged data.
pub trait Store: Send + Sync + 'static {
    /// Returns the first and last position of the log, including writes that are not durable yet.
    fn log_state(&self) -> LogState;

    /// Appends consecutive entries. They are readable when this returns, and durable when `done` is
    /// called. The first entry must follow the last one, terms must not decrease, and each payload
    /// is limited to [`ENTRY_BYTES_MAX`](super::ENTRY_BYTES_MAX). Otherwise `done` gets
    /// [`StoreError::invalid`] and nothing is appended.
    fn append(&self, entries: Vec<LogEntry>, done: Completion);

    /// Reads the existing entries of `range`, in order and without gaps. Stops early only when the
    /// next payload would exceed `bytes_max`, but returns at least one entry if there is any. With
    /// `usize::MAX` it returns every entry appended before the call. The newest entries come from
    /// memory. Never waits for the storage thread or a flush.
    fn read(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<LogEntry>, StoreError>;

    /// Returns the last vote, which may not be durable yet.
    fn vote(&self) -> Option<StoredVote>;

    /// Saves a vote durably, in the database and in the watermark.
    fn save_vote(&self, vote: StoredVote, done: Completion);

    /// Removes every entry after `last`, or all entries if it is `None`. The truncation is durable
    /// before any later append.
    fn truncate_after(&self, last: Option<LogId>, done: Completion);

    /// Removes every entry up to and including `upto`. If `upto` is beyond the last entry, the log
    /// becomes empty and continues after `upto`.
    fn purge(&self, upto: LogId, done: Completion);

    /// Flushes the database, even if nothing has changed. Its duration shows how fast the disk is now.
    fn flush(&self, done: Completion);

    /// Returns the last id passed to [`Store::save_committed`].
    fn committed(&self) -> Option<LogId>;

    /// Saves how far the log is committed, as a hint for the next start. This costs no flush: it
    /// becomes durable with the next flush, within about a second.
    fn save_committed(&self, committed: Option<LogId>);

    /// Returns the newest durable entry of log or snapshot.
    fn last_durable(&self) -> Option<LogId>;

    /// Returns the last value passed to [`Store::save_acknowledged`].
    fn acknowledged(&self) -> AcknowledgedEntries;

    /// Saves which entries the members have acknowledged. Like [`Store::save_committed`] it costs
    /// no flush and becomes durable within about a second.
    fn save_acknowledged(&self, acknowledged: AcknowledgedEntries);

    /// Returns when this node learned that log entries were committed, on its monotonic clock and
    /// recorded about once a second. The times survive a restart of the process, but not of the
    /// machine.
    fn commit_times(&self) -> CommitTimes;

    /// Returns the manifest of the current snapshot.
    fn snapshot(&self) -> Option<SnapshotManifest>;

    /// Writes a snapshot between appends, makes it the current one and deletes the previous one.
    /// Calls `done` when the snapshot is durable and current.
    ///
    /// If the snapshot ends before the current one, it is not written, and `done` reports success.
    /// This happens when a node builds a snapshot while its leader sends a newer one; the log may
    /// already be purged up to the newer one.
    fn save_snapshot(&self, snapshot: NewSnapshot, done: Completion);

    /// Opens the current snapshot for reading.
    fn read_snapshot(&self) -> Result<Option<SnapshotReader>, StoreError>;

    /// Returns the identity of this node.
    fn identity(&self) -> Identity;

    /// Binds this node to a cluster permanently. Durable when it returns; blocks on the disk.
    /// Repeating the call with the same binding changes nothing, and another cluster is an error.
    fn bind_to_cluster(&self, binding: ClusterBinding) -> Result<(), BindingError>;

    /// Retires this directory permanently, because it lacks entries that the node had acknowledged.
    /// Durable when it returns; blocks on the disk.
    fn retire(&self) -> Result<(), StoreError>;

    /// Returns how many times this directory has been opened, this time included.
    fn boots(&self) -> u64;

    /// Reports the error that stopped the store.
    fn failure(&self) -> watch::Receiver<Option<StoreError>>;

    /// Returns whether free disk space is below the configured minimum. A leader then refuses new
    /// grants.
    fn space_low(&self) -> bool;

    /// Returns how long the disk takes. The times are zero for a store without a disk.
    fn sync_times(&self) -> SyncTimes {
        SyncTimes::default()
    }
}

/// How long a store waits for its disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct SyncTimes {
    /// The age of the sync in progress, including its writes. Zero if there is none.
    pub current: std::time::Duration,
    /// The duration of the last completed sync.
    pub last: std::time::Duration,
    /// The shorter one of the last two syncs, so that a single long one does not count.
    pub usual: std::time::Duration,
}

/// A snapshot to save. Its content is opaque to the store.
pub struct NewSnapshot {
    /// The last log entry in the snapshot. `None` if the log is empty.
    pub last: Option<LogId>,
    /// Metadata such as membership and name, at most
    /// [`SNAPSHOT_META_BYTES_MAX`](super::SNAPSHOT_META_BYTES_MAX).
    pub meta: Bytes,
    /// The content, in pieces of any size. Their boundaries are not preserved. The storage thread takes each piece
    /// when it writes it, so a piece must not wait for anything.
    pub pieces: Box<dyn Iterator<Item = Bytes> + Send>,
}

impl NewSnapshot {
    pub(super) fn check(&self) -> Result<(), String> {
        let (bytes, allowed) = (self.meta.len(), super::SNAPSHOT_META_BYTES_MAX);
        if bytes <= allowed {
            return Ok(());
        }
        Err(format!(
            "the snapshot metadata has {bytes} bytes, but at most {allowed} are allowed"
        ))
    }
}

/// Description of a saved snapshot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotManifest {
    /// Increases with every snapshot saved on this node.
    pub number: u64,
    /// The last log entry in the snapshot.
    pub last: Option<LogId>,
    /// The caller's metadata.
    pub meta: Bytes,
    /// Size of the content in bytes.
    pub bytes: u64,
}

/// Reads the content of a snapshot in order, in pieces of up to 64 KiB.
///
/// If a newer snapshot replaces this one, the reader ends with
/// [`StoreErrorKind::Superseded`](super::StoreErrorKind::Superseded). The store continues to work.
pub struct SnapshotReader {
    /// The snapshot being read.
    pub manifest: SnapshotManifest,
    pub(super) pieces: Box<dyn Iterator<Item = Result<Bytes, StoreError>> + Send>,
}

impl SnapshotReader {
    /// Reads the remaining content into one buffer.
    pub fn read_all(self) -> Result<Vec<u8>, StoreError> {
        let mut content = Vec::new();
        for piece in self {
            content.extend_from_slice(&piece?);
        }
        Ok(content)
    }
}

impl Iterator for SnapshotReader {
    type Item = Result<Bytes, StoreError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.pieces.next()
    }
}

impl std::fmt::Debug for SnapshotReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SnapshotReader")
            .field("manifest", &self.manifest)
            .finish_non_exhaustive()
    }
}

/// Creates a completion and a receiver that waits for it.
pub fn completion() -> (Completion, CompletionReceiver) {
    let (sender, receiver) = oneshot::channel();
    // The send fails if the receiver was dropped, which is not an error.
    let done: Completion = Box::new(move |result| drop(sender.send(result)));
    (done, CompletionReceiver(receiver))
}

/// Waits for a completion created by [`completion`].
#[derive(Debug)]
pub struct CompletionReceiver(oneshot::Receiver<Result<(), StoreError>>);

impl CompletionReceiver {
    /// Waits in async code.
    pub async fn wait_async(self) -> Result<(), StoreError> {
        self.0.await.unwrap_or_else(|_| Err(StoreError::closed()))
    }

    /// Blocks the current thread. Panics on a thread of an async runtime, like other blocking calls
    /// of tokio.
    pub fn wait(self) -> Result<(), StoreError> {
        self.0
            .blocking_recv()
            .unwrap_or_else(|_| Err(StoreError::closed()))
    }
}

/// Receives notifications from the storage thread, for metrics. Calls must be cheap and must not
/// block.
pub trait StoreObserver: Send + Sync {
    /// A group commit became durable.
    fn on_group_commit(&self, _group: &GroupCommit) {}

    /// The watermark was synced separately, in time `_took`.
    fn on_watermark_sync(&self, _took: std::time::Duration) {}

    /// The disk space was checked, which happens about once a second.
    fn on_disk_space(&self, _space: &DiskSpace) {}
}

/// One group commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupCommit {
    /// Duration of the flush: fdatasync and sled's own work.
    pub flush: std::time::Duration,
    /// Number of writes of any kind.
    pub writes: usize,
    /// Number of log entries.
    pub entries: usize,
    /// Total payload size of these entries.
    pub bytes: usize,
}

/// Disk space of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskSpace {
    /// Size of the database file.
    pub used_bytes: u64,
    /// Free space for unprivileged processes on this file system.
    pub free_bytes: u64,
    /// Whether `free_bytes` is below the configured minimum.
    pub low: bool,
}

/// An observer that ignores all notifications.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoopObserver;

impl StoreObserver for NoopObserver {}

/// A shared reference to a store.
pub type SharedStore = Arc<dyn Store>;
