//! This node as a call sees it.

use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use fencepost_core::{resource::IssuerName, token::TokenValue};
use fencepost_issuer::Replica;
use fencepost_proto::{
    failure::{Failure, Reason},
    v1,
};
use tokio::sync::watch::Receiver;
use tonic::Status;

use super::error::{CallError, failure_status, node_stopping};
use crate::{
    clock,
    port::ConnectionLoad,
    raft::{ClusterContact, Leadership, RaftNode, ReadError, Role},
    store::SharedStore,
    telemetry::Metrics,
};

/// Who this node is, who leads, and what it has applied. All groups share one.
pub(in crate::api) struct NodeView {
    node_id: u64,
    issuer: String,
    cluster_id: OnceLock<String>,
    raft: RaftNode,
    leadership: Receiver<Leadership>,
    store: SharedStore,
    metrics: Arc<Metrics>,
}

impl NodeView {
    pub(in crate::api) fn new(
        issuer: &IssuerName,
        raft: RaftNode,
        store: SharedStore,
        metrics: Arc<Metrics>,
    ) -> Self {
        NodeView {
            node_id: store.identity().node_id,
            issuer: issuer.to_string(),
            cluster_id: OnceLock::new(),
            leadership: raft.leadership(),
            raft,
            store,
            metrics,
        }
    }

    pub(in crate::api) fn id(&self) -> u64 {
        self.node_id
    }

    pub(in crate::api) fn issuer(&self) -> &str {
        &self.issuer
    }

    pub(in crate::api) fn raft(&self) -> &RaftNode {
        &self.raft
    }

    pub(in crate::api) fn leadership(&self) -> &Receiver<Leadership> {
        &self.leadership
    }

    pub(in crate::api) fn metrics(&self) -> &Arc<Metrics> {
        &self.metrics
    }

    /// Reads the state as this node has applied it, which may be stale. Returns `None` before the first entry.
    pub(in crate::api) fn read_applied<T>(&self, look: impl FnOnce(&Replica) -> T) -> Option<T> {
        self.raft.state().read(look)
    }

    pub(in crate::api) fn is_leader(&self) -> bool {
        self.leadership.borrow().role == Role::Leader
    }

    /// `None` unless this node leads.
    pub(in crate::api) fn term_as_leader(&self) -> Option<u64> {
        let leadership = self.leadership.borrow();
        (leadership.role == Role::Leader).then_some(leadership.term)
    }

    /// The response reflects the log up to `applied`.
    pub(in crate::api) fn header(&self, applied: u64) -> v1::ResponseHeader {
        let leader = leader_message(&self.leadership.borrow());
        v1::ResponseHeader {
            cluster_id: self.cluster_id(),
            issuer: self.issuer.clone(),
            applied_index: applied,
            leader,
            node_id: self.node_id,
            why_no_part: self.raft.why_no_part().unwrap_or_default(),
            congested: false,
        }
    }

    /// Whether the caller on `connection` should make fewer calls at once, if its calls are slow.
    pub(in crate::api) fn is_congested(&self, connection: Option<&ConnectionLoad>) -> bool {
        connection.is_some_and(ConnectionLoad::is_held_back)
            || self.raft.is_forwarding_overloaded(clock::now())
    }

    pub(in crate::api) fn current_header(&self) -> v1::ResponseHeader {
        let applied = |replica: &Replica| replica.machine().applied().index;
        self.header(self.read_applied(applied).unwrap_or(0))
    }

    /// Hexadecimal. Empty until this node belongs to a cluster, and constant afterwards.
    pub(in crate::api) fn cluster_id(&self) -> String {
        if let Some(known) = self.cluster_id.get() {
            return known.clone();
        }
        match self.store.identity().binding() {
            Some(ready) => self
                .cluster_id
                .get_or_init(|| ready.cluster.to_string())
                .clone(),
            None => String::new(),
        }
    }

    /// Afterwards this node's state contains everything that was acknowledged before the call.
    pub(in crate::api) async fn read_barrier(&self, deadline: Instant) -> Result<(), CallError> {
        self.metrics.read_barriers.inc();
        self.raft.read_barrier(deadline).await.map_err(read_error)
    }

    /// Afterwards this node's state contains every entry that it had committed before the call.
    pub(in crate::api) async fn apply_committed(&self, deadline: Instant) -> Result<(), CallError> {
        let applied = tokio::time::timeout_at(deadline.into(), self.raft.apply_committed());
        let applied = applied.await.map_err(|_| {
            let message = "the leader has not applied its log in time: retry, or use another node";
            Failure::new(Reason::NoLeader, message)
        })?;
        applied.map_err(read_error)
    }

    /// Reads the state as of the call. The header has the index that `look` saw, so a watch from there misses nothing.
    pub(in crate::api) async fn read_current<T: Default>(
        &self,
        deadline: Instant,
        look: impl FnOnce(&Replica, Instant) -> T,
    ) -> Result<(v1::ResponseHeader, T), CallError> {
        self.read_barrier(deadline).await?;
        let now = clock::now();
        let look = |replica: &Replica| (replica.machine().applied().index, look(replica, now));
        let (applied, found) = self.read_applied(look).unwrap_or_default();
        Ok((self.header(applied), found))
    }

    /// Reads a state that is at least as new as the grant with the token `after`, but may be stale. Without a token, or
    /// if it is not live here, this is [`read_current`](Self::read_current).
    ///
    /// Only committed entries are applied, and in order. So a state with this grant has all lower tokens as live or
    /// ended, even at a deposed leader. The check and `look` must see the same state, and an index would not do in
    /// place of the token, because a cluster that was created again repeats indexes.
    pub(in crate::api) async fn read_after<T: Default>(
        &self,
        after: Option<TokenValue>,
        deadline: Instant,
        look: impl Fn(&Replica, Instant) -> T,
    ) -> Result<(v1::ResponseHeader, T), CallError> {
        let look_if_live = |token, replica: &Replica| {
            let machine = replica.machine();
            machine.grant(token)?;
            Some((machine.applied().index, look(replica, clock::now())))
        };
        match after.and_then(|token| self.read_applied(|replica| look_if_live(token, replica))?) {
            Some((applied, found)) => Ok((self.header(applied), found)),
            None => self.read_current(deadline, look).await,
        }
    }

    /// Rejects new grants before the disk is full. Renewals and releases continue.
    pub(in crate::api) fn check_space(&self) -> Result<(), Failure> {
        if !self.store.space_low() {
            return Ok(());
        }
        Err(Failure::new(
            Reason::DiskFull,
            "the leader's disk is nearly full: it makes no new grants until there is space; \
             renewals and releases continue, and `fencepost cluster status` has the remedy",
        )
        .retry_after(Duration::from_secs(1)))
    }

    /// Counts a failure and converts it to a status.
    pub(in crate::api) fn failure_status(&self, mut failure: Failure) -> Status {
        // Clients stay at an overloaded leader. One that is cut off fills up too, and they must leave it.
        if failure.reason == Reason::Overloaded
            && self.raft.recent_contact(clock::now()) == ClusterContact::NoQuorum
        {
            failure.reason = Reason::NoLeader;
            failure.message = format!(
                "no majority of the nodes answers this leader, so use another node; {}",
                failure.message
            );
        }
        failure_status(&self.metrics, failure)
    }

    /// Ends a waiting call. Its request stays in the queue for a while, and may be granted in the meantime.
    pub(in crate::api) fn retry_elsewhere(&self, what: &str) -> Failure {
        let leader = self.leadership.borrow().leader.clone();
        let address = leader.map(|leader| leader.client_address);
        Failure::new(
            Reason::UnknownOutcome,
            format!(
                "{what}: to keep its position, send the same request id again immediately, with a higher \
                 attempt, to another node; the request may have been granted, or may still be"
            ),
        )
        .leader(address.filter(|address| !address.is_empty()))
    }
}

pub(in crate::api) fn leader_message(leadership: &Leadership) -> Option<v1::Leader> {
    leadership.leader.as_ref().map(|leader| v1::Leader {
        node_id: leader.node_id,
        address: leader.client_address.clone(),
        term: leadership.term,
    })
}

fn read_error(error: ReadError) -> CallError {
    match error {
        ReadError::NotLeader { hint } => CallError::NotLeader(hint),
        ReadError::NoQuorum => CallError::Failed(Failure::new(
            Reason::NoLeader,
            "no majority of the nodes confirmed in time that this node is still the leader: retry, \
             or use another node",
        )),
        ReadError::Stopped => CallError::Failed(node_stopping()),
    }
}
