//! openraft's storage test suite, over both stores.
//!
//! The suite starts some logs at entry 1, and applies entries with gaps between them. Our logs start at entry 0
//! and have no gaps, and both the store and the issuer refuse anything else. Two wrappers make up for this: one
//! hides a purge before a log that starts later, and the other fills gaps with blank entries before they are
//! applied.

use std::{fmt::Debug, io, ops::RangeBounds, sync::Arc, time::Instant};

use fencepost_core::{grant::ClusterId, id::ClusterKey, resource::IssuerName};
use fencepost_server::{
    raft::{
        NodeRecord, SnapshotPolicy,
        adapter::{LogStore, StateMachine, StateMachineParts, TypeConfig},
    },
    store::{ClusterBinding, DiskStore, InstanceId, MemoryStore, Options, SharedStore, Store},
};
use fencepost_testing::scratch;
use futures_util::{Stream, StreamExt, stream};
use openraft::{
    LogId, LogState, RaftLogReader, StorageError,
    alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf},
    entry::RaftEntry,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    testing::log::{StoreBuilder, Suite},
};

use crate::harness::{blank_disk, unique_bits};

/// A log that may start at any index.
struct OffsetLog {
    log: LogStore,
    /// A purge that the suite did not request, and must not see.
    synthetic_purge: Option<LogIdOf<TypeConfig>>,
}

impl RaftLogReader<TypeConfig> for OffsetLog {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<EntryOf<TypeConfig>>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.log.try_get_log_entries(range).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<TypeConfig>>> {
        self.log.read_vote().await
    }

    async fn limited_get_log_entries(
        &mut self,
        from: u64,
        to: u64,
    ) -> io::Result<Vec<EntryOf<TypeConfig>>> {
        self.log.limited_get_log_entries(from, to).await
    }
}

impl RaftLogStorage<TypeConfig> for OffsetLog {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.log.get_log_state().await?;
        let shown = |id: Option<LogIdOf<TypeConfig>>| id.filter(|_| id != self.synthetic_purge);
        Ok(LogState {
            last_purged_log_id: shown(state.last_purged_log_id),
            last_log_id: shown(state.last_log_id),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.log.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &VoteOf<TypeConfig>) -> io::Result<()> {
        self.log.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        self.log.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<TypeConfig>>> {
        self.log.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<TypeConfig>> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        let empty = self.log.get_log_state().await?.last_log_id.is_none();
        if let Some(first) = entries
            .first()
            .filter(|first| empty && first.log_id.index > 0)
        {
            let before = LogId::new(first.log_id.leader_id, first.log_id.index - 1);
            self.log.purge(before).await?;
            self.synthetic_purge = Some(before);
        }
        self.log.append(entries, callback).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<TypeConfig>>) -> io::Result<()> {
        self.log.truncate_after(last.or(self.synthetic_purge)).await
    }

    async fn purge(&mut self, upto: LogIdOf<TypeConfig>) -> io::Result<()> {
        // The suite requested this purge, so it may see it.
        self.synthetic_purge = None;
        self.log.purge(upto).await
    }
}

/// A state machine that fills gaps before it applies entries.
struct GapFillingStateMachine(StateMachine);

impl RaftStateMachine<TypeConfig> for GapFillingStateMachine {
    type SnapshotData = <StateMachine as RaftStateMachine<TypeConfig>>::SnapshotData;
    type SnapshotBuilder = <StateMachine as RaftStateMachine<TypeConfig>>::SnapshotBuilder;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<TypeConfig>>, StoredMembershipOf<TypeConfig>)> {
        self.0.applied_state().await
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let (applied, _) = self.0.applied_state().await?;
        let mut next = applied.map_or(1, |at| at.index + 1);
        let mut contiguous = Vec::new();
        while let Some(item) = entries.next().await {
            let (entry, responder) = item?;
            let at = entry.log_id;
            for index in next..at.index {
                let blank = EntryOf::<TypeConfig>::new_blank(LogId::new(at.leader_id, index));
                contiguous.push(Ok((blank, None)));
            }
            next = at.index + 1;
            contiguous.push(Ok((entry, responder)));
        }
        self.0.apply(stream::iter(contiguous)).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        self.0.try_create_snapshot_builder(force).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        snapshot: Self::SnapshotData,
    ) -> io::Result<()> {
        self.0.install_snapshot(meta, snapshot).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, Self::SnapshotData>>> {
        self.0.get_current_snapshot().await
    }
}

/// Creates a log and a state machine on a store that belongs to a cluster.
fn build_storage(store: impl Store) -> (OffsetLog, GapFillingStateMachine) {
    let cluster = ClusterId::new(unique_bits());
    let ready = ClusterBinding {
        cluster,
        issuer: IssuerName::new("conformance").unwrap(),
        key: ClusterKey::new(unique_bits()),
        founders: Vec::new(),
    };
    store.bind_to_cluster(ready).unwrap();
    let store: SharedStore = Arc::new(store);
    let machine = StateMachine::new(StateMachineParts {
        store: Arc::clone(&store),
        issuer: IssuerName::new("suite").unwrap(),
        snapshots: SnapshotPolicy::default(),
        clock: Arc::new(Instant::now),
        sinks: Vec::new(),
    });
    let log = LogStore::new(store);
    (
        OffsetLog {
            log,
            synthetic_purge: None,
        },
        GapFillingStateMachine(machine),
    )
}

struct InMemory;

impl StoreBuilder<TypeConfig, OffsetLog, GapFillingStateMachine> for InMemory {
    async fn build(
        &self,
    ) -> Result<((), OffsetLog, GapFillingStateMachine), StorageError<TypeConfig>> {
        let (store, _) = MemoryStore::open(&blank_disk(1));
        let (log, machine) = build_storage(store);
        Ok(((), log, machine))
    }
}

struct OnDisk;

impl StoreBuilder<TypeConfig, OffsetLog, GapFillingStateMachine, tempfile::TempDir> for OnDisk {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, OffsetLog, GapFillingStateMachine), StorageError<TypeConfig>>
    {
        let dir = scratch::in_memory();
        let instance = InstanceId::new(unique_bits());
        let (store, _) = DiskStore::open(dir.path(), &Options::new(1, instance)).unwrap();
        let (log, machine) = build_storage(store);
        Ok((dir, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_memory_store_passes_openrafts_suite() {
    Suite::test_all(InMemory).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_store_passes_openrafts_suite() {
    Suite::test_all(OnDisk).await.unwrap();
}

#[test]
fn the_default_node_record_has_a_zero_instance() {
    assert_eq!(
        NodeRecord::default().instance,
        InstanceId::from_bytes([0; 16])
    );
}
