//! The gRPC service for other nodes. Every call is validated before openraft sees it.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use fencepost_issuer::LogId;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream, unfold},
};
use openraft::{
    async_runtime::watch::WatchReceiver,
    raft::{
        AppendEntriesRequest, AppendResult, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest,
    },
};
use tokio::{
    sync::{oneshot, watch},
    time::Instant,
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::validator::{CallKind, PeerValidator};
use crate::{
    peer_v1 as wire,
    peer_v1::{
        forward_reply,
        peer_server::{Peer, PeerServer},
    },
    port,
    raft::{
        FatalKind, ForwardResult, ForwardedCall, Handlers,
        adapter::{DecodeError, NO_NODE, Raft, TypeConfig, Vote, latest_members, to_log_id},
        base::{ShutdownReason, decode_open_calls},
        disk::Disk,
        identity::LocalNode,
        liveness::{Liveness, Rank},
        network::{
            IncomingSnapshot, MESSAGE_BYTES_MAX,
            convert::{self, bytes16, refuse, stopping_status},
            receive_head,
        },
    },
    store::InstanceId,
};

/// How long the first message of a stream may take. The sender has it ready when it calls.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the reply to a heartbeat waits for Raft.
const HEARTBEAT_WAIT_MAX: Duration = Duration::from_millis(10);

/// The maximum deadline of a forwarded call. Longer ones are shortened.
const FORWARD_TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

#[derive(Clone)]
pub(super) struct PeerService {
    raft: Raft,
    local: Arc<LocalNode>,
    disk: Arc<Disk>,
    liveness: Arc<Liveness>,
    validator: Arc<PeerValidator>,
    handlers: Handlers,
    shutdown_reason: ShutdownReason,
    /// The leader that has asked this node to campaign, and until when the pre-vote may take.
    released: watch::Sender<Option<(Vote, Instant)>>,
    /// Ends the streams that the sender would otherwise keep open.
    stop: CancellationToken,
}

impl PeerService {
    pub(super) fn new(
        raft: Raft,
        disk: Arc<Disk>,
        liveness: Arc<Liveness>,
        validator: PeerValidator,
        handlers: Handlers,
        stop: CancellationToken,
    ) -> Self {
        Self {
            raft,
            local: validator.local(),
            disk,
            liveness,
            shutdown_reason: validator.shutdown_reason(),
            validator: Arc::new(validator),
            handlers,
            released: watch::Sender::default(),
            stop,
        }
    }

    pub(super) fn into_server(self) -> PeerServer<Self> {
        PeerServer::new(self)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX)
    }

    async fn validate(
        &self,
        envelope: Option<wire::Envelope>,
        call: CallKind,
    ) -> Result<u64, Status> {
        if self.shutdown_reason.get().is_some() {
            return Err(stopping_status());
        }
        let node = self.validator.validate(envelope, call).await?;
        port::protect_connection();
        Ok(node)
    }
}

type AppendReplyStream = Pin<Box<dyn Stream<Item = Result<wire::AppendReply, Status>> + Send>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = AppendReplyStream;
    type AttendStream = BoxStream<'static, Result<wire::AttendReply, Status>>;
    type SnapshotStream = BoxStream<'static, Result<wire::SnapshotReply, Status>>;

    async fn hello(
        &self,
        request: Request<wire::HelloRequest>,
    ) -> Result<Response<wire::HelloReply>, Status> {
        let request = request.into_inner();
        let caller = request.introduction;
        let caller = caller.ok_or_else(|| Status::invalid_argument("introduction is missing"))?;
        let instance = bytes16(&caller.instance)
            .map(InstanceId::from_bytes)
            .ok_or_else(|| Status::invalid_argument("instance is not 16 bytes"))?;
        let reply = self.validator.answer_hello(&caller, instance);
        Ok(Response::new(wire::HelloReply {
            absences: self.liveness.encode_absences(),
            ..reply
        }))
    }

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> Result<Response<AppendReplyStream>, Status> {
        let mut messages = request.into_inner();
        let opening = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, messages.message()).await;
        let opening = opening
            .map_err(|_| Status::deadline_exceeded("the first message did not arrive in time"))??;
        let Some(mut first) = opening else {
            return Ok(Response::new(Box::pin(stream::empty())));
        };
        let leader = self
            .validate(first.envelope.take(), CallKind::Leader)
            .await?;
        let first = decode_append(&self.local, leader, first)?;
        self.check_can_store(first.vote)?;
        let (refusal_tx, refusal) = oneshot::channel();
        let requests = requests(
            Arc::clone(&self.local),
            leader,
            (first, messages),
            refusal_tx,
        );
        let (local, shutdown_reason) = (Arc::clone(&self.local), self.shutdown_reason.clone());
        let requests = requests.take_while(move |request| {
            std::future::ready(contains_committed_entries(
                &local,
                &shutdown_reason,
                request,
            ))
        });
        let results = self.raft.stream_append(requests);
        let liveness = Arc::clone(&self.liveness);
        let replies = results
            .inspect(move |result| {
                // Heartbeats may be late while many entries arrive.
                if let Ok(Ok(_)) = result {
                    liveness.record_leader_contact();
                }
            })
            .map(|result| encode_append_result(result.map_err(|_| stopping_status())))
            // If a request was refused, the leader gets the reason after the replies to the earlier ones.
            .chain(
                stream::once(refusal)
                    .filter_map(|refusal| std::future::ready(refusal.ok().map(Err))),
            )
            .take_until(self.stop.clone().cancelled_owned());
        Ok(Response::new(Box::pin(replies)))
    }

    async fn heartbeat(
        &self,
        request: Request<wire::AppendRequest>,
    ) -> Result<Response<wire::AppendReply>, Status> {
        let mut message = request.into_inner();
        self.liveness.record_absence(&message);
        let leader = self
            .validate(message.envelope.take(), CallKind::Leader)
            .await?;
        let rank = message.election_rank.map(|number| Rank {
            number,
            is_outranked: message.is_outranked,
        });
        let request = decode_append(&self.local, leader, message)?;
        if !contains_committed_entries(&self.local, &self.shutdown_reason, &request) {
            return Err(stopping_status());
        }
        let term = request.vote.leader_id.term;
        let result = self.answer_heartbeat(request).await?;
        if result.is_ok() {
            self.liveness.succession().set_own_rank(term, rank);
            // A blocked node applies no entries, so its watches and waiting calls should move elsewhere.
            if !self.disk.blocks_raft() {
                self.liveness.record_leader_contact();
            }
        }
        let distance = self.liveness.distances().to_majority();
        Ok(Response::new(wire::AppendReply {
            distance_us: distance.and_then(|time| u64::try_from(time.as_micros()).ok()),
            avoids_leading: self.local.avoids_leading(),
            gave_way: self
                .liveness
                .succession()
                .gave_way(self.local.now().into_std()),
            clock_us: self.local.wall_clock_us(),
            sync_ms: self.disk.sync_ms(),
            calls_unanswered: self.validator.network().has_unanswered_probes(),
            disk: self.disk.state().into(),
            ..convert::encode_append_reply(result)
        }))
    }

    async fn vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteReply>, Status> {
        let message = request.into_inner();
        let last = message.last.map(|last| LogId::new(last.term, last.index));
        let term = message.candidate.map_or(0, |ballot| ballot.term);
        // A pre-vote asks for the term after that of its sender.
        let term = term.saturating_sub(message.pre_vote.into());
        let candidate = self
            .validate(message.envelope, CallKind::Vote { term, last })
            .await?;
        let vote = decode_vote(&self.local, candidate, message.candidate, Sender::Candidate)?;
        let mut request = VoteRequest::new(vote, message.last.map(convert::decode_log_id));
        if message.transfer {
            // The chosen node campaigns in the term after that of the leader that chose it, and a term has one leader. A
            // late request thus overrides no later leader's lease.
            let own = self.raft.server_metrics().borrow_watched().vote;
            request.leadership_transfer_from =
                Some(own).filter(|own| own.leader_id.term + 1 == term);
        }
        let response = if message.pre_vote {
            self.raft.pre_vote(request).await
        } else {
            self.raft.vote(request).await
        };
        let response = response.map_err(|_| stopping_status())?;
        let abstains = message.pre_vote && self.disk.is_backing_off();
        Ok(Response::new(wire::VoteReply {
            ballot: Some(convert::encode_vote(&response.vote)),
            granted: response.vote_granted && !abstains,
            last: response.last_log_id.map(convert::encode_raft_log_id),
            clock_us: self.local.wall_clock_us(),
        }))
    }

    async fn attend(
        &self,
        request: Request<wire::AttendRequest>,
    ) -> Result<Response<Self::AttendStream>, Status> {
        self.validate(request.into_inner().envelope, CallKind::Attend)
            .await?;
        let nothing = stream::pending();
        let until = self.stop.clone().cancelled_owned();
        Ok(Response::new(nothing.take_until(until).boxed()))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderReply>, Status> {
        let message = request.into_inner();
        let sender = self.validate(message.envelope, CallKind::Leader).await?;
        let leader = decode_vote(&self.local, sender, message.leader, Sender::Leader)?;
        let last = message.last.map(convert::decode_log_id);
        let request = TransferLeaderRequest::new(leader, message.to, last);
        let is_current = self.local.term() <= leader.leader_id.term;
        let is_release = message.to == NO_NODE;
        if is_current && !is_release {
            self.disk.back_off_for_transfer(message.sync_ms);
        }
        let result = self.handle_transfer(request).await?;
        if is_current && is_release {
            let until = self.local.now() + self.local.timing().pre_vote_timeout();
            self.released.send_replace(Some((leader, until)));
            let campaign = self.raft.trigger().elect(true).await;
            campaign.map_err(|_| stopping_status())?;
        }
        Ok(Response::new(match result {
            Ok(()) => wire::TransferLeaderReply::default(),
            Err(TransferLeaderError::VoteChanged { actual, .. }) => wire::TransferLeaderReply {
                higher: Some(convert::encode_vote(&actual)),
                ..Default::default()
            },
            Err(TransferLeaderError::LogNotFlushed { actual, .. }) => wire::TransferLeaderReply {
                behind: true,
                stored: actual.map(convert::encode_raft_log_id),
                ..Default::default()
            },
        }))
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotRequest>>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let mut parts = request.into_inner();
        let mut head = receive_head(&mut parts).await?;
        let sender = self
            .validate(head.envelope.take(), CallKind::Leader)
            .await?;
        let leader = decode_vote(&self.local, sender, head.leader, Sender::Leader)?;
        self.check_follows(&leader)?;
        tracing::info!(peer = sender, bytes = head.bytes, "receiving a snapshot");
        let (raft, local) = (self.raft.clone(), Arc::clone(&self.local));
        let snapshot = IncomingSnapshot::new(raft, local, sender, leader, head, parts)?;
        let replies = snapshot.receive();
        Ok(Response::new(replies))
    }

    async fn forward(
        &self,
        request: Request<wire::ForwardRequest>,
    ) -> Result<Response<wire::ForwardReply>, Status> {
        let message = request.into_inner();
        self.validate(message.envelope, CallKind::Forward).await?;
        let limit = Duration::from_millis(message.deadline_ms).min(FORWARD_TIMEOUT_MAX);
        let call = ForwardedCall {
            method: message.method,
            body: message.body,
            caller: message.caller,
        };
        let result = self.handlers.forward.handle(call, limit).await;
        let outcome = match result {
            ForwardResult::Response(body) => forward_reply::Outcome::Body(body),
            ForwardResult::NotLeader { leader } => {
                let leader_id = leader.unwrap_or_default();
                forward_reply::Outcome::NotLeader(wire::NotLeader { leader_id })
            }
            ForwardResult::Status(status) => {
                forward_reply::Outcome::Status(wire::ForwardedStatus {
                    code: status.code,
                    message: status.message,
                    details: status.details,
                })
            }
        };
        Ok(self.validator.network().forward_reply(outcome))
    }

    async fn vouch(
        &self,
        request: Request<wire::VouchRequest>,
    ) -> Result<Response<wire::VouchReply>, Status> {
        let message = request.into_inner();
        let sender = self.validate(message.envelope, CallKind::Vouch).await?;
        let calls = decode_open_calls(&message.places)
            .ok_or_else(|| Status::invalid_argument("places is not a multiple of 20 bytes"))?;
        let mut links = None;
        if message.test_links_ms > 0 {
            let (network, members) = (self.validator.network(), latest_members(&self.raft));
            let limit = Duration::from_millis(message.test_links_ms.into());
            links = Some(network.report_links(&members, sender, limit).await);
        }
        let padding = message.returns_padding.then_some(message.padding);
        // A probe then fails, so that its sender is not ready either. Waiters keep their positions.
        let fault = self.liveness.leader_fault().filter(|_| calls.is_empty());
        Ok(Response::new(wire::VouchReply {
            noted: fault.is_none() && self.handlers.open_calls.record_open_calls(&calls),
            links,
            fault: fault.unwrap_or_default(),
            padding: padding.unwrap_or_default(),
        }))
    }
}

impl PeerService {
    /// Refuses the call of a leader while the disk is stuck. Raft would keep each one in memory until the disk works. And
    /// a leader that needs this node then refuses its callers, instead of leaving their outcomes unknown.
    fn check_can_store(&self, leader: Vote) -> Result<(), Status> {
        if self.disk.can_store() {
            return Ok(());
        }
        self.liveness.announce_leader(leader);
        Err(Status::unavailable("the disk of this node is stuck"))
    }

    /// Passes a heartbeat to Raft, and replies without waiting for the disk.
    ///
    /// Raft replies only after its vote and its truncations are durable, so a leader would take slow followers for dead ones. But
    /// a heartbeat stores nothing. The leader learns only that this node has not voted in a later term, and the store
    /// knows each vote before any other node does.
    async fn answer_heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, Status> {
        let (leader, previous) = (request.vote, request.prev_log_id);
        self.check_can_store(leader)?;
        // Raft would cancel the pre-vote that this leader has asked for.
        let released = *self.released.borrow();
        if released.is_some_and(|(by, until)| by == leader && self.local.now() < until)
            && self.local.term() <= leader.leader_id.term
        {
            return Ok(Ok(previous));
        }
        let mut handled = pin!(self.raft.append_entries(request));
        let response = match tokio::time::timeout(HEARTBEAT_WAIT_MAX, &mut handled).await {
            Ok(response) => response,
            Err(_) if self.local.term() > leader.leader_id.term => handled.await,
            Err(_) => {
                self.liveness.announce_leader(leader);
                return Ok(Ok(previous));
            }
        };
        response.map_err(|_| stopping_status())
    }

    /// Passes a transfer to Raft. The chosen node must first store the leader's log, and Raft waits for that only until
    /// `election_min`.
    async fn handle_transfer(
        &self,
        request: TransferLeaderRequest<TypeConfig>,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Status> {
        loop {
            let result = self.raft.handle_transfer_leader(request.clone()).await;
            match result.map_err(|_| stopping_status())? {
                Err(TransferLeaderError::LogNotFlushed { .. }) if self.disk.is_backing_off() => {}
                result => return Ok(result),
            }
        }
    }

    /// Accepts a snapshot only from the leader that this node follows, because it takes memory while it
    /// arrives.
    fn check_follows(&self, leader: &Vote) -> Result<(), Status> {
        if self.raft.metrics().borrow_watched().vote == *leader {
            return Ok(());
        }
        Err(Status::unavailable(
            "this node does not follow the sender yet",
        ))
    }
}

/// Whether the leader's log has the entries that were committed here. If not, other nodes have lost them, and
/// this node shuts down: Raft assumes that this cannot happen, and would mix both histories.
fn contains_committed_entries(
    local: &LocalNode,
    shutdown_reason: &ShutdownReason,
    request: &AppendEntriesRequest<TypeConfig>,
) -> bool {
    let Some(committed) = local.committed() else {
        return true;
    };
    let entries = request.entries.iter().map(|entry| entry.log_id);
    let mut sent = request
        .prev_log_id
        .into_iter()
        .chain(entries)
        .map(to_log_id);
    // Terms never decrease along a log.
    let conflict = sent.find(|id| id.index <= committed.index && id.term > committed.term);
    if let Some(id) = conflict {
        shutdown_reason.set(
            FatalKind::Raft,
            format!(
                "the leader has entry {id} where this node has entries that were committed, up to {committed}: the \
                 other nodes have lost acknowledged entries. Keep this data directory: it has them"
            ),
        );
    }
    conflict.is_none()
}

/// The role in which a node calls.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sender {
    Candidate,
    Leader,
}

/// Decodes the vote in a call. A node campaigns or leads under its own id, and only a leader's vote is committed.
fn decode_vote(
    local: &LocalNode,
    caller: u64,
    ballot: Option<wire::Ballot>,
    sender: Sender,
) -> Result<Vote, Status> {
    let refuse = |error: DecodeError| refuse(caller, &error);
    let vote = convert::decode_vote(ballot).map_err(refuse)?;
    let voted_for = vote.leader_id.voted_for;
    if voted_for != caller || vote.committed != (sender == Sender::Leader) {
        return Err(Status::invalid_argument(format!(
            "node {caller} must not call with the vote of node {voted_for}, or as a leader before its election"
        )));
    }
    local.check_term(vote.leader_id.term).map_err(refuse)?;
    Ok(vote)
}

fn decode_append(
    local: &LocalNode,
    leader: u64,
    message: wire::AppendRequest,
) -> Result<AppendEntriesRequest<TypeConfig>, Status> {
    decode_vote(local, leader, message.leader, Sender::Leader)?;
    let request = convert::decode_append_request(message).and_then(|request| {
        convert::check_append_request(&request)?;
        Ok(request)
    });
    request.map_err(|error| refuse(leader, &error))
}

/// The requests of a stream. An invalid one ends the stream, and `refusal` gets the reason.
fn requests(
    local: Arc<LocalNode>,
    leader: u64,
    (first, messages): (
        AppendEntriesRequest<TypeConfig>,
        Streaming<wire::AppendRequest>,
    ),
    refusal: oneshot::Sender<Status>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    let first = stream::once(async move { first });
    let rest = unfold(
        (local, messages, refusal),
        move |(local, mut messages, refusal)| async move {
            let message = messages.message().await.ok().flatten()?;
            match decode_append(&local, leader, message) {
                Ok(request) => Some((request, (local, messages, refusal))),
                Err(status) => {
                    // The leader may have closed the stream.
                    drop(refusal.send(status));
                    None
                }
            }
        },
    );
    first.chain(rest)
}

fn encode_append_result(
    result: Result<AppendResult<TypeConfig>, Status>,
) -> Result<wire::AppendReply, Status> {
    result.map(convert::encode_append_reply)
}
