//! The Raft state machine: applies committed entries to the [`Replica`], in batches under one lock.
//!
//! Each batch is decoded, applied, passed to the sinks (audit log, watches), and only then answered. No
//! caller learns of a grant before it is recorded. Readers wait for one batch at most.
//!
//! The first entry of a log, at index 0, is the initial membership. The issuer counts entries from 1 and
//! starts at `0.0`, so that entry is kept here and not applied to the replica.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, PoisonError, RwLock, RwLockWriteGuard},
    time::Instant,
};

use fencepost_core::resource::IssuerName;
use fencepost_issuer::{
    Command, InstanceId, InvariantViolation, Level, LogId, Machine, Replica, codec,
};
use futures_util::{Stream, StreamExt};
use openraft::{
    EntryPayload,
    storage::{ApplyResponder, EntryResponder, RaftStateMachine},
};
use tokio::sync::{Notify, watch};
use tokio_util::task::TaskTracker;

use super::{
    encoding::{DecodeError, SnapshotHeader, command_body},
    log::to_io_error,
    snapshot::{SnapshotBuilder, SnapshotContent},
    types::{
        Entry, RaftLogId, RaftMembership, Reply, SnapshotMeta, StoredMembership, TypeConfig,
        to_log_id, to_raft_log_id,
    },
};
use crate::{
    raft::{
        AppliedMembership, AppliedRecord, AppliedRecordKind, AppliedSink, Clock, FatalKind, Member,
        SnapshotPolicy, base::ShutdownReason,
    },
    store::SharedStore,
};

pub(in crate::raft) type Raft = openraft::Raft<TypeConfig, StateMachine>;

/// Entries applied under one lock, which takes a few hundred microseconds.
const BATCH_ENTRIES: usize = 256;

/// A snapshot of a state that is larger than the log waits for the log to grow, up to this many times the
/// entries of the policy.
pub(in crate::raft) const SNAPSHOT_DELAY_FACTOR_MAX: u64 = 10;

/// How many entries the log may grow by while a snapshot is being sent: 100 to 200 MB of grants.
pub(in crate::raft) const TRANSFER_LOG_ENTRIES_MAX: u64 = 1 << 19;

/// Read access to the replicated state. Clones share it.
#[derive(Clone)]
pub struct StateView {
    replica: Arc<RwLock<Option<Replica>>>,
}

impl StateView {
    fn new() -> Self {
        Self {
            replica: Arc::new(RwLock::new(None)),
        }
    }

    /// Reads the state; `None` before this node has applied anything. Keep `look` short: it blocks the state
    /// machine.
    pub fn read<T>(&self, look: impl FnOnce(&Replica) -> T) -> Option<T> {
        let replica = self.replica.read().unwrap_or_else(PoisonError::into_inner);
        replica.as_ref().map(look)
    }

    /// The level that this node has applied. The cluster has at least this one.
    #[must_use]
    pub fn level(&self) -> Level {
        let level = self.read(|replica| replica.machine().level());
        level.unwrap_or(Level::INITIAL)
    }
}

/// The dependencies and settings of a [`StateMachine`].
pub struct StateMachineParts {
    /// Stores the snapshots.
    pub store: SharedStore,
    /// The issuer name of a new state.
    pub issuer: IssuerName,
    /// When to take a snapshot.
    pub snapshots: SnapshotPolicy,
    /// This node's monotonic clock.
    pub clock: Clock,
    /// Observers of applied entries, called before the results are returned.
    pub sinks: Vec<Arc<dyn AppliedSink>>,
}

/// openraft's state machine.
pub struct StateMachine {
    parts: StateMachineParts,
    view: StateView,
    applied_membership: watch::Sender<Arc<AppliedMembership>>,
    shutdown_reason: ShutdownReason,
    /// Wakes the task that asks openraft for a snapshot.
    snapshot_due: Arc<Notify>,
    /// Holds a token for each snapshot that is being sent.
    outgoing_snapshots: TaskTracker,
    node_id: u64,
    applied: Option<LogId>,
    membership: StoredMembership,
    log_growth: LogGrowth,
}

/// The growth of the log since the last snapshot.
#[derive(Debug, Default)]
struct LogGrowth {
    entries: u64,
    bytes: u64,
}

impl StateMachine {
    /// Creates a state machine that has applied nothing. openraft then gives it the last snapshot and the
    /// log.
    #[must_use]
    pub fn new(parts: StateMachineParts) -> Self {
        Self::with_shutdown_reason(parts, ShutdownReason::new())
    }

    pub(in crate::raft) fn with_shutdown_reason(
        parts: StateMachineParts,
        shutdown_reason: ShutdownReason,
    ) -> Self {
        Self {
            node_id: parts.store.identity().node_id,
            parts,
            view: StateView::new(),
            applied_membership: watch::Sender::default(),
            shutdown_reason,
            snapshot_due: Arc::default(),
            outgoing_snapshots: TaskTracker::new(),
            applied: None,
            membership: StoredMembership::default(),
            log_growth: LogGrowth::default(),
        }
    }

    pub(in crate::raft) fn view(&self) -> StateView {
        self.view.clone()
    }

    pub(in crate::raft) fn applied_membership(&self) -> watch::Receiver<Arc<AppliedMembership>> {
        self.applied_membership.subscribe()
    }

    pub(in crate::raft) fn snapshot_due(&self) -> Arc<Notify> {
        Arc::clone(&self.snapshot_due)
    }

    pub(in crate::raft) fn outgoing_snapshots(&self) -> TaskTracker {
        self.outgoing_snapshots.clone()
    }

    /// Applies a batch. An error or a panic shuts the node down: the state may be half changed, and openraft
    /// alone would only stop answering.
    fn apply_or_shut_down(&mut self, batch: &mut Vec<PendingEntry>) -> io::Result<()> {
        let applied = catch_unwind(AssertUnwindSafe(|| self.apply_batch(batch)));
        let applied =
            applied.unwrap_or_else(|_| Err(StateMachineError::new("the state machine panicked")));
        applied.map_err(|error| self.shut_down(error))
    }

    /// Applies consecutive entries, then returns their results.
    fn apply_batch(&mut self, batch: &mut Vec<PendingEntry>) -> Result<(), StateMachineError> {
        let now = (self.parts.clock)();
        let has_sinks = !self.parts.sinks.is_empty();
        let mut records = Vec::with_capacity(if has_sinks { batch.len() } else { 0 });
        let mut replies = Vec::new();
        let mut members_changed = false;
        {
            let shared = Arc::clone(&self.view.replica);
            let mut replica = shared.write().unwrap_or_else(PoisonError::into_inner);
            if replica.is_none() {
                *replica = Some(self.initial_replica(now)?);
            }
            let replica = replica.as_mut().expect("it was initialized above");
            for item in batch.drain(..) {
                members_changed |= matches!(item.body, EntryBody::Members(_));
                let kind = self.apply_one(replica, item.at, item.body, now)?;
                self.log_growth.entries += 1;
                self.log_growth.bytes += item.bytes;
                let outcome = kind.outcome().cloned();
                if has_sinks {
                    records.push(Arc::new(AppliedRecord {
                        at: item.at,
                        hash: replica.machine().chain(),
                        kind,
                    }));
                }
                if let Some(responder) = item.responder {
                    replies.push((responder, Reply(outcome)));
                }
            }
            if members_changed {
                self.publish_membership(replica);
            }
        }
        for sink in &self.parts.sinks {
            sink.on_applied(&records);
        }
        for (responder, reply) in replies {
            responder.send(reply);
        }
        if self.log_growth.bytes >= self.parts.snapshots.bytes && self.is_snapshot_due() {
            self.snapshot_due.notify_one();
        }
        Ok(())
    }

    fn apply_one(
        &mut self,
        replica: &mut Replica,
        at: LogId,
        body: EntryBody,
        now: Instant,
    ) -> Result<AppliedRecordKind, StateMachineError> {
        let kind = match body {
            EntryBody::Blank => {
                if at.index > 0 {
                    replica.apply_blank(at)?;
                }
                AppliedRecordKind::Blank
            }
            EntryBody::Members(membership) => {
                let members = member_instances(&membership);
                if at.index > 0 {
                    // The initial membership is not applied, and this entry may remove one of its nodes.
                    replica.remember_node_ids(&member_instances(self.membership.membership()));
                    replica.apply_members(at, &members)?;
                }
                self.membership = StoredMembership::new(Some(to_raft_log_id(at)), membership);
                AppliedRecordKind::Members(members)
            }
            EntryBody::Command(command) => {
                let applied = replica.apply(at, &command, now)?;
                AppliedRecordKind::Command {
                    command,
                    outcome: applied.outcome,
                    events: applied.events,
                }
            }
        };
        self.applied = Some(at);
        Ok(kind)
    }

    fn initial_replica(&self, now: Instant) -> Result<Replica, StateMachineError> {
        let identity = self.parts.store.identity();
        let Some(binding) = identity.binding() else {
            return Err(StateMachineError::new(
                "cannot apply an entry: this node belongs to no cluster",
            ));
        };
        let machine = Machine::new(self.parts.issuer.clone(), binding.cluster);
        Ok(Replica::resumed(
            machine,
            self.parts.store.commit_times(),
            now,
        ))
    }

    fn publish_membership(&self, replica: &Replica) {
        let used = replica.machine().used_node_ids().map(|(id, _)| id);
        let applied_membership = Arc::new(to_applied(&self.membership, used));
        self.applied_membership.send_replace(applied_membership);
    }

    /// Makes the node shut down, because it cannot apply an entry or install a snapshot.
    fn shut_down(&self, error: StateMachineError) -> io::Error {
        self.shutdown_reason.set(FatalKind::Raft, error.0.clone());
        io::Error::other(error.0)
    }

    fn snapshot_header(&self) -> SnapshotHeader {
        SnapshotHeader {
            last: self.applied,
            membership: self.membership.clone(),
        }
    }

    /// Whether the next snapshot must wait for one that is being sent. It would replace that one, and the log
    /// entries after it would be purged before the receiver has them.
    fn is_snapshot_deferred(&self) -> bool {
        !self.outgoing_snapshots.is_empty() && self.log_growth.entries < TRANSFER_LOG_ENTRIES_MAX
    }

    /// Whether a snapshot is worth its cost. A large state waits until the log has grown by about as much, up
    /// to [`SNAPSHOT_DELAY_FACTOR_MAX`].
    fn is_snapshot_due(&self) -> bool {
        if self.is_snapshot_deferred() {
            return false;
        }
        let entries_max = self
            .parts
            .snapshots
            .entries
            .saturating_mul(SNAPSHOT_DELAY_FACTOR_MAX);
        let last = self.parts.store.snapshot();
        self.log_growth.bytes >= self.stagger(last.map_or(0, |snapshot| snapshot.bytes))
            || self.log_growth.entries >= self.stagger(entries_max)
    }

    /// Lowers a limit by up to a half, depending on the node id. Writing a large snapshot slows a node down, and most nodes
    /// should not do it at the same time.
    fn stagger(&self, limit: u64) -> u64 {
        limit / 8 * (8 - self.node_id % 5)
    }
}

struct PendingEntry {
    at: LogId,
    body: EntryBody,
    bytes: u64,
    responder: Option<ApplyResponder<TypeConfig>>,
}

enum EntryBody {
    Blank,
    Members(RaftMembership),
    Command(Command),
}

impl PendingEntry {
    fn decode((entry, responder): EntryResponder<TypeConfig>) -> Result<Self, StateMachineError> {
        let Entry { log_id, payload } = entry;
        let at = to_log_id(log_id);
        let mut bytes = 1;
        let body = match payload {
            EntryPayload::Blank => EntryBody::Blank,
            EntryPayload::Membership(membership) => EntryBody::Members(membership),
            EntryPayload::Normal(proposal) => {
                let body = command_body(&proposal);
                bytes += body.len() as u64;
                let command = codec::decode_command(body);
                EntryBody::Command(command.map_err(|error| {
                    let error = DecodeError::from_codec("its command", error);
                    StateMachineError(format!(
                        "the committed entry {at} cannot be applied: {error}"
                    ))
                })?)
            }
        };
        Ok(Self {
            at,
            body,
            bytes,
            responder,
        })
    }
}

struct StateMachineError(String);

impl StateMachineError {
    fn new(what: &str) -> Self {
        Self(what.to_owned())
    }
}

impl From<InvariantViolation> for StateMachineError {
    fn from(violation: InvariantViolation) -> Self {
        Self(format!("the state machine stopped: {violation}"))
    }
}

fn to_applied(membership: &StoredMembership, used: impl Iterator<Item = u64>) -> AppliedMembership {
    let voters: BTreeSet<u64> = membership.voter_ids().collect();
    let members = membership.membership().nodes().map(|(id, record)| {
        let member = Member {
            record: record.clone(),
            is_voter: voters.contains(id),
        };
        (*id, member)
    });
    let members: BTreeMap<_, _> = members.collect();
    let used_ids = members.keys().copied().chain(used).collect();
    AppliedMembership { members, used_ids }
}

fn member_instances(membership: &RaftMembership) -> Vec<(u64, InstanceId)> {
    let nodes = membership.nodes();
    nodes.map(|(id, node)| (*id, node.instance)).collect()
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotContent;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<RaftLogId>, StoredMembership)> {
        Ok((self.applied.map(to_raft_log_id), self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut batch = Vec::new();
        while let Some(entry) = entries.next().await {
            let item = PendingEntry::decode(entry?).map_err(|error| self.shut_down(error))?;
            batch.push(item);
            if batch.len() == BATCH_ENTRIES {
                self.apply_or_shut_down(&mut batch)?;
            }
        }
        if batch.is_empty() {
            return Ok(());
        }
        self.apply_or_shut_down(&mut batch)
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        if !force && !self.is_snapshot_due() {
            return None;
        }
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let state = self.view.read(|replica| replica.machine().snapshot());
        let growth = std::mem::take(&mut self.log_growth);
        tracing::debug!(log_bytes = growth.bytes, "taking a snapshot");
        let store = Arc::clone(&self.parts.store);
        SnapshotBuilder::new(self.snapshot_header(), state, store)
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta,
        content: SnapshotContent,
    ) -> io::Result<()> {
        let header = content.header.clone();
        let now = (self.parts.clock)();
        let installed = match content.install(&self.parts.store, now).await {
            Ok(installed) => installed,
            Err(error) => {
                return Err(self.shut_down(StateMachineError(format!(
                    "a snapshot cannot be read: {error}"
                ))));
            }
        };
        self.log_growth = LogGrowth::default();
        self.applied = header.last;
        self.membership = header.membership;
        let shared = Arc::clone(&self.view.replica);
        let mut replica = shared.write().unwrap_or_else(PoisonError::into_inner);
        let previous = std::mem::replace(&mut *replica, installed);
        if let Some(replica) = replica.as_ref() {
            self.publish_membership(replica);
        }
        // The audit log writes to its disk, and readers of the state do not wait for that.
        let replica = RwLockWriteGuard::downgrade(replica);
        if let Some(replica) = replica.as_ref() {
            for sink in &self.parts.sinks {
                sink.on_snapshot(self.applied.unwrap_or_default(), replica);
            }
        }
        // With a million leases, this takes some time.
        crate::blocking::spawn(move || drop(previous));
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<openraft::alias::SnapshotOf<TypeConfig, SnapshotContent>>> {
        let reader = self.parts.store.read_snapshot().map_err(to_io_error)?;
        let Some(reader) = reader else {
            return Ok(None);
        };
        let content = SnapshotContent::from_store(reader)?;
        Ok(Some(openraft::Snapshot {
            meta: content.header.meta(),
            snapshot: content,
        }))
    }
}

impl std::fmt::Debug for StateMachine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StateMachine")
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}
