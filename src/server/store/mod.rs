//! Durable storage of one node: its Raft log, vote, snapshot and identity, kept in sled.
//!
//! Raft requires that a node never forgets a vote or an acknowledged entry, and that a node which
//! did forget something never takes part again. sled 0.34.7 alone guarantees none of this. This
//! module adds:
//!
//! - Durable flushes: `sync_interpose` turns sled's `sync_file_range` into `fdatasync`. A self-test
//!   at each start refuses to run if that does not work.
//! - Small values (`run`, `trees`): sled stores large values in files that it never syncs.
//! - Starts that survive a power cut: `engine_snapshots` finishes a rename that sled does not sync.
//! - Checksums over the key and content of every record. Each start verifies all of them (`scan`).
//! - `WATERMARK`, which records how much data the database must contain. It detects a database that
//!   opens empty or truncated (`watermark`).
//! - `IDENTITY`, which records the owner of the directory, so that an emptied directory does not
//!   pass for a new one (`identity`).
//! - Fail-stop errors: a panic in sled becomes an error (`panics`). After the first error the store
//!   acknowledges nothing, and the node exits. A restart recovers all acknowledged data.
//!
//! One thread does all the writing (`writer`). It syncs once per group of writes. For log entries, it
//! syncs a journal, which costs less than a flush of sled (`journal`). Consecutive entries are packed
//! into records of 4 KiB (`run`). One record per entry would cost ten times the CPU: 12-14 us per
//! entry on each node. The newest entries are also kept in memory (`state`), so that reads do not
//! delay appends.
//!
//! Limits: the store does not protect against disks that lie about fdatasync on a majority of the
//! nodes. An older copy of a whole directory contains a matching older watermark, so only the peers
//! can detect it. After a power cut, damage that affects only the last second before the cut may go
//! undetected (see `watermark`). On macOS, the store is for development only: sled syncs correctly
//! there, but a start cannot drop the page cache, and `commit_times` cannot identify the clock.

mod acknowledged;
mod commit_times;
mod contract;
mod disk;
mod engine_snapshots;
mod entry;
mod error;
mod files;
mod forming;
mod identity;
mod journal;
mod memory;
mod open;
mod panics;
mod queue;
mod reader;
mod renumber;
mod run;
mod scan;
mod shared;
mod snapshot_writer;
mod state;
#[cfg(target_os = "linux")]
mod sync_interpose;
mod sync_timer;
mod trees;
mod watermark;
mod writer;

pub use acknowledged::AcknowledgedEntries;
pub use contract::{
    Completion, CompletionReceiver, DiskSpace, GroupCommit, NewSnapshot, NoopObserver, SharedStore,
    SnapshotManifest, SnapshotReader, Store, StoreObserver, SyncTimes, completion,
};
pub use disk::DiskStore;
pub use entry::{LogEntry, LogId, LogState, StoredVote};
pub use error::{
    AddNodeHelp, Damage, IdSource, NewestDirectoryHelp, OpenError, ReplaceNodeHelp, StoreError,
    StoreErrorKind,
};
pub(crate) use forming::{SEEN_CLUSTER, mark_cluster_seen};
pub use identity::{
    BindingError, ClusterBinding, ClusterId, ClusterKey, Founder, Identity, IdentityState,
    InstanceId,
};
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub use memory::SimulatedDisk;
pub use memory::{MemoryDisk, MemoryStore};
pub use open::{Options, RecoveredState};
pub(crate) use renumber::peek_identity;
// Public only for the tests that cut the power during a replacement.
#[doc(hidden)]
pub use renumber::renumber;

/// Largest payload of one log entry, in bytes. Commands are limited to far less; only membership
/// entries can come close.
pub const ENTRY_BYTES_MAX: usize = 64 * 1024;

/// Largest metadata that a caller may store with a snapshot, in bytes.
pub const SNAPSHOT_META_BYTES_MAX: usize = 64 * 1024;
