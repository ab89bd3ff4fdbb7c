//! The facts about this node: its ids, configuration and clocks, and what its store has.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use fencepost_core::{
    grant::ClusterId,
    limits::{TERM_JUMP_MAX, TERM_MAX},
};
use fencepost_issuer::LogId;

use super::process_identity::{SecretHash, hash};
use crate::{
    peer_v1::Standing,
    raft::{Bootstrap, Forming, RaftConfig, ReplaceSettings, Timing, adapter::DecodeError},
    store::{
        self, AddNodeHelp, BindingError, ClusterBinding, ClusterKey, Founder, InstanceId,
        NewestDirectoryHelp, OpenError, SharedStore,
    },
};

/// Nothing here changes while the node runs, except that a blank node sees a cluster, and is bound to one, once.
pub(in crate::raft) struct LocalNode {
    node_id: u64,
    instance: InstanceId,
    boots: u64,
    config: RaftConfig,
    store: SharedStore,
    /// The cluster binding in the store, cached.
    cluster: OnceLock<(ClusterId, ClusterKey)>,
    has_seen_cluster: AtomicBool,
}

impl LocalNode {
    pub(super) fn new(config: RaftConfig, store: SharedStore) -> Self {
        let identity = store.identity();
        let cluster = OnceLock::new();
        if let Some(binding) = identity.binding() {
            cluster.get_or_init(|| (binding.cluster, binding.key));
        }
        Self {
            node_id: identity.node_id,
            instance: identity.instance,
            boots: store.boots(),
            has_seen_cluster: AtomicBool::new(config.forming == Forming::Forbidden),
            config,
            store,
            cluster,
        }
    }

    pub(in crate::raft) fn node_id(&self) -> u64 {
        self.node_id
    }

    /// The random id of the data directory.
    pub(in crate::raft) fn instance(&self) -> InstanceId {
        self.instance
    }

    /// How often a node was started with this data directory.
    pub(in crate::raft) fn boots(&self) -> u64 {
        self.boots
    }

    pub(in crate::raft) fn config(&self) -> &RaftConfig {
        &self.config
    }

    pub(in crate::raft) fn timing(&self) -> Timing {
        self.config.timing
    }

    /// The initial members, or the members of the cluster to join: their peer addresses by id.
    pub(in crate::raft) fn listed_nodes(&self) -> &BTreeMap<u64, String> {
        match &self.config.bootstrap {
            Bootstrap::Form(list) => list.nodes(),
            Bootstrap::Join(members) => members,
        }
    }

    /// Set if this node may replace the member at its address.
    pub(in crate::raft) fn replace(&self) -> Option<&ReplaceSettings> {
        self.config.replace.as_ref()
    }

    pub(in crate::raft) fn forming(&self) -> Forming {
        self.config.forming
    }

    /// Whether this node saw a cluster while it was blank. It only joins since then.
    pub(in crate::raft) fn has_seen_cluster(&self) -> bool {
        self.has_seen_cluster.load(Ordering::Relaxed)
    }

    /// Keeps this process, and later ones with this data directory, from forming a cluster.
    pub(in crate::raft) async fn remember_cluster(&self) -> Result<(), OpenError> {
        self.has_seen_cluster.store(true, Ordering::Relaxed);
        let Some(dir) = self.config.data_dir.clone() else {
            return Ok(());
        };
        let recorded = crate::blocking::spawn(move || store::mark_cluster_seen(&dir)).await;
        recorded.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
    }

    /// The last resort of an operator whose nodes are blank, as two sentences.
    pub(in crate::raft) fn rebuild_advice(&self) -> String {
        format!(
            "Only if a majority of the disks is lost, {}. First read \"Lost disks\" in docs/repairing-a-cluster.md",
            self.config.rebuild_step
        )
    }

    pub(in crate::raft) fn avoids_leading(&self) -> bool {
        self.config.avoids_leading
    }

    /// Checks what the member `peer` says about this node. The error says why this node must shut down, and what to do.
    pub(in crate::raft) fn check_still_member(
        &self,
        peer: u64,
        standing: Standing,
    ) -> Result<(), String> {
        let (own, id_source) = (self.node_id, self.config.id_source());
        match standing {
            Standing::Unspecified | Standing::Member | Standing::Stranger => Ok(()),
            Standing::Replaced => Err(format!(
                "node {own} cannot rejoin its cluster with this data directory: node {peer} knows it with another one. {}",
                NewestDirectoryHelp(own, id_source)
            )),
            Standing::Removed => Err(format!(
                "node {own} was removed from its cluster, according to node {peer}, and node ids are never reused: {}",
                AddNodeHelp(id_source)
            )),
        }
    }

    /// Whether this node lists only itself.
    pub(in crate::raft) fn is_sole_founder(&self) -> bool {
        self.listed_nodes().keys().eq([&self.node_id])
    }

    /// The initial members if this node has created its cluster; otherwise empty.
    pub(in crate::raft) fn founders(&self) -> Vec<Founder> {
        let identity = self.store.identity();
        identity
            .binding()
            .map_or_else(Vec::new, |binding| binding.founders.clone())
    }

    /// The cluster that this node belongs to, if any. It never changes.
    pub(in crate::raft) fn cluster(&self) -> Option<ClusterId> {
        self.cluster.get().map(|(cluster, _)| *cluster)
    }

    /// The secret that only the members of the cluster know.
    pub(in crate::raft) fn cluster_key(&self) -> Option<ClusterKey> {
        self.cluster.get().map(|(_, key)| *key)
    }

    /// Binds this node to a cluster, durably. A blocking thread waits for the disk, and finishes even if the caller
    /// stops waiting.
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
            })?;
            local.cluster.get_or_init(|| (cluster, key));
            Ok(())
        });
        let result = result.await;
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
    }

    pub(in crate::raft) fn now(&self) -> tokio::time::Instant {
        tokio::time::Instant::from_std((self.config.clock)())
    }

    pub(in crate::raft) fn wall_clock_us(&self) -> u64 {
        (self.config.wall_clock)()
    }

    /// The term of this node's last vote, durable or not. No other node has seen a later one from this node.
    pub(in crate::raft) fn term(&self) -> u64 {
        self.store.vote().map_or(0, |vote| vote.term)
    }

    /// Refuses a term that no election can have reached since this node's last vote. Raft would adopt it, and use up
    /// the tokens below it.
    pub(in crate::raft) fn check_term(&self, term: u64) -> Result<(), DecodeError> {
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

    /// Reads entries of the log, committed or not.
    pub(in crate::raft) fn read_log(
        &self,
        range: std::ops::Range<u64>,
        bytes_max: usize,
    ) -> Result<Vec<store::LogEntry>, store::StoreError> {
        self.store.read(range, bytes_max)
    }

    /// Identifies this process without revealing its secret.
    pub(in crate::raft) fn secret_hash(&self) -> SecretHash {
        hash(&self.config.secret)
    }
}
