//! The leader's side of the append stream.
//!
//! openraft passes a stream of requests and expects a stream of results in the same order. Both belong to one
//! gRPC call. Requests are pipelined: [`FlowControl`] allows as many and as large messages as the link
//! carries without a queue. So every message is answered soon on any link, and the call is given up only if
//! there was no reply at all for longer than a disk may take.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{BoxStream, Fuse, unfold},
};
use openraft::{
    RPCTypes,
    errors::{NetworkError, RPCError},
    raft::{AppendEntriesRequest, AppendResult},
};
use prost::Message;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Response, Status, Streaming, transport::Channel};

use super::{convert, flow_control::FlowControl, peer_network::PeerNetwork};
use crate::{
    peer_v1 as wire,
    peer_v1::peer_client::PeerClient,
    raft::{
        SnapshotPolicy,
        adapter::{
            SNAPSHOT_DELAY_FACTOR_MAX, TRANSFER_LOG_ENTRIES_MAX, TypeConfig, with_bytes_max,
        },
        identity::LocalNode,
        liveness::Liveness,
    },
};

pub(super) type CallResult = Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>;

/// How long a commit waits for entries that can announce it to the follower.
const COMMIT_DELAY: Duration = Duration::from_millis(1);

/// How long new entries may wait for more, if the follower is not needed for their commit.
const SPARE_INTERVAL: Duration = Duration::from_millis(20);

/// How many entries a follower may lag before it needs a snapshot. The log never has this many after the last
/// snapshot, so that one helps.
fn lag_max(snapshots: SnapshotPolicy) -> u64 {
    let due = snapshots.entries.saturating_mul(SNAPSHOT_DELAY_FACTOR_MAX);
    due.saturating_add(2 * TRANSFER_LOG_ENTRIES_MAX)
}

pub(super) fn session<'s, S>(
    peer: &'s PeerNetwork,
    mut client: PeerClient<Channel>,
    envelope: wire::Envelope,
    input: S,
    local: Arc<LocalNode>,
) -> BoxStream<'s, CallResult>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    let reply_timeout = local.timing().disk_reply_timeout();
    let lag_max = lag_max(local.config().snapshots);
    let flow = Arc::new(FlowControl::new(local));
    let sent = Arc::new(SentIndexes::default());
    let requests = Requests {
        input: input.fuse(),
        envelope: Some(envelope),
        follower: peer.target,
        flow: Arc::clone(&flow),
        sent: Arc::clone(&sent),
        liveness: Arc::clone(&peer.network.liveness),
        awaited_index: peer.network.awaited_index.subscribe(),
    };
    // hyper polls the requests in another task, which would otherwise wait for the window for ever.
    let ended = CancellationToken::new();
    let messages = requests
        .messages()
        .take_until(ended.clone().cancelled_owned());
    let opening = async move { client.append(messages).await }.boxed();
    let session = Session {
        peer,
        reply_timeout,
        lag_max,
        sent,
        flow,
        state: StreamState::Opening(opening),
        _ended: ended.drop_guard(),
    };
    Box::pin(unfold(session, |mut session| async move {
        let outcome = session.next().await?;
        Some((outcome, session))
    }))
}

/// The requests of one call to a follower.
struct Requests<S> {
    input: Fuse<S>,
    /// Sent with the first message.
    envelope: Option<wire::Envelope>,
    follower: u64,
    flow: Arc<FlowControl>,
    sent: Arc<SentIndexes>,
    liveness: Arc<Liveness>,
    awaited_index: watch::Receiver<u64>,
}

impl<S> Requests<S>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    fn messages(self) -> impl Stream<Item = wire::AppendRequest> + Send + 'static {
        unfold(self, |mut requests| async move {
            let message = requests.next().await?;
            Some((message, requests))
        })
    }

    /// Returns the next message as soon as the window allows it, or later for a spare follower.
    async fn next(&mut self) -> Option<wire::AppendRequest> {
        let sent = self.sent.last.load(Ordering::Relaxed);
        let announced = sent.min(self.sent.committed.load(Ordering::Relaxed));
        if self.envelope.is_none() && self.liveness.is_spare(self.follower, sent) {
            delay(SPARE_INTERVAL, &mut self.awaited_index, announced).await;
        }
        let bytes_max = self.flow.wait_for_window().await;
        let mut request = with_bytes_max(bytes_max, self.input.next()).await?;
        if request.entries.is_empty() {
            tokio::select! {
                biased;
                next = with_bytes_max(bytes_max, self.input.next()) => request = next.unwrap_or(request),
                () = delay(COMMIT_DELAY, &mut self.awaited_index, announced) => {}
            }
        }
        self.sent.record(&request);
        let mut message = convert::encode_append_request(&request);
        message.envelope = self.envelope.take();
        self.flow.on_sent(message.encoded_len());
        Some(message)
    }
}

/// Waits for `time`, or until a caller needs an entry after the last one that the follower can apply.
async fn delay(time: Duration, awaited_index: &mut watch::Receiver<u64>, announced: u64) {
    let _ = tokio::time::timeout(time, awaited_index.wait_for(|index| *index > announced)).await;
}

/// What the requests of a call contained so far.
#[derive(Default)]
struct SentIndexes {
    /// The leader's commit index in the last request.
    committed: AtomicU64,
    /// The highest index of an entry that the follower can have.
    last: AtomicU64,
}

impl SentIndexes {
    fn record(&self, request: &AppendEntriesRequest<TypeConfig>) {
        let committed = request.leader_commit.map_or(0, |id| id.index);
        self.committed.store(committed, Ordering::Relaxed);
        let last = convert::last_index(request).unwrap_or(0);
        self.last.fetch_max(last, Ordering::Relaxed);
    }
}

struct Session<'s> {
    peer: &'s PeerNetwork,
    reply_timeout: Duration,
    lag_max: u64,
    sent: Arc<SentIndexes>,
    flow: Arc<FlowControl>,
    state: StreamState,
    /// Ends the requests of this call.
    _ended: DropGuard,
}

type AppendReplies = Streaming<wire::AppendReply>;

enum StreamState {
    Opening(BoxFuture<'static, Result<Response<AppendReplies>, Status>>),
    Open(Box<AppendReplies>),
    Closed,
}

impl Session<'_> {
    async fn next(&mut self) -> Option<CallResult> {
        while !matches!(self.state, StreamState::Closed) {
            let is_reply_pending = self.flow.has_in_flight();
            let reply = tokio::time::timeout(self.reply_timeout, self.state.reply());
            let reply = self.peer.network.closed.run_until_cancelled(reply).await;
            match reply.unwrap_or_else(|| Ok(Err(convert::stopping_status()))) {
                Ok(Ok(Some(reply))) => {
                    if let Some(time) = self.flow.on_reply() {
                        let liveness = &self.peer.network.liveness;
                        liveness.record_reply_time(self.peer.target, time);
                    }
                    let last = self.sent.last.load(Ordering::Relaxed);
                    let result = self.peer.decode_append_reply(reply, Some(last));
                    return Some(result.and_then(|result| self.check_lag(result)));
                }
                Ok(Ok(None)) => return None,
                Ok(Err(status)) => {
                    self.state = StreamState::Closed;
                    let action = RPCTypes::AppendEntries;
                    let error = self.peer.rpc_error(action, self.reply_timeout, &status);
                    return Some(Err(error));
                }
                Err(_) if is_reply_pending => {
                    self.state = StreamState::Closed;
                    let action = RPCTypes::AppendEntries;
                    return Some(Err(self.peer.timeout_error(action, self.reply_timeout)));
                }
                // No request was in flight when the wait began, so no reply is late.
                Err(_) => {}
            }
        }
        None
    }
}

impl Session<'_> {
    /// Ends the call to a follower that lags too far. openraft then purges the entries that it kept for this
    /// call, and sends a snapshot.
    fn check_lag(&mut self, result: AppendResult<TypeConfig>) -> CallResult {
        let committed = self.sent.committed.load(Ordering::Relaxed);
        if let Ok(Some(stored)) = &result
            && committed.saturating_sub(stored.index) > self.lag_max
        {
            self.state = StreamState::Closed;
            let why = "a follower is so far behind that it needs a snapshot";
            return Err(RPCError::Network(NetworkError::from_string(why)));
        }
        Ok(result)
    }
}

impl StreamState {
    /// Waits for one reply. It can be cancelled and called again without losing a message.
    async fn reply(&mut self) -> Result<Option<wire::AppendReply>, Status> {
        loop {
            match self {
                Self::Opening(opening) => {
                    let replies = opening.await?.into_inner();
                    *self = Self::Open(Box::new(replies));
                }
                Self::Open(replies) => return replies.message().await,
                Self::Closed => return Ok(None),
            }
        }
    }
}
