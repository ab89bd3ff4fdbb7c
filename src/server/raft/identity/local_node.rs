//! The identity of this node, as it presents it to other nodes.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use fencepost_core::{
    grant::ClusterId,
    limits::{MEMBERS_MAX, TERM_JUMP_MAX, TERM_MAX},
};
use fencepost_issuer::LogId;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::{
    peer_v1 as wire,
    raft::{
        AppliedSink, Bootstrap, Forming, RaftConfig, ReplaceSettings,
        disk::Disk,
        encoding::DecodeError,
        peer_clocks::{CallTimes, PeerClocks},
        sole_founder::CallingMember,
        types::{TypeConfig, Vote, to_log_id},
    },
    store::{
        AcknowledgedEntries, BindingError, ClusterBinding, ClusterKey, Founder, InstanceId,
        NewestDirectoryHelp, SharedStore,
    },
};

use super::absences::Absences;
use super::convert::encode_log_id;
use super::heartbeat_replies::HeartbeatReplies;
use super::member_addresses::ConfirmedAddresses;
use super::process_identity::{SecretHash, hash};
use super::spare_followers::{ReplyTimes, SPARE_LAG_MAX, is_spare};

pub(in crate::raft) struct LocalNode {
    pub(in crate::raft) node_id: u64,
    pub(in crate::raft) instance: InstanceId,
    pub(in crate::raft) boot: u64,
    pub(in crate::raft) config: RaftConfig,
    /// Set if this node may replace the member at its address.
    pub(in crate::raft) replace: Option<ReplaceSettings>,
    pub(in crate::raft) forming: Forming,
    /// Set if this node is its only initial member, and was called while it was blank.
    pub(in crate::raft) first_caller: OnceLock<CallingMember>,
    pub(super) absences: Absences,
    store: SharedStore,
    pub(in crate::raft) disk: Arc<Disk>,
    /// The newest leader whose heartbeat Raft did not answer in time. Raft may not know it yet.
    pub(in crate::raft) announced_leader: watch::Sender<Option<Vote>>,
    /// The longest round trip to a member, as last measured.
    pub(in crate::raft) round_trip: watch::Sender<Duration>,
    /// The cluster binding in the store, cached. It never changes once it exists.
    cluster: OnceLock<(ClusterId, ClusterKey)>,
    /// Lock this before reading `metrics`, never after: Raft waits for all readers of its metrics, and new readers wait for
    /// Raft.
    acknowledged_entries: Mutex<AcknowledgedEntries>,
    metrics: OnceLock<MetricsReceiver>,
    why_no_part: Mutex<Option<String>>,
    pub(super) confirmed_addresses: ConfirmedAddresses,
    pub(in crate::raft) peer_clocks: PeerClocks,
    pub(super) reply_times: ReplyTimes,
    pub(in crate::raft) heartbeat_replies: HeartbeatReplies,
    /// What the leader with this vote said last about the order of campaigns.
    election_rank: Mutex<Option<(Vote, u32)>>,
    /// By node id.
    voter_logs: Mutex<BTreeMap<u64, VoterLog>>,
}

/// Where the log of another node ended when it voted for this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct VoterLog {
    /// The term of the vote.
    pub(super) term: u64,
    pub(super) last: LogId,
    /// The last entry that openraft's search has found.
    pub(super) confirmed: Option<LogId>,
}

/// Raft's metrics, which contain the replication progress of the members.
type MetricsReceiver =
    openraft::alias::WatchReceiverOf<TypeConfig, openraft::RaftMetrics<TypeConfig>>;

/// Describes lost entries: the last entry that this node acknowledged, and the last one that it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::raft) struct MissingEntries {
    acknowledged: LogId,
    has: Option<LogId>,
}

impl LocalNode {
    pub(in crate::raft) fn new(
        config: RaftConfig,
        replace: Option<ReplaceSettings>,
        forming: Forming,
        store: SharedStore,
        sinks: Vec<Arc<dyn AppliedSink>>,
    ) -> Self {
        let disk = Disk::new(Arc::clone(&store), sinks, Arc::clone(&config.clock));
        let identity = store.identity();
        let boot = store.boots();
        let cluster = OnceLock::new();
        if let Some(binding) = identity.binding() {
            cluster.get_or_init(|| (binding.cluster, binding.key));
        }
        let (node_id, instance) = (identity.node_id, identity.instance);
        let acknowledged_entries = Mutex::new(store.acknowledged());
        Self {
            node_id,
            instance,
            boot,
            config,
            replace,
            forming,
            first_caller: OnceLock::new(),
            absences: Absences::default(),
            store,
            disk: Arc::new(disk),
            announced_leader: watch::Sender::default(),
            round_trip: watch::Sender::default(),
            cluster,
            acknowledged_entries,
            metrics: OnceLock::new(),
            why_no_part: Mutex::default(),
            confirmed_addresses: ConfirmedAddresses::default(),
            peer_clocks: PeerClocks::default(),
            reply_times: ReplyTimes::default(),
            heartbeat_replies: HeartbeatReplies::default(),
            election_rank: Mutex::default(),
            voter_logs: Mutex::default(),
        }
    }

    /// The cluster that this node belongs to, if any. It never changes.
    pub(in crate::raft) fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().map(|(cluster, _)| *cluster)
    }

    /// The secret that only the members of the cluster know.
    pub(in crate::raft) fn cluster_key(&self) -> Option<ClusterKey> {
        self.cluster.get().map(|(_, key)| *key)
    }

    /// Binds this node to a cluster, durably. A blocking thread waits for the disk.
    pub(in crate::raft) async fn bind(
        self: &Arc<Self>,
        cluster: ClusterId,
        key: ClusterKey,
        founders: Vec<Founder>,
    ) -> Result<(), BindingError> {
        let local = Arc::clone(self);
        let result = crate::blocking::spawn(move || {
            local.store.bind_to_cluster(ClusterBinding {
                cluster,
                issuer: local.config.issuer.clone(),
                key,
                founders,
            })
        });
        match result.await {
            Ok(result) => result?,
            Err(error) => std::panic::resume_unwind(error.into_panic()),
        }
        self.cluster.get_or_init(|| (cluster, key));
        Ok(())
    }

    /// Why this node does not take part in a cluster, as a sentence; `None` if it does.
    pub(in crate::raft) fn why_no_part(&self) -> Option<String> {
        let why = self.why_no_part.lock();
        why.unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(in crate::raft) fn set_why_no_part(&self, why: Option<String>) {
        let guard = self.why_no_part.lock();
        *guard.unwrap_or_else(PoisonError::into_inner) = why;
    }

    pub(in crate::raft) fn now(&self) -> tokio::time::Instant {
        tokio::time::Instant::from_std((self.config.clock)())
    }

    pub(in crate::raft) fn wall_clock_us(&self) -> u64 {
        (self.config.wall_clock)()
    }

    /// Records the clock in another node's response to a call that this node sent at `sent_us`.
    pub(super) fn record_clock(&self, node: u64, clock_us: u64, sent_us: u64) {
        let received_us = self.wall_clock_us();
        let times = CallTimes {
            sent_us,
            received_us,
        };
        self.peer_clocks
            .record(node, clock_us, times, (self.config.clock)());
    }

    fn voter_logs(&self) -> MutexGuard<'_, BTreeMap<u64, VoterLog>> {
        let guard = self.voter_logs.lock();
        guard.unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record_voter_log(&self, node: u64, log: VoterLog) {
        self.voter_logs().insert(node, log);
    }

    pub(super) fn take_voter_log(&self, node: u64) -> Option<VoterLog> {
        self.voter_logs().remove(&node)
    }

    /// Whether this node's log contains `entry`. Purged entries do not count.
    pub(super) fn has_entry(&self, entry: LogId) -> bool {
        self.entry_at(entry.index) == Some(entry)
    }

    /// Whether the log has another entry at the index of `entry`.
    pub(super) fn has_conflict_with(&self, entry: LogId) -> bool {
        self.entry_at(entry.index).is_some_and(|own| own != entry)
    }

    fn entry_at(&self, index: u64) -> Option<LogId> {
        let found = self.store.read(index..index.saturating_add(1), usize::MAX);
        Some(found.ok()?.first()?.log_id())
    }

    /// The term of this node's last vote, durable or not. No other node has seen a later one from this node.
    pub(in crate::raft) fn term(&self) -> u64 {
        self.store.vote().map_or(0, |vote| vote.term)
    }

    pub(super) fn announce_leader(&self, leader: Vote) {
        self.announced_leader.send_if_modified(|announced| {
            let is_newer = Some(leader) > *announced;
            if is_newer {
                *announced = Some(leader);
            }
            is_newer
        });
    }

    /// Refuses a term that no election can have reached since this node's last vote. Raft would adopt it, and use up
    /// the tokens below it.
    pub(super) fn check_term(&self, term: u64) -> Result<(), DecodeError> {
        let own = self.term();
        let is_new = own == 0 && matches!(self.config.bootstrap, Bootstrap::Join(_));
        // A node that joins an old cluster knows none of its terms.
        let max = if is_new {
            TERM_MAX
        } else {
            own.saturating_add(TERM_JUMP_MAX).min(TERM_MAX)
        };
        if term <= max {
            return Ok(());
        }
        let why = format!("its term, {term}, is far above {own}, the term of this node");
        Err(DecodeError::new("a message", why))
    }

    pub(in crate::raft) fn committed(&self) -> Option<LogId> {
        self.store.committed()
    }

    /// Identifies this process without revealing its secret.
    pub(in crate::raft) fn secret_hash(&self) -> SecretHash {
        hash(&self.config.secret)
    }

    /// Sets where to read the members' replication progress.
    pub(in crate::raft) fn set_metrics(&self, metrics: MetricsReceiver) {
        self.metrics.get_or_init(|| metrics);
    }

    /// Reads Raft's metrics; `None` before Raft has started. `read` must not lock anything.
    pub(super) fn read_metrics<T>(
        &self,
        read: impl FnOnce(&openraft::RaftMetrics<TypeConfig>) -> T,
    ) -> Option<T> {
        Some(read(&self.metrics.get()?.borrow_watched()))
    }

    /// On the leader: whether new entries are committed without a follower that has got those up to `last_sent`.
    pub(super) fn is_spare(&self, follower: u64, last_sent: u64) -> bool {
        let Some(metrics) = self.metrics.get() else {
            return false;
        };
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        // A change of the voters needs two majorities.
        let (Some(replication), [voters]) =
            (&metrics.replication, &membership.get_joint_config()[..])
        else {
            return false;
        };
        let lags = metrics.last_log_index > Some(last_sent.saturating_add(SPARE_LAG_MAX));
        let preferred = self.preferred(voters.iter().copied());
        let last = |id: u64| replication.get(&id)?.map(|last| last.index);
        !lags && is_spare(follower, &preferred, last)
    }

    /// On the leader: how many followers campaign before this one if this node dies; `None` for a learner.
    pub(super) fn rank_follower(&self, follower: u64) -> Option<u32> {
        let metrics = self.metrics.get()?.borrow_watched();
        let preferred = self.preferred(metrics.membership_config.membership().voter_ids());
        let mut followers = preferred.iter().filter(|id| **id != self.node_id);
        u32::try_from(followers.position(|id| *id == follower)?).ok()
    }

    /// The voters, the preferred ones first.
    fn preferred(&self, voters: impl Iterator<Item = u64>) -> Vec<u64> {
        self.reply_times.sort(self.node_id, voters)
    }

    /// How many followers campaign before this one if the leader with this vote dies; `None` if it has not said it.
    pub(in crate::raft) fn election_rank(&self, leader: &Vote) -> Option<u32> {
        let (vote, rank) = (*self.election_rank_guard())?;
        let is_valid = usize::try_from(rank).is_ok_and(|rank| rank < MEMBERS_MAX);
        (vote == *leader && is_valid).then_some(rank)
    }

    /// Records what a leader said in a heartbeat.
    pub(super) fn set_election_rank(&self, leader: Vote, rank: Option<u32>) {
        *self.election_rank_guard() = rank.map(|rank| (leader, rank));
    }

    fn election_rank_guard(&self) -> MutexGuard<'_, Option<(Vote, u32)>> {
        let guard = self.election_rank.lock();
        guard.unwrap_or_else(PoisonError::into_inner)
    }

    /// The last entry that each member is known to have acknowledged.
    pub(in crate::raft) fn acknowledged_entries(&self) -> AcknowledgedEntries {
        let mut entries = self
            .acknowledged_entries
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if self.update_from_metrics(&mut entries) {
            self.store.save_acknowledged(entries.clone());
        }
        entries.clone()
    }

    /// On the leader: records which committed entries each member has stored. Returns whether anything
    /// changed.
    fn update_from_metrics(&self, entries: &mut AcknowledgedEntries) -> bool {
        let Some(metrics) = self.metrics.get() else {
            return false;
        };
        let metrics = metrics.borrow_watched();
        let (Some(matched), Some(committed)) = (&metrics.replication, metrics.cluster_committed)
        else {
            return false;
        };
        let members = metrics.membership_config.membership();
        let others = matched.iter().filter(|(id, _)| **id != self.node_id);
        let others = others.filter_map(|(id, matched)| {
            let instance = members.get_node(id)?.instance;
            Some((instance, to_log_id((*matched)?)))
        });
        let own = self
            .store
            .last_durable()
            .map(|stored| (self.instance, stored));
        let mut has_changed = false;
        for (instance, stored) in others.chain(own) {
            has_changed |= entries.record(instance, stored.min(to_log_id(committed)));
        }
        has_changed
    }

    /// Merges what another member knows. Returns the entries that this node has lost, if any.
    pub(in crate::raft) fn merge_acknowledged(
        &self,
        acknowledged_by_peer: &AcknowledgedEntries,
    ) -> Option<MissingEntries> {
        let mut entries = self
            .acknowledged_entries
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if self.merge_members(acknowledged_by_peer, &mut entries) {
            self.store.save_acknowledged(entries.clone());
        }
        let acknowledged = acknowledged_by_peer
            .get(self.instance)
            .max(entries.get(self.instance));
        drop(entries);
        self.missing_entries(acknowledged)
    }

    /// Merges what is known about the present members. Returns whether anything changed.
    fn merge_members(&self, from: &AcknowledgedEntries, into: &mut AcknowledgedEntries) -> bool {
        let Some(metrics) = self.metrics.get() else {
            return false;
        };
        let metrics = metrics.borrow_watched();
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
    pub(in crate::raft) async fn retire(self: &Arc<Self>, missing: &MissingEntries) -> String {
        let local = Arc::clone(self);
        let retired = crate::blocking::spawn(move || local.store.retire()).await;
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
            self.node_id,
            retired_remedy(self.node_id)
        )
    }

    /// The envelope of a call to `receiver`; `None` if this node belongs to no cluster yet.
    pub(in crate::raft) fn envelope(
        &self,
        receiver: u64,
        instance: InstanceId,
    ) -> Option<wire::Envelope> {
        let (cluster, key) = self.cluster.get()?;
        let committed = self.own_committed_address();
        Some(wire::Envelope {
            cluster_id: Bytes::copy_from_slice(&cluster.get().to_be_bytes()),
            sender_id: self.node_id,
            sender_instance: Bytes::copy_from_slice(&self.instance.to_bytes()),
            receiver_id: receiver,
            receiver_instance: Bytes::copy_from_slice(&instance.to_bytes()),
            sender_secret: Bytes::copy_from_slice(&self.config.secret),
            held: self
                .acknowledged_entries()
                .iter()
                .map(encode_held)
                .collect(),
            cluster_key: Bytes::copy_from_slice(&key.to_bytes()),
            sender_address: self.config.peer_address.clone(),
            membership: committed.as_ref().map(|own| encode_log_id(own.membership)),
            member_address: committed.map(|own| own.address).unwrap_or_default(),
        })
    }

    /// This node's part of a Hello call, as sender and as receiver.
    pub(in crate::raft) fn introduction(&self) -> wire::Introduction {
        let founders = match &self.config.bootstrap {
            Bootstrap::Join(_) => Vec::new(),
            Bootstrap::Form(list) => list
                .nodes()
                .iter()
                .map(|(id, address)| wire::PeerAddress {
                    node_id: *id,
                    peer_address: address.clone(),
                })
                .collect(),
        };
        let replace_mode = self.replace.as_ref().map(ReplaceSettings::mode);
        wire::Introduction {
            replace_mode: replace_mode.unwrap_or_default().into(),
            follows_address_changes: true,
            protocol: wire::Protocol::Protocol2.into(),
            node_id: self.node_id,
            instance: Bytes::copy_from_slice(&self.instance.to_bytes()),
            cluster_id: self
                .cluster()
                .map(|cluster| Bytes::copy_from_slice(&cluster.get().to_be_bytes()))
                .unwrap_or_default(),
            issuer: self.config.issuer.to_string(),
            peer_address: self.config.peer_address.clone(),
            client_address: self.config.client_address.clone(),
            founders,
            secret_hash: Bytes::copy_from_slice(&self.secret_hash()),
        }
    }
}

fn encode_held((instance, last): (InstanceId, LogId)) -> wire::Held {
    wire::Held {
        instance: Bytes::copy_from_slice(&instance.to_bytes()),
        last: Some(encode_log_id(last)),
    }
}

pub(in crate::raft) fn retired_remedy(node: u64) -> String {
    format!(
        "It is retired, because a node that lost acknowledged entries must not vote. {}",
        NewestDirectoryHelp(node)
    )
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, thread};

    use openraft::{RaftMetrics, async_runtime::watch::WatchSender, type_config::TypeConfigExt};

    use super::*;
    use crate::{
        clock,
        raft::{SnapshotPolicy, Timing},
        store::{MemoryDisk, MemoryStore},
    };

    /// With the wrong order of locks, the threads block each other within this time.
    const TEST_TIME: Duration = Duration::from_secs(2);

    fn local_node() -> LocalNode {
        let config = RaftConfig {
            issuer: "test".parse().unwrap(),
            peer_address: String::new(),
            client_address: String::new(),
            new_cluster_id: ClusterId::from_bytes([1; 16]),
            new_cluster_key: ClusterKey::from_bytes([1; 16]),
            secret: [1; 16],
            bootstrap: Bootstrap::Join(BTreeMap::new()),
            timing: Timing::default(),
            snapshots: SnapshotPolicy::default(),
            in_flight_max: 1,
            clock: Arc::new(clock::now),
            tls: None,
            wall_clock: Arc::new(|| 0),
        };
        let disk = MemoryDisk::new(1, InstanceId::from_bytes([1; 16]));
        LocalNode::new(
            config,
            None,
            Forming::Immediate,
            Arc::new(MemoryStore::open(&disk).0),
            Vec::new(),
        )
    }

    /// One thread updates the metrics, as Raft does. Two others ask for the acknowledged entries and merge some.
    #[test]
    fn calls_from_and_to_peers_do_not_block_raft() {
        let local = local_node();
        let (raft, metrics) = TypeConfig::watch_channel(RaftMetrics::new_initial(1));
        local.set_metrics(metrics);
        let local = Arc::new(local);
        let (asking, merging) = (Arc::clone(&local), Arc::clone(&local));
        let work: [Box<dyn Fn() + Send>; 3] = [
            Box::new(move || raft.send(RaftMetrics::new_initial(1)).unwrap()),
            Box::new(move || assert!(asking.acknowledged_entries().iter().next().is_none())),
            Box::new(move || {
                let missing = merging.merge_acknowledged(&AcknowledgedEntries::default());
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
