//! [`RaftNode`]: openraft with its storage, state machine and network.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::{BufMut, Bytes};
use fencepost_core::limits::COMMAND_BYTES_MAX;
use fencepost_issuer::{Command, LogId, Outcome, codec};
use fencepost_tls::Port;
use openraft::{
    Instant as _, ServerState,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, ForwardReason, ForwardToLeader},
};
use tokio::{
    net::TcpListener,
    sync::{
        mpsc,
        watch::{Receiver, Sender},
    },
    time::timeout_at,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::service::Routes;

use crate::{
    port::{self, ConnectionCounts, ConnectionLimit, Listener, Router},
    store::SharedStore,
};

use super::{
    AppliedMembership, FatalError, ForwardError, ForwardedCall, LeaderHint, Leadership,
    ProposeError, ReadError, Restart, StateView,
    contact::{CONTACT_TIMEOUT, ClusterContact, NotCaughtUp},
    disk::STUCK_AFTER,
    encoding::command_prefix,
    forward,
    network::{LocalNode, PeerConnections, PeerService},
    proposal_limits::{ProposalClass, ProposalLimits, ProposalPermit, RETRY_AFTER},
    proposal_queue::QueuedProposal,
    read_index::ReadBarrier,
    settings,
    shutdown::ShutdownReason,
    silence::FirstSeen,
    state_machine::Raft,
    token_floor::{TokenFloor, needs_floor},
    types::{Proposal, ProposalResponder, TypeConfig, to_log_id},
};

/// How long calls of other nodes may still run after this node starts to stop.
const PEER_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Retry interval of proposals that a new leader refuses until its first quorum has answered.
pub(super) const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// A node of the cluster. Clones refer to the same node.
#[derive(Clone)]
pub struct RaftNode {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) raft: Raft,
    pub(super) local: Arc<LocalNode>,
    pub(super) store: SharedStore,
    pub(super) connections: Arc<PeerConnections>,
    pub(super) view: StateView,
    pub(super) applied_membership: Receiver<Arc<AppliedMembership>>,
    pub(super) shutdown_reason: ShutdownReason,
    pub(super) proposal_limits: ProposalLimits,
    pub(super) proposal_queue: mpsc::Sender<QueuedProposal>,
    pub(super) elections: AtomicU64,
    pub(super) read_barrier: ReadBarrier,
    pub(super) leadership: Receiver<Leadership>,
    pub(super) token_floor: TokenFloor,
    /// Lock this before reading Raft's metrics, never after.
    pub(super) first_seen: Mutex<FirstSeen>,
    pub(super) restart: Sender<Option<Restart>>,
    pub(super) service: PeerService,
    pub(super) peer_connection_limit: ConnectionLimit,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

/// A command that was committed and applied on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppliedCommand {
    /// Its log id.
    pub at: LogId,
    /// The result from the state machine.
    pub outcome: Outcome,
}

impl RaftNode {
    /// Serves calls of other nodes on `listener` until [`RaftNode::shutdown`].
    pub async fn serve_peers(&self, listener: TcpListener) {
        let listener = Listener::System(listener);
        self.serve_peers_on(listener).await;
    }

    pub(crate) async fn serve_peers_on(&self, listener: Listener) {
        let stop = self.inner.stop.clone();
        let routes = Routes::new(self.inner.service.clone().into_server());
        let peers = self.inner.peer_connection_limit.clone();
        let tls = &self.inner.local.config.tls;
        let serving = port::serve_on(
            settings::PEER_HTTP2,
            tls.as_ref().map(|tls| tls.port(Port::Peer)),
            listener,
            peers,
            Router::new(routes),
            stop.clone(),
        );
        let drain_timeout = async {
            stop.cancelled().await;
            tokio::time::sleep(PEER_SHUTDOWN_TIMEOUT).await;
        };
        tokio::select! {
            () = serving => {}
            () = drain_timeout => {}
        }
    }

    /// The connection counts of the peer port.
    #[must_use]
    pub fn peer_connections(&self) -> ConnectionCounts {
        self.inner.peer_connection_limit.counts()
    }

    /// Proposes a command and waits until this node has applied it or `deadline` has passed.
    ///
    /// A new leader accepts proposals only after a quorum has answered it. This method retries until then.
    pub async fn propose(
        &self,
        command: &Command,
        deadline: Instant,
    ) -> Result<AppliedCommand, ProposeError> {
        let inner = &self.inner;
        if inner.shutdown_reason.get().is_some() || inner.stop.is_cancelled() {
            return Err(ProposeError::Stopped);
        }
        let class = match command {
            Command::Withdraw(_) => inner
                .view
                .read(|state| ProposalClass::classify(command, Some(state))),
            _ => None,
        };
        let class = class.unwrap_or_else(|| ProposalClass::classify(command, None));
        let permit = inner.proposal_limits.try_acquire(class);
        let Some(permit) = permit.filter(|_| inner.local.disk.has_room_for(class)) else {
            return Err(ProposeError::Overloaded {
                retry_after: RETRY_AFTER,
            });
        };
        let proposal = encode_proposal(command)?;
        let deadline = tokio::time::Instant::from_std(deadline);
        let retry_until = deadline.min(inner.local.now() + inner.local.config.timing.election_max);
        loop {
            let term = self.wait_until_allowed(command, deadline).await?;
            match self
                .submit(proposal.clone(), permit.clone(), term, deadline)
                .await?
            {
                Ok(committed) => return Ok(committed),
                Err(ClientWriteError::ForwardToLeader(forward))
                    if forward.reason == ForwardReason::LeaseExpired
                        && inner.local.now() < retry_until =>
                {
                    tokio::time::sleep(QUORUM_POLL_INTERVAL).await;
                }
                Err(error) => return Err(self.propose_error(error)),
            }
        }
    }

    /// Waits until this leader may propose the command, and returns its term. A command that can issue a token
    /// waits until the leader's token floor is in the log.
    async fn wait_until_allowed(
        &self,
        command: &Command,
        deadline: tokio::time::Instant,
    ) -> Result<u64, ProposeError> {
        let needs_floor = needs_floor(command);
        let mut floor = self.inner.token_floor.subscribe();
        let mut metrics = self.inner.raft.server_metrics();
        loop {
            let (state, term, leader) = {
                let now = metrics.borrow_watched();
                (now.state, now.vote.leader_id.term, now.current_leader)
            };
            if state != ServerState::Leader || self.is_saving_later_vote() {
                let hint = self.other_leader(leader);
                return Err(ProposeError::NotLeader { hint });
            }
            {
                let floor = floor.borrow_and_update();
                if !needs_floor || floor.term == term {
                    return Ok(term);
                }
                if let Some(why) = &floor.obstacle {
                    return Err(ProposeError::NoTokens { why: why.clone() });
                }
            }
            tokio::select! {
                changed = metrics.changed() => changed.map_err(|_| ProposeError::Stopped)?,
                changed = floor.changed() => changed.map_err(|_| ProposeError::Stopped)?,
                () = tokio::time::sleep_until(deadline) => return Err(ProposeError::DeadlineExceeded),
            }
        }
    }

    /// Whether this node has left the term that Raft's metrics show. A call to Raft would wait for the disk.
    pub(super) fn is_saving_later_vote(&self) -> bool {
        let Inner { raft, local, .. } = &*self.inner;
        local.disk.blocks_raft()
            && local.term() > raft.server_metrics().borrow_watched().vote.leader_id.term
    }

    /// Submits an entry to Raft once, for this node's leadership in `term`. The inner error is Raft's.
    pub(super) async fn submit(
        &self,
        proposal: Proposal,
        permit: ProposalPermit,
        term: u64,
        deadline: tokio::time::Instant,
    ) -> Result<Result<AppliedCommand, ClientWriteError<TypeConfig>>, ProposeError> {
        let (responder, response) = ProposalResponder::channel(permit);
        let sent = self.inner.proposal_queue.send(QueuedProposal {
            proposal,
            term,
            responder,
        });
        match timeout_at(deadline, sent).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) => return Err(ProposeError::Stopped),
            Err(_) => return Err(ProposeError::DeadlineExceeded),
        }
        match timeout_at(deadline, response).await {
            Ok(Ok(Ok(response))) => {
                let at = to_log_id(response.log_id);
                let outcome = response.data.0.expect("a command has an outcome");
                Ok(Ok(AppliedCommand { at, outcome }))
            }
            Ok(Ok(Err(error))) => Ok(Err(error)),
            Ok(Err(_)) => Err(ProposeError::Unknown {
                why: "this node stopped in the meantime",
            }),
            Err(_) => Err(ProposeError::Unknown {
                why: "the deadline passed",
            }),
        }
    }

    fn propose_error(&self, error: ClientWriteError<TypeConfig>) -> ProposeError {
        match error {
            ClientWriteError::ForwardToLeader(forward) => ProposeError::NotLeader {
                hint: self.redirect_hint(&forward),
            },
            ClientWriteError::LogEntryDiscarded(_) => ProposeError::Unknown {
                why: "another leader took over in the meantime",
            },
            ClientWriteError::ChangeMembershipError(_)
            | ClientWriteError::PreconditionFailed(_) => ProposeError::Unknown {
                why: "Raft returned an error that does not apply to a command",
            },
        }
    }

    /// Waits until reads on this node reflect everything that was acknowledged before this call, or until
    /// `deadline`.
    pub async fn read_barrier(&self, deadline: Instant) -> Result<(), ReadError> {
        if self.is_saving_later_vote() {
            let hint = self.other_leader(None);
            return Err(ReadError::NotLeader { hint });
        }
        let deadline = tokio::time::Instant::from_std(deadline);
        match timeout_at(deadline, self.inner.read_barrier.wait()).await {
            Ok(result) => result.into_result(|leader| self.leader_hint(leader?)),
            Err(_) => Err(ReadError::NoQuorum),
        }
    }

    /// The replicated state. Call [`RaftNode::read_barrier`] first if the read must be linearizable.
    #[must_use]
    pub fn state(&self) -> &StateView {
        &self.inner.view
    }

    /// The current leader and this node's role, and every change of them.
    #[must_use]
    pub fn leadership(&self) -> Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// Forwards a call to the leader, and waits for the response until `deadline`.
    pub async fn forward(
        &self,
        call: ForwardedCall,
        deadline: Instant,
    ) -> Result<Bytes, ForwardError> {
        let inner = &self.inner;
        let leader = inner.leadership.borrow().leader.clone();
        let Some(hint) = leader else {
            return Err(ForwardError::NotLeader { hint: None });
        };
        if hint.node_id == inner.local.node_id {
            return Err(ForwardError::IsLeader);
        }
        // The hint may be older than the membership, and then has no address.
        let to_hint = |record: &super::NodeRecord| {
            let hint = LeaderHint::new(hint.node_id, record);
            (hint, record.instance)
        };
        let Some((hint, instance)) = self.member_record(hint.node_id, to_hint) else {
            return Err(ForwardError::NotLeader { hint: None });
        };
        let deadline = tokio::time::Instant::from_std(deadline);
        let leader = forward::ForwardTarget { hint, instance };
        forward::send(&inner.local, &inner.connections, &leader, call, deadline).await
    }

    /// Why this node does not take part in a cluster, as a sentence; `None` if it does.
    #[must_use]
    pub fn why_no_part(&self) -> Option<String> {
        let why = self.inner.local.why_no_part();
        why.or_else(|| self.inner.token_floor.obstacle())
    }

    /// The age of the oldest sync or audit write in progress; zero if there is none.
    pub(crate) fn write_age(&self) -> Duration {
        self.inner.local.disk.write_age()
    }

    /// A sentence that says for how long this node's disk has been stuck; `None` if it works.
    pub(crate) fn why_stuck(&self) -> Option<String> {
        let age = self.write_age();
        (age >= STUCK_AFTER).then(|| {
            format!(
                "the disk of this node is stuck: a write has not ended for {} s",
                age.as_secs()
            )
        })
    }

    /// Whether this node is the leader, and its clock differs from those of a majority.
    #[must_use]
    pub fn is_clock_wrong(&self) -> bool {
        self.inner.token_floor.is_clock_wrong()
    }

    /// Waits until this node belongs to a cluster and knows its members, or until it must shut down.
    pub async fn ready(&self) -> Result<(), FatalError> {
        let mut metrics = self.inner.raft.metrics();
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
            fatal = self.inner.shutdown_reason.wait() => Err(fatal),
        }
    }

    /// Waits until the node must shut down, and returns the reason. The process then exits.
    pub async fn fatal(&self) -> FatalError {
        self.inner.shutdown_reason.wait().await
    }

    /// Stops Raft and the node's tasks. It does not close the store.
    pub async fn shutdown(&self) {
        self.inner.stop.cancel();
        // If a call to openraft is dropped while Raft stops, the next one panics. So the node's tasks end first.
        self.inner.tasks.close();
        self.inner.tasks.wait().await;
        let raft = self.inner.raft.clone();
        // The other calls, from peers and clients, must not end this task.
        let mut stopping = tokio::spawn(async move { raft.shutdown().await });
        loop {
            match tokio::time::timeout(STUCK_AFTER, &mut stopping).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => tracing::warn!(%error, "openraft panicked while it stopped"),
                Err(_) if self.inner.local.disk.is_stuck() => {
                    tracing::warn!("stopping without waiting for the stuck disk")
                }
                Err(_) => continue,
            }
            break;
        }
        self.inner.peer_connection_limit.close_all();
    }

    /// Reads a member's record from the latest membership in this node's log.
    pub(super) fn member_record<T>(
        &self,
        id: u64,
        read: impl FnOnce(&super::NodeRecord) -> T,
    ) -> Option<T> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        metrics
            .membership_config
            .membership()
            .get_node(&id)
            .map(read)
    }

    pub(super) fn leader_hint(&self, id: u64) -> Option<LeaderHint> {
        let hint = self.member_record(id, |record| LeaderHint::new(id, record));
        Some(hint.unwrap_or_else(|| LeaderHint::unknown(id)))
    }

    /// The node to use instead. Raft may name this node itself during a leadership transfer, or after it lost
    /// its quorum; the hint is then `None`.
    pub(super) fn redirect_hint(
        &self,
        forward: &ForwardToLeader<TypeConfig>,
    ) -> Option<LeaderHint> {
        self.other_leader(forward.leader_id)
    }

    /// The named leader, or else the last known one, unless it is this node.
    fn other_leader(&self, named: Option<u64>) -> Option<LeaderHint> {
        let own = self.inner.local.node_id;
        let named_leader = named.and_then(|id| self.leader_hint(id));
        let last_known = || self.inner.leadership.borrow().leader.clone();
        named_leader
            .or_else(last_known)
            .filter(|leader| leader.node_id != own)
    }

    /// The membership as this node has applied it.
    #[must_use]
    pub fn membership(&self) -> Arc<AppliedMembership> {
        Arc::clone(&self.inner.applied_membership.borrow())
    }

    /// How many new terms this node has seen since it started.
    #[must_use]
    pub fn elections(&self) -> u64 {
        self.inner.elections.load(Ordering::Relaxed)
    }
}

impl RaftNode {
    /// After how long a silence a peer counts as lost. At least an election timeout, for slow heartbeats.
    pub(super) fn contact_timeout(&self) -> Duration {
        CONTACT_TIMEOUT.max(self.inner.local.config.timing.election_max)
    }

    /// Whether this node has recently heard from a leader or, as the leader, from a quorum.
    #[must_use]
    pub fn contact(&self, now: Instant) -> ClusterContact {
        self.contact_within(self.contact_timeout(), now)
    }

    /// Like [`RaftNode::contact`], but within two election timeouts. For callers that can use another node at
    /// little cost and should not wait for an isolated one, and for those that decide nothing by it.
    #[must_use]
    pub fn recent_contact(&self, now: Instant) -> ClusterContact {
        self.contact_within(2 * self.inner.local.config.timing.election_max, now)
    }

    /// Checks that this node has applied what was committed until a moment ago. Call it regularly: it
    /// compares with earlier calls.
    ///
    /// # Errors
    ///
    /// If the node lags, with its progress.
    pub fn check_caught_up(&self, now: Instant) -> Result<(), NotCaughtUp> {
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        // Not persisted: after a start it is unknown until a leader sends it.
        let committed = metrics
            .cluster_committed
            .ok_or(NotCaughtUp::CommitIndexUnknown)?
            .index;
        let applied = metrics.last_applied.map_or(0, |id| id.index);
        let mut contact = self.inner.service.last_contact.lock();
        if contact.lag.update(applied, committed, now) {
            return Ok(());
        }
        Err(NotCaughtUp::Lagging { applied, committed })
    }

    fn contact_within(&self, within: Duration, now: Instant) -> ClusterContact {
        // A follower with a stuck disk receives heartbeats, but soon applies no more entries.
        let is_stuck = self.inner.local.disk.is_stuck();
        let metrics = self.inner.raft.metrics();
        let metrics = metrics.borrow_watched();
        let (silence, failure) = if metrics.current_leader == Some(metrics.id) {
            if metrics.membership_config.voter_ids().count() == 1 {
                return ClusterContact::InTouch;
            }
            let last_ack = metrics.last_quorum_acked;
            let silence = last_ack.map(|last_ack| last_ack.into_inner().elapsed());
            (silence, ClusterContact::NoQuorum)
        } else {
            let last_contact = self.inner.service.last_contact.get().filter(|_| !is_stuck);
            let silence =
                last_contact.map(|last_contact| now.saturating_duration_since(last_contact));
            (silence, ClusterContact::NoLeader)
        };
        match silence {
            Some(silence) if silence <= within => ClusterContact::InTouch,
            _ => failure,
        }
    }
}

pub(super) fn encode_proposal(command: &Command) -> Result<Proposal, ProposeError> {
    let body = codec::encode_command(command).map_err(|error| ProposeError::TooLarge {
        bytes: error.bytes,
        max: COMMAND_BYTES_MAX,
    })?;
    let mut payload = command_prefix(body.len());
    payload.put_slice(&body);
    Ok(Proposal(payload.freeze()))
}
