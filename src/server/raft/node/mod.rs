//! [`RaftNode`], the only type through which the rest of the server uses Raft.
//!
//! It starts and stops the groups, and delegates everything else to them. To add an operation, implement it in the group
//! that owns its state, and add a method here. No group knows this type.
//!
//! A node lives through these steps:
//!
//! 1. [`RaftNode::start`] builds the groups and spawns their tasks (`start`). The caller then serves the peer port.
//! 2. [`RaftNode::ready`] returns when the node has a cluster and knows its members.
//! 3. [`RaftNode::fatal`] returns when it must stop: its disk has failed, it was removed, or Raft has stopped (`fatal`).
//! 4. [`RaftNode::shutdown`] ends the tasks, then openraft, and then the connections of other nodes.

mod fatal;
mod start;
mod status;
mod unapplied;

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use fencepost_issuer::{Command, Level};
use openraft::async_runtime::watch::WatchReceiver;
use tokio::{sync::watch::Receiver, time::timeout};

use crate::{
    overload::OverloadDetector,
    port::{ConnectionCounts, Listener},
    raft::{
        AppliedCommand, AppliedMembership, ChangeError, ClusterContact, FatalError, Finalized,
        FormOutcome, ForwardError, ForwardedCall, LeaderHint, Leadership, NodeRecord, NotCaughtUp,
        OpenCall, OpenCallsHandler, ProposeError, ReadError, Replacement, ReportOpenCallsError,
        Restart, Role, STUCK_AFTER, StateView, Status,
        adapter::{FloorGate, Raft},
        base::{ShutdownReason, Tasks},
        bootstrap::Bootstrapper,
        disk::Disk,
        elections::Transfers,
        identity::{LocalNode, Participation},
        liveness::{CurrentLeader, LiveMembers, Liveness},
        members::MemberChanges,
        network::{LeaderProbe, Network},
        peer_port::PeerPort,
        proposals::{Levels, Proposer, ReadBarrier, floor_ahead},
    },
};

use status::{collect_status, why_no_part};

/// A node of the cluster. Clones refer to the same node.
#[derive(Clone)]
pub struct RaftNode {
    groups: Arc<Groups>,
}

/// The handles to which [`RaftNode`] delegates. No group sees this struct.
struct Groups {
    raft: Raft,
    view: StateView,
    floor_gate: FloorGate,
    local: Arc<LocalNode>,
    participation: Arc<Participation>,
    disk: Arc<Disk>,
    liveness: Arc<Liveness>,
    leader: Arc<CurrentLeader>,
    leader_probe: LeaderProbe,
    network: Network,
    port: Arc<PeerPort>,
    proposer: Arc<Proposer>,
    reads: Arc<ReadBarrier>,
    live: Arc<LiveMembers>,
    levels: Arc<Levels>,
    transfers: Transfers,
    members: Arc<MemberChanges>,
    bootstrapper: Arc<Bootstrapper>,
    open_calls: Arc<dyn OpenCallsHandler>,
    shutdown_reason: ShutdownReason,
    tasks: Tasks,
}

/// Running and stopping.
impl RaftNode {
    /// Serves calls of other nodes on `listener` until [`RaftNode::shutdown`].
    pub async fn serve_peers(&self, listener: Listener) {
        self.groups.port.serve(listener).await;
    }

    /// Waits until this node belongs to a cluster and knows its members, or until it must shut down.
    pub async fn ready(&self) -> Result<(), FatalError> {
        let mut metrics = self.groups.raft.metrics();
        let membership_known = async {
            loop {
                if metrics
                    .borrow_watched()
                    .membership_config
                    .log_id()
                    .is_some()
                {
                    return;
                }
                if metrics.changed().await.is_err() {
                    // Raft has stopped, and `shutdown_reason` says why.
                    std::future::pending::<()>().await;
                }
            }
        };
        tokio::select! {
            () = membership_known => Ok(()),
            fatal = self.groups.shutdown_reason.wait() => Err(fatal),
        }
    }

    /// Waits until the node must shut down, and returns the reason. The process then exits.
    pub async fn fatal(&self) -> FatalError {
        self.groups.shutdown_reason.wait().await
    }

    /// Waits until this blank node must start again under another id, or for other members.
    pub(crate) async fn restart_needed(&self) -> Restart {
        self.groups.bootstrapper.restart_needed().await
    }

    /// Stops Raft and the node's tasks. It does not close the store.
    pub async fn shutdown(&self) {
        self.groups.tasks.stop().await;
        let mut stopping = pin!(self.groups.raft.shutdown());
        while timeout(STUCK_AFTER, &mut stopping).await.is_err() {
            if self.groups.disk.is_stuck() {
                tracing::warn!("stopping without waiting for the stuck disk");
                break;
            }
        }
        self.groups.network.close();
        self.groups.port.close_connections();
    }
}

/// The calls of clients.
impl RaftNode {
    /// Proposes a command and waits until this node has applied it or `deadline` has passed.
    ///
    /// A new leader accepts proposals only after a quorum has answered it. This method retries until then.
    pub async fn propose(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<AppliedCommand, ProposeError> {
        self.propose_bound(command, None, deadline).await
    }

    /// Like [`Self::propose`]. With a `term`, it fails without an effect unless this node leads in that term.
    pub async fn propose_bound(
        &self,
        command: &Command,
        term: Option<u64>,
        deadline: Instant,
    ) -> Result<AppliedCommand, ProposeError> {
        let groups = &self.groups;
        if groups.shutdown_reason.get().is_some() || groups.tasks.is_stopping() {
            return Err(ProposeError::Stopped);
        }
        if matches!(command, Command::Acquire(_) | Command::Renew(_)) {
            groups.liveness.record_client_call();
        }
        groups.proposer.propose(command, term, deadline).await
    }

    /// Waits until reads on this node reflect everything that was acknowledged before this call, or until
    /// `deadline`.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        self.groups.reads.wait(deadline).await
    }

    /// Waits until this node has applied all entries that it knows to be committed. A follower may apply them first.
    /// It calls no other node, so it is no read barrier: a deposed leader does not know all commits.
    pub(crate) async fn apply_committed(&self) -> Result<(), ReadError> {
        let raft = &self.groups.raft;
        let committed = raft.with_raft_state(|state| state.cluster_committed().map(|id| id.index));
        let committed = committed.await.map_err(|_| ReadError::Stopped)?;
        let wait = raft.wait(None);
        let applied = wait.applied_index_at_least(committed, "committed entries");
        applied.await.map(drop).map_err(|_| ReadError::Stopped)
    }

    /// The replicated state. Call [`RaftNode::read_barrier`] first if the read must be linearizable.
    #[must_use]
    pub fn state(&self) -> &StateView {
        &self.groups.view
    }

    /// Forwards a call to the leader, and waits for the response until `deadline`.
    pub async fn forward(
        &self,
        call: ForwardedCall,
        deadline: Instant,
    ) -> Result<Bytes, ForwardError> {
        let Groups {
            network, leader, ..
        } = &*self.groups;
        network.forward(leader, call, deadline.into()).await
    }

    /// Completes when the present leader has been replaced, and has had time to send its last responses.
    pub(crate) fn leader_replaced(&self) -> impl Future<Output = ()> + use<> {
        let id = |leadership: &Leadership| leadership.leader.as_ref().map(|leader| leader.node_id);
        let mut leadership = self.leadership();
        let present = id(&leadership.borrow_and_update());
        let timeout = self.groups.local.timing().last_responses_timeout();
        async move {
            // It also ends if this node stops.
            let is_replaced = |now: &Leadership| id(now).is_some() && id(now) != present;
            drop(leadership.wait_for(is_replaced).await);
            tokio::time::sleep(timeout).await;
        }
    }

    /// Whether this node is overloaded, once [`OverloadDetector::measure`] is running.
    pub(crate) fn overload(&self) -> &OverloadDetector {
        self.groups.network.overload()
    }

    /// Whether this node or the leader to which it forwards calls is overloaded.
    pub(crate) fn is_forwarding_overloaded(&self, now: Instant) -> bool {
        self.groups.network.is_forwarding_overloaded(now)
    }

    /// Lets the followers apply the entry at `index` at once, because a caller waits for it there.
    pub(crate) fn announce_commit(&self, index: u64) {
        self.groups.network.announce_commit(index);
    }

    /// Reports the open calls of this node to the leader and waits until it has recorded them, or until
    /// `deadline`.
    ///
    /// # Errors
    ///
    /// If the leader is not known to have recorded them. It may have, which does no harm.
    pub async fn report_open_calls(
        &self,
        calls: &[OpenCall],
        deadline: Instant,
    ) -> Result<(), ReportOpenCallsError> {
        let groups = &self.groups;
        let (leader, handler) = (&groups.leader, &*groups.open_calls);
        groups
            .network
            .report_open_calls(leader, handler, calls, deadline)
            .await
    }
}

/// The calls of operators.
impl RaftNode {
    /// Forms a new cluster of the initial members.
    ///
    /// # Errors
    ///
    /// Refused unless all of them are blank, have seen no cluster, and agree on their settings.
    pub(crate) async fn form_cluster(&self) -> Result<FormOutcome, ChangeError> {
        self.groups.bootstrapper.form_on_request().await
    }

    /// Adds a running, blank node as a learner, under an id that was never used. Returns its record in the
    /// membership.
    pub async fn add_node(
        &self,
        node_id: u64,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<NodeRecord, ChangeError> {
        self.groups
            .members
            .add_node(node_id, peer_address, deadline)
            .await
    }

    /// Makes a learner that has caught up a voter.
    pub async fn promote(&self, node_id: u64, deadline: Instant) -> Result<(), ChangeError> {
        self.groups.members.promote(node_id, deadline).await
    }

    /// Enables the log commands of this version, if all members support them. No node can be downgraded afterwards.
    pub async fn finalize(&self, deadline: Instant) -> Result<Finalized, ChangeError> {
        self.groups.levels.finalize(deadline).await
    }

    /// The highest level that this node supports.
    pub(crate) fn level_max(&self) -> Level {
        self.groups.local.config().level_max
    }

    /// Removes a node, alive or dead. Its id is never reused.
    pub async fn remove_node(&self, node_id: u64, deadline: Instant) -> Result<(), ChangeError> {
        self.groups.members.remove_node(node_id, deadline).await
    }

    /// Records that a member runs at another peer address now.
    ///
    /// # Errors
    ///
    /// Refused unless the member is silent at its old address, its data directory answers at the new one, and all other
    /// voters answer.
    pub async fn update_node(
        &self,
        node_id: u64,
        peer_address: &str,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        self.groups
            .members
            .update_node(node_id, peer_address, deadline)
            .await
    }

    /// Makes this node use `address` for a member, on an operator's word that no other process runs as this member. It needs
    /// no leader.
    ///
    /// # Errors
    ///
    /// Refused unless the member's data directory answers at `address`, and no other process of it at an earlier one.
    pub(crate) async fn confirm_move(
        &self,
        node_id: u64,
        address: &str,
        deadline: Instant,
    ) -> Result<(), ChangeError> {
        self.groups
            .members
            .confirm_move(node_id, address, deadline)
            .await
    }

    /// Starts to replace a member by the blank node at its address, as soon as this is allowed.
    pub(crate) async fn replace_node(
        &self,
        node_id: u64,
        deadline: Instant,
    ) -> Result<Replacement, ChangeError> {
        self.groups.members.replace_node(node_id, deadline).await
    }

    /// Transfers leadership to a voter; by default, to a healthy one that is near the others. Returns the new leader.
    pub async fn transfer_leader(
        &self,
        to: Option<u64>,
        deadline: Instant,
    ) -> Result<LeaderHint, ChangeError> {
        self.groups.transfers.transfer_leader(to, deadline).await
    }
}

/// What the node reports about itself.
impl RaftNode {
    /// Everything that this node knows about itself and its cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let groups = &self.groups;
        collect_status(
            &groups.raft,
            &groups.local,
            &groups.leader,
            &groups.proposer,
        )
    }

    /// The current leader and this node's role, and every change of them.
    #[must_use]
    pub fn leadership(&self) -> Receiver<Leadership> {
        self.groups.leader.subscribe()
    }

    /// How many new terms this node has seen since it started.
    #[must_use]
    pub fn elections(&self) -> u64 {
        self.groups.leader.elections()
    }

    /// The membership as this node has applied it.
    #[must_use]
    pub fn membership(&self) -> Arc<AppliedMembership> {
        self.groups.members.membership()
    }

    /// Whether this node has recently heard from a leader or, as the leader, from a quorum.
    #[must_use]
    pub fn contact(&self, now: Instant) -> ClusterContact {
        self.groups.liveness.contact(now)
    }

    /// Like [`RaftNode::contact`], but within twice `election_max`. For callers that can use another node at
    /// little cost and should not wait for an isolated one, and for those that decide nothing by it.
    #[must_use]
    pub fn recent_contact(&self, now: Instant) -> ClusterContact {
        self.groups.liveness.recent_contact(now)
    }

    /// The silence after which [`RaftNode::recent_contact`] ends.
    pub(crate) fn recent_contact_timeout(&self) -> Duration {
        self.groups.local.timing().recent_contact_timeout()
    }

    /// Tests the path to the leader for as long as this node runs.
    pub(crate) async fn probe_leader(&self) {
        let groups = &self.groups;
        groups.leader_probe.run(&*groups.open_calls).await;
    }

    /// Checks that calls reach a leader with a quorum, or did so until an election began. It needs
    /// [`RaftNode::probe_leader`].
    pub(crate) fn check_reaches_leader(&self, now: Instant) -> Result<(), String> {
        let groups = &self.groups;
        if let Err(why) = groups.liveness.serving_contact(now).check() {
            let leader = groups.leader.hint();
            return Err(leader.map_or("no leader is known", |_| why).to_owned());
        }
        groups.leader_probe.check(now)
    }

    /// Why calls have failed for seconds although heartbeats arrive.
    pub(crate) fn why_not_serving(&self, now: Instant) -> Option<String> {
        self.groups
            .leader_probe
            .check(now)
            .err()
            .and(self.why_leader_fails())
    }

    /// Why the cluster cannot rely on this follower, although it serves calls.
    pub(crate) fn why_unreliable(&self) -> Option<String> {
        self.groups.leader_probe.why_unreliable()
    }

    /// The longest round trip to a member, as last measured.
    pub(crate) fn round_trip(&self) -> Duration {
        self.groups.liveness.distances().longest()
    }

    /// Why calls fail although this node leads, or hears from a leader.
    pub(crate) fn why_leader_fails(&self) -> Option<String> {
        self.groups.leader_probe.failure()
    }

    /// Checks that this node has applied what was committed until a moment ago. Call it regularly: it
    /// compares with earlier calls.
    ///
    /// # Errors
    ///
    /// If the node lags, with its progress.
    pub fn check_caught_up(&self, now: Instant) -> Result<(), NotCaughtUp> {
        self.groups.liveness.check_caught_up(now)
    }

    /// Why this node does not take part in a cluster, as a sentence; `None` if it does.
    #[must_use]
    pub fn why_no_part(&self) -> Option<String> {
        why_no_part(&self.groups.participation, &self.groups.floor_gate)
    }

    /// Whether this node has joined as a replacement, and has no vote yet. Another node must not be stopped meanwhile.
    pub(crate) fn awaits_promotion(&self) -> bool {
        self.is_promoted_automatically() && self.groups.leader.role() == Role::Learner
    }

    /// Whether the leader gives this node its vote without an operator.
    pub(crate) fn is_promoted_automatically(&self) -> bool {
        self.groups.local.replace().is_some()
    }

    /// How many members' addresses a node of another cluster uses.
    pub(crate) fn foreign_addresses(&self) -> usize {
        self.groups.bootstrapper.foreign_addresses()
    }

    pub(crate) fn avoids_leading(&self) -> bool {
        self.groups.local.avoids_leading()
    }

    /// How many proposals of new work this node accepts as the leader.
    pub(crate) fn in_flight_max(&self) -> usize {
        self.groups.local.config().in_flight_max
    }

    /// The age of the oldest sync or audit write in progress; zero if there is none.
    pub(crate) fn write_age(&self) -> Duration {
        self.groups.disk.write_age()
    }

    /// A sentence that says for how long this node's disk has been stuck; `None` if it works.
    pub(crate) fn why_stuck(&self) -> Option<String> {
        self.groups.disk.why_stuck()
    }

    /// Whether this node is the leader, and its clock differs from those of a majority or shows a year after 2124.
    #[must_use]
    pub fn is_clock_wrong(&self) -> bool {
        self.groups.floor_gate.is_clock_wrong()
    }

    /// What this leader has found wrong with the clocks of the voters, as texts with their remedies.
    pub(crate) fn clock_warnings(&self) -> Vec<String> {
        self.groups.floor_gate.warnings()
    }

    /// Why this leader of a new cluster issues no tokens yet.
    pub(crate) fn why_no_tokens(&self) -> Option<String> {
        self.groups.floor_gate.obstacle()
    }

    /// How far the tokens are ahead of this node's wall clock. Zero if they are behind it.
    #[must_use]
    pub fn floor_ahead(&self) -> Duration {
        floor_ahead(&self.groups.view, &self.groups.local)
    }

    /// The connection counts of the peer port.
    #[must_use]
    pub fn peer_connections(&self) -> ConnectionCounts {
        self.groups.port.connection_counts()
    }
}
