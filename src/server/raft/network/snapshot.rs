//! Snapshot transfer.
//!
//! The sender first sends a header with the size, then the content in chunks. [`FlowControl`] limits how fast
//! it reads and sends them. The receiver acknowledges each chunk, so both sides can detect a stalled
//! transfer. A transfer has no total time limit: it fails only if it makes no progress. The receiver sends
//! the last reply after it has installed the snapshot.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use fencepost_core::limits::SNAPSHOT_BYTES_MAX;
use futures_util::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::{
    RPCTypes,
    async_runtime::watch::WatchReceiver,
    errors::StreamingError,
    raft::{AppendEntriesRequest, SnapshotResponse},
};
use tonic::{Status, Streaming, transport::Channel};

use super::{
    convert::{self, refuse, stopping_status},
    flow_control::FlowControl,
    peer_network::PeerNetwork,
};
use crate::{
    peer_v1 as wire,
    peer_v1::{peer_client::PeerClient, snapshot_request::Part},
    raft::{
        adapter::{Raft, RaftLogId, SnapshotContent, SnapshotHeader, TypeConfig, Vote, to_log_id},
        identity::LocalNode,
    },
};

/// A transfer fails if it makes no progress for this long. Chunks are small, so this only needs to cover a
/// short network outage.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// How often a receiver reports that it is still installing the snapshot. This can take minutes for a large
/// state on a slow disk.
const INSTALL_PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Sends a snapshot and waits until it is installed. The future is boxed, because the compiler cannot check
/// it through openraft's trait.
pub(super) fn send(
    peer: &PeerNetwork,
    client: PeerClient<Channel>,
    envelope: wire::Envelope,
    vote: Vote,
    snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotContent>,
    local: Arc<LocalNode>,
) -> BoxFuture<'_, Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>>> {
    let head = wire::SnapshotHead {
        envelope: Some(envelope),
        leader: Some(convert::encode_vote(&vote)),
        meta: snapshot.snapshot.header.encode(),
        chunks: 0,
        bytes: snapshot.snapshot.bytes(),
    };
    let flow = Arc::new(FlowControl::new(local));
    let requests = requests(head, snapshot.snapshot, Arc::clone(&flow));
    transfer(peer, client, requests, flow).boxed()
}

async fn transfer(
    peer: &PeerNetwork,
    mut client: PeerClient<Channel>,
    requests: Requests,
    flow: Arc<FlowControl>,
) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
    let action = RPCTypes::InstallSnapshot;
    let failed = |status: Status| peer.rpc_error(action, STALL_TIMEOUT, &status);
    let late = |_| peer.timeout_error(action, STALL_TIMEOUT);
    let opening = tokio::time::timeout(STALL_TIMEOUT, client.snapshot(requests)).await;
    let mut replies = opening.map_err(late)?.map_err(failed)?.into_inner();
    loop {
        let reply = tokio::time::timeout(STALL_TIMEOUT, replies.message()).await;
        let reply = reply.map_err(late)?.map_err(failed)?;
        let reply = reply.ok_or_else(|| failed(Status::aborted("the receiver did not finish")))?;
        if reply.ballot.is_some() {
            let vote = peer.decode_vote(reply.ballot)?;
            return Ok(SnapshotResponse::new(vote));
        }
        flow.on_reply();
    }
}

/// The messages of one transfer. This is a named type, because the compiler cannot prove inside the call that
/// a boxed stream is `Send`.
struct Requests(BoxStream<'static, wire::SnapshotRequest>);

impl Stream for Requests {
    type Item = wire::SnapshotRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

fn requests(
    head: wire::SnapshotHead,
    content: SnapshotContent,
    flow: Arc<FlowControl>,
) -> Requests {
    let message = |part| wire::SnapshotRequest { part: Some(part) };
    flow.on_sent(head.meta.len());
    let chunks = stream::unfold(
        (content.into_pieces(), Bytes::new()),
        move |(mut pieces, mut piece)| {
            let flow = Arc::clone(&flow);
            async move {
                let bytes_max = flow.wait_for_window().await;
                if piece.is_empty() {
                    // If a piece cannot be read, the stream ends early and the receiver notices the missing
                    // bytes.
                    piece = pieces
                        .next()?
                        .inspect_err(|error| tracing::warn!(%error, "a snapshot could not be read"))
                        .ok()?;
                }
                let chunk = piece.split_to(bytes_max.min(piece.len()));
                flow.on_sent(chunk.len());
                Some((Part::Chunk(chunk), (pieces, piece)))
            }
        },
    );
    let parts = stream::once(async { Part::Head(head) }).chain(chunks);
    Requests(parts.map(message).boxed())
}

/// Receives the header of a snapshot. The caller must validate its envelope before anything else.
pub(in crate::raft) async fn receive_head(
    parts: &mut Streaming<wire::SnapshotRequest>,
) -> Result<wire::SnapshotHead, Status> {
    match next_part(parts).await? {
        Some(Part::Head(head)) => Ok(head),
        Some(Part::Chunk(_)) | None => Err(Status::invalid_argument(
            "a snapshot must begin with its header",
        )),
    }
}

enum ReceiveState {
    Receiving(Box<IncomingSnapshot>),
    Installing(BoxFuture<'static, Result<wire::SnapshotReply, Status>>),
    Done,
}

impl ReceiveState {
    async fn next(self) -> Result<Option<(wire::SnapshotReply, Self)>, Status> {
        let acknowledgement = wire::SnapshotReply::default();
        Ok(match self {
            Self::Receiving(mut incoming) => Some(if incoming.receive_chunk().await? {
                (acknowledgement, Self::Receiving(incoming))
            } else {
                (
                    acknowledgement,
                    Self::Installing(incoming.install().boxed()),
                )
            }),
            Self::Installing(mut installing) => {
                match tokio::time::timeout(INSTALL_PROGRESS_INTERVAL, &mut installing).await {
                    Ok(installed) => Some((installed?, Self::Done)),
                    Err(_) => Some((acknowledgement, Self::Installing(installing))),
                }
            }
            Self::Done => None,
        })
    }
}

/// A snapshot that another node sends.
pub(in crate::raft) struct IncomingSnapshot {
    raft: Raft,
    local: Arc<LocalNode>,
    sender: u64,
    vote: Vote,
    meta: SnapshotHeader,
    parts: Streaming<wire::SnapshotRequest>,
    pieces: Vec<Bytes>,
    bytes: u64,
    /// The size according to the header.
    bytes_max: u64,
}

impl IncomingSnapshot {
    pub(in crate::raft) fn new(
        raft: Raft,
        local: Arc<LocalNode>,
        sender: u64,
        vote: Vote,
        head: wire::SnapshotHead,
        parts: Streaming<wire::SnapshotRequest>,
    ) -> Result<Self, Status> {
        let committed = raft.metrics().borrow_watched().local_committed;
        let meta = SnapshotHeader::decode(head.meta).and_then(|meta| {
            meta.check(vote.leader_id.term, committed.map(to_log_id))?;
            Ok(meta)
        });
        let meta = meta.map_err(|error| refuse(sender, &error))?;
        if head.bytes > SNAPSHOT_BYTES_MAX {
            return Err(Status::invalid_argument(format!(
                "a state of {} bytes is larger than the {SNAPSHOT_BYTES_MAX} that a node takes",
                head.bytes
            )));
        }
        Ok(Self {
            raft,
            local,
            sender,
            vote,
            meta,
            parts,
            pieces: Vec::new(),
            bytes: 0,
            bytes_max: head.bytes,
        })
    }

    /// Receives the rest of the snapshot and installs it. Returns the stream of replies.
    pub(in crate::raft) fn receive(
        self,
    ) -> BoxStream<'static, Result<wire::SnapshotReply, Status>> {
        // Acknowledges the header.
        let first = stream::once(async { Ok(wire::SnapshotReply::default()) });
        let incoming = ReceiveState::Receiving(Box::new(self));
        first
            .chain(stream::try_unfold(incoming, ReceiveState::next))
            .boxed()
    }

    /// Receives one chunk. Returns `false` if there are no more chunks.
    async fn receive_chunk(&mut self) -> Result<bool, Status> {
        let (bytes, bytes_max) = (self.bytes, self.bytes_max);
        match next_part(&mut self.parts).await? {
            None if bytes < bytes_max => Err(Status::aborted(format!(
                "a snapshot ended after {bytes} of {bytes_max} bytes"
            ))),
            None => Ok(false),
            Some(Part::Head(_)) => Err(Status::invalid_argument(
                "a snapshot must have only one header",
            )),
            Some(Part::Chunk(chunk)) => {
                self.bytes += chunk.len() as u64;
                if self.bytes > bytes_max {
                    return Err(Status::invalid_argument(
                        "a snapshot is longer than its header says",
                    ));
                }
                self.pieces.push(chunk);
                Ok(true)
            }
        }
    }

    async fn install(self) -> Result<wire::SnapshotReply, Status> {
        let (meta, cluster) = (self.meta.meta(), self.local.cluster());
        let content = SnapshotContent::received(self.meta, self.pieces, self.bytes, |machine| {
            Some(machine.cluster()) == cluster && *machine.issuer() == self.local.config().issuer
        });
        let snapshot = openraft::Snapshot {
            meta,
            snapshot: content.await.map_err(|error| refuse(self.sender, &error))?,
        };
        compare_logs(&self.raft, self.vote, snapshot.meta.last_log_id).await?;
        // Raft replies when the snapshot is durable or, if it needs none, the entries in its log.
        let installed = self.raft.install_full_snapshot(self.vote, snapshot).await;
        let vote = installed.map_err(|_| stopping_status())?.vote;
        Ok(wire::SnapshotReply {
            ballot: Some(convert::encode_vote(&vote)),
        })
    }
}

/// Tells Raft what a snapshot implies: the leader has the entry `last`, and it is committed. If the log has this entry, Raft
/// applies it and skips the snapshot. If the log has another one at that index, Raft truncates it there.
///
/// If the installation found the conflict, it would first remove all entries that are not *known* to be committed. Until the
/// snapshot is durable, this node would then lack committed entries that it has acknowledged, and retire itself.
async fn compare_logs(raft: &Raft, leader: Vote, last: Option<RaftLogId>) -> Result<(), Status> {
    let request = AppendEntriesRequest {
        vote: leader,
        prev_log_id: last,
        entries: Vec::new(),
        leader_commit: last,
    };
    // After a higher vote, the installation is refused too.
    let response = raft.append_entries(request).await;
    response.map(drop).map_err(|_| stopping_status())
}

async fn next_part(parts: &mut Streaming<wire::SnapshotRequest>) -> Result<Option<Part>, Status> {
    let next = tokio::time::timeout(STALL_TIMEOUT, parts.next()).await;
    let next =
        next.map_err(|_| Status::deadline_exceeded("the sender of the snapshot stopped sending"))?;
    match next.transpose()? {
        None => Ok(None),
        Some(wire::SnapshotRequest { part: Some(part) }) => Ok(Some(part)),
        Some(wire::SnapshotRequest { part: None }) => {
            Err(Status::invalid_argument("a part of a snapshot is empty"))
        }
    }
}
