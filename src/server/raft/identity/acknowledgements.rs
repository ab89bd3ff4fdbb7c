//! Detects that this node has lost entries that it acknowledged.
//!
//! Raft requires that a node keeps what it acknowledged. A data directory cannot tell that it was restored from an older
//! copy, but the other nodes can. The leader notes the last committed entry that each member has stored, and each call
//! between members carries these notes. A node whose log ends before its own note retires before Raft sees the call. A node
//! judges only itself, and believes only members that answered at their addresses.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fencepost_issuer::LogId;
use openraft::RaftMetrics;

use super::local_node::LocalNode;
use crate::{
    raft::adapter::{SharedMetrics, TypeConfig, to_log_id},
    store::{AcknowledgedEntries, IdSource, NewestDirectoryHelp, SharedStore},
};

/// The last committed entry that each member is known to have acknowledged.
pub(in crate::raft) struct Acknowledgements {
    local: Arc<LocalNode>,
    store: SharedStore,
    metrics: SharedMetrics,
    /// Lock this before reading `metrics`, never after: Raft waits for all readers of its metrics, and new readers wait for
    /// Raft.
    entries: Mutex<AcknowledgedEntries>,
}

/// Describes lost entries: the last entry that this node acknowledged, and the last one that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) struct MissingEntries {
    acknowledged: LogId,
    has: Option<LogId>,
}

impl Acknowledgements {
    pub(super) fn new(local: Arc<LocalNode>, store: SharedStore, metrics: SharedMetrics) -> Self {
        Self {
            entries: Mutex::new(store.acknowledged()),
            local,
            store,
            metrics,
        }
    }

    fn lock(&self) -> MutexGuard<'_, AcknowledgedEntries> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The last entry that each member is known to have acknowledged.
    pub(in crate::raft) fn entries(&self) -> AcknowledgedEntries {
        let mut entries = self.lock();
        let update = |metrics: &_| self.update_from_metrics(metrics, &mut entries);
        if self.metrics.read(update) == Some(true) {
            self.store.save_acknowledged(entries.clone());
        }
        entries.clone()
    }

    /// On the leader: records which committed entries each member has stored. Returns whether anything
    /// changed.
    fn update_from_metrics(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        entries: &mut AcknowledgedEntries,
    ) -> bool {
        let (Some(matched), Some(committed)) = (&metrics.replication, metrics.cluster_committed)
        else {
            return false;
        };
        let members = metrics.membership_config.membership();
        let others = matched
            .iter()
            .filter(|(id, _)| **id != self.local.node_id());
        let others = others.filter_map(|(id, matched)| {
            let instance = members.get_node(id)?.instance;
            Some((instance, to_log_id((*matched)?)))
        });
        let own = self
            .store
            .last_durable()
            .map(|stored| (self.local.instance(), stored));
        let mut has_changed = false;
        for (instance, stored) in others.chain(own) {
            has_changed |= entries.record(instance, stored.min(to_log_id(committed)));
        }
        has_changed
    }

    /// Merges what another member knows. Returns the entries that this node has lost, if any.
    pub(in crate::raft) fn merge(
        &self,
        acknowledged_by_peer: &AcknowledgedEntries,
    ) -> Option<MissingEntries> {
        let mut entries = self.lock();
        let merge = |metrics: &_| merge_members(metrics, acknowledged_by_peer, &mut entries);
        if self.metrics.read(merge) == Some(true) {
            self.store.save_acknowledged(entries.clone());
        }
        let acknowledged = acknowledged_by_peer
            .get(self.local.instance())
            .max(entries.get(self.local.instance()));
        drop(entries);
        self.missing_entries(acknowledged)
    }

    /// Compares this node's log with the last entry that it is known to have acknowledged.
    pub(in crate::raft) fn missing_entries(
        &self,
        acknowledged: Option<LogId>,
    ) -> Option<MissingEntries> {
        let acknowledged = acknowledged?;
        let snapshot = self.store.snapshot().and_then(|snapshot| snapshot.last);
        let has = self.store.log_state().last.max(snapshot);
        (has < Some(acknowledged)).then_some(MissingEntries { acknowledged, has })
    }

    /// Retires this data directory, durably: it can never rejoin its cluster. Returns the reason.
    pub(in crate::raft) async fn retire(&self, missing: &MissingEntries) -> String {
        let store = Arc::clone(&self.store);
        let retired = crate::blocking::spawn(move || store.retire()).await;
        let unsaved = match retired {
            Ok(Ok(())) => String::new(),
            Ok(Err(error)) => format!(" (this could not be saved: {error})"),
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        };
        let MissingEntries { acknowledged, has } = missing;
        let has = has.map_or_else(
            || "is empty".to_owned(),
            |has| format!("ends at entry {has}"),
        );
        format!(
            "the log in this data directory {has}, but node {} had acknowledged entry {acknowledged}: the disk \
             lost entries, or the directory was restored from an older copy{unsaved}. {}",
            self.local.node_id(),
            retired_remedy(self.local.node_id(), self.local.config().id_source())
        )
    }
}

pub(in crate::raft) fn retired_remedy(node: u64, id_source: IdSource) -> String {
    format!(
        "It is retired, because a node that lost acknowledged entries must not vote. {}",
        NewestDirectoryHelp(node, id_source)
    )
}

/// Merges what is known about the present members. Returns whether anything changed.
fn merge_members(
    metrics: &RaftMetrics<TypeConfig>,
    from: &AcknowledgedEntries,
    into: &mut AcknowledgedEntries,
) -> bool {
    let members = metrics.membership_config.membership();
    let is_member = |instance| members.nodes().any(|(_, node)| node.instance == instance);
    let mut has_changed = false;
    for (instance, last) in from.iter().filter(|(instance, _)| is_member(*instance)) {
        has_changed |= into.record(instance, last);
    }
    if has_changed {
        into.retain(is_member);
    }
    has_changed
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, sync::mpsc, thread, time::Duration};

    use fencepost_core::grant::ClusterId;
    use openraft::{async_runtime::watch::WatchSender, type_config::TypeConfigExt};

    use super::*;
    use crate::{
        clock,
        raft::{Bootstrap, Forming, REBUILD_BY_HAND, RaftConfig, SnapshotPolicy, Timing},
        store::{ClusterKey, InstanceId, MemoryDisk, MemoryStore},
    };

    /// With the wrong order of locks, the threads block each other within this time.
    const TEST_TIME: Duration = Duration::from_secs(2);

    fn acknowledgements(metrics: SharedMetrics) -> Acknowledgements {
        let config = RaftConfig {
            issuer: "test".parse().unwrap(),
            peer_address: String::new(),
            client_address: String::new(),
            new_cluster_id: ClusterId::from_bytes([1; 16]),
            new_cluster_key: ClusterKey::from_bytes([1; 16]),
            secret: [1; 16],
            bootstrap: Bootstrap::Join(BTreeMap::new()),
            forming: Forming::Immediate,
            lacks_issuer: false,
            replace: None,
            data_dir: None,
            rebuild_step: REBUILD_BY_HAND,
            avoids_leading: false,
            level_max: fencepost_issuer::Level::NEWEST,
            timing: Timing::default(),
            snapshots: SnapshotPolicy::default(),
            in_flight_max: 1,
            clock: Arc::new(clock::now),
            tls: None,
            wall_clock: Arc::new(|| 0),
        };
        let disk = MemoryDisk::new(1, InstanceId::from_bytes([1; 16]));
        let store: SharedStore = Arc::new(MemoryStore::open(&disk).0);
        let local = LocalNode::new(config, Arc::clone(&store));
        Acknowledgements::new(Arc::new(local), store, metrics)
    }

    /// One thread updates the metrics, as Raft does. Two others ask for the acknowledged entries and merge some.
    #[test]
    fn calls_from_and_to_peers_do_not_block_raft() {
        let shared = SharedMetrics::default();
        let (raft, metrics) = TypeConfig::watch_channel(RaftMetrics::new_initial(1));
        shared.connect(metrics);
        let known = Arc::new(acknowledgements(shared));
        let (asking, merging) = (Arc::clone(&known), Arc::clone(&known));
        let work: [Box<dyn Fn() + Send>; 3] = [
            Box::new(move || raft.send(RaftMetrics::new_initial(1)).unwrap()),
            Box::new(move || assert!(asking.entries().iter().next().is_none())),
            Box::new(move || {
                let missing = merging.merge(&AcknowledgedEntries::default());
                assert_eq!(missing, None);
            }),
        ];
        let (done, finished) = mpsc::channel();
        for step in work {
            let done = done.clone();
            thread::spawn(move || {
                let end = clock::now() + TEST_TIME;
                while clock::now() < end {
                    step();
                }
                done.send(()).unwrap();
            });
        }
        for _ in 0..3 {
            let finished = finished.recv_timeout(Duration::from_secs(60));
            finished.expect("no thread waits for another one forever");
        }
    }
}
