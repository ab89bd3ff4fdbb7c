//! Raft's log and vote on a [`Store`](crate::store::Store).
//!
//! The store has one queue and one thread, so writes become durable in the order in which openraft requests
//! them. Therefore a purge need not be awaited, and an append after a truncation can never be durable without
//! it.

use std::{fmt::Debug, future::Future, io, ops::RangeBounds, sync::Arc};

use openraft::{
    OptionalSend, RaftLogReader,
    entry::RaftEntry,
    storage::{IOFlushed, LogState, RaftLogStorage},
};

use super::{
    encoding::{decode_payload, encode_payload, raises_floor},
    floor_gate::FloorGate,
    types::{Entry, RaftLogId, TypeConfig, Vote, to_log_id, to_raft_log_id},
};
use crate::{
    raft::disk::Disk,
    store::{self, SharedStore, StoreError, StoredVote, completion},
};

/// The maximum number of payload bytes in one message to a follower. This is a quarter of gRPC's default
/// limit, so that the whole message stays below that limit with entries of any size.
pub(in crate::raft) const APPEND_BYTES_MAX: usize = 1 << 20;

tokio::task_local! {
    /// The limit that [`with_bytes_max`] sets for the one read in its future.
    static BYTES_MAX: usize;
}

/// Waits for the next message to a follower. It has at most `bytes_max` of payload, or a single entry.
///
/// openraft reads the log in the same task when the network asks for the next message, and has no parameter
/// for the size.
pub(in crate::raft) async fn with_bytes_max<T>(
    bytes_max: usize,
    message: impl Future<Output = T>,
) -> T {
    BYTES_MAX.scope(bytes_max, message).await
}

/// openraft's storage of log and vote. Clones share the log.
#[derive(Clone)]
pub struct LogStore {
    store: SharedStore,
    disk: Arc<Disk>,
    floor_gate: FloorGate,
}

impl LogStore {
    /// Creates a log on this store.
    #[must_use]
    pub fn new(store: SharedStore) -> Self {
        let disk = Disk::new(Arc::clone(&store), Vec::new(), Arc::new(crate::clock::now));
        Self::on_disk(store, Arc::new(disk))
    }

    /// Creates a log that reports its writes to `disk`.
    pub(in crate::raft) fn on_disk(store: SharedStore, disk: Arc<Disk>) -> Self {
        Self {
            store,
            disk,
            floor_gate: FloorGate::default(),
        }
    }

    /// Opens when this log contains the leader's token floor.
    pub(in crate::raft) fn floor_gate(&self) -> FloorGate {
        self.floor_gate.clone()
    }

    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let entries = self.store.read(from..to, bytes_max).map_err(to_io_error)?;
        entries.into_iter().map(from_store).collect()
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let (from, to) = half_open(&range);
        self.read(from, to, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, from: u64, to: u64) -> io::Result<Vec<Entry>> {
        let bytes_max = BYTES_MAX.try_with(|bytes| *bytes);
        let entries = self.read(from, to, bytes_max.unwrap_or(APPEND_BYTES_MAX))?;
        // openraft promises not to purge entries that a call still reads. If it did, the follower would store the later
        // ones under their indexes. An error would stop this node, and an empty result only causes an empty message.
        let is_purged = entries
            .first()
            .is_some_and(|first| first.log_id.index != from);
        Ok(if is_purged { Vec::new() } else { entries })
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        self.store.vote().map(vote_from_store).transpose()
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.store.log_state();
        Ok(LogState {
            last_purged_log_id: state.purged.map(to_raft_log_id),
            last_log_id: state.last.map(to_raft_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let stored = StoredVote {
            term: vote.leader_id.term,
            node_id: Some(vote.leader_id.voted_for),
            committed: vote.committed,
        };
        let (done, completed) = completion();
        self.store.save_vote(stored, done);
        self.disk
            .wait_for_vote(completed, vote.committed)
            .await
            .map_err(to_io_error)
    }

    async fn save_committed(&mut self, committed: Option<RaftLogId>) -> io::Result<()> {
        self.store.save_committed(committed.map(to_log_id));
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<RaftLogId>> {
        Ok(self.store.committed().map(to_raft_log_id))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut floor_term = None;
        let entries = entries.into_iter().map(|entry| {
            if raises_floor(&entry.payload) {
                floor_term = Some(entry.log_id.leader_id.term);
            }
            into_store(entry)
        });
        let entries: Vec<_> = entries.collect();
        if let Some(term) = floor_term {
            // Commands that are proposed from now on follow this entry.
            self.floor_gate.open(term);
        }
        let queued = self.disk.count_as_queued(&entries);
        let done = move |result: Result<(), StoreError>| {
            drop(queued);
            callback.io_completed(result.map_err(to_io_error))
        };
        self.store.append(entries, Box::new(done));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<RaftLogId>) -> io::Result<()> {
        let (done, completed) = completion();
        self.store.truncate_after(last.map(to_log_id), done);
        self.disk.wait_for(completed).await.map_err(to_io_error)
    }

    async fn purge(&mut self, upto: RaftLogId) -> io::Result<()> {
        // If this fails, the store accepts no more writes, and the next awaited write returns the error.
        self.store.purge(to_log_id(upto), Box::new(|_| ()));
        Ok(())
    }
}

fn into_store(entry: Entry) -> store::LogEntry {
    let (leader, index) = entry.log_id_parts();
    store::LogEntry {
        index,
        term: leader.term,
        payload: encode_payload(&entry.payload),
    }
}

fn from_store(entry: store::LogEntry) -> io::Result<Entry> {
    let id = to_raft_log_id(entry.log_id());
    Ok(Entry::new(id, decode_payload(entry.payload)?))
}

fn vote_from_store(vote: StoredVote) -> io::Result<Vote> {
    let Some(node_id) = vote.node_id else {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "a stored vote names no node",
        ));
    };
    if vote.committed {
        return Ok(Vote::new_committed(vote.term, node_id));
    }
    Ok(Vote::new(vote.term, node_id))
}

fn half_open(range: &impl RangeBounds<u64>) -> (u64, u64) {
    use std::ops::Bound::{Excluded, Included, Unbounded};
    let from = match range.start_bound() {
        Included(from) => *from,
        Excluded(from) => from.saturating_add(1),
        Unbounded => 0,
    };
    let to = match range.end_bound() {
        Included(to) => to.saturating_add(1),
        Excluded(to) => *to,
        Unbounded => u64::MAX,
    };
    (from, to)
}

/// Converts a storage error for openraft. The node reads the kind of the error from the store.
pub(super) fn to_io_error(error: StoreError) -> io::Error {
    io::Error::other(error)
}
