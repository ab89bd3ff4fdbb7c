//! A member whose replies a test decides.

use fencepost_server::peer_v1::{
    AppendReply, AppendRequest, AttendReply, AttendRequest, Ballot, ForwardReply, ForwardRequest,
    HelloReply, HelloRequest, LogId, SnapshotReply, SnapshotRequest, Stored, TransferLeaderReply,
    TransferLeaderRequest, VoteReply, VoteRequest, VouchReply, VouchRequest,
    append_reply::Outcome,
    peer_server::{Peer, PeerServer},
};
use futures_util::stream::BoxStream;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinHandle,
};
use tonic::{
    Request, Response, Streaming,
    transport::{Error, Server},
};

/// A server at a member's address that answers appends and snapshots as a test says. Its other replies contain impossible terms.
pub(crate) struct ScriptedPeer<F> {
    append: F,
    snapshots: mpsc::UnboundedSender<SnapshotCall>,
}

/// A call that waits for its stream of replies.
pub(crate) struct SnapshotCall {
    pub(crate) parts: Streaming<SnapshotRequest>,
    pub(crate) response: oneshot::Sender<Replies<SnapshotReply>>,
}

pub(crate) const IMPOSSIBLE: Ballot = Ballot {
    term: u64::MAX,
    node_id: 3,
    committed: false,
};

type Reply<T> = Result<Response<T>, tonic::Status>;
pub(crate) type Replies<T> = BoxStream<'static, Result<T, tonic::Status>>;

/// The reply of a follower whose log is stored up to this entry.
pub(crate) fn stored(last: Option<LogId>) -> AppendReply {
    AppendReply {
        outcome: Some(Outcome::Stored(Stored { last })),
        ..AppendReply::default()
    }
}

fn unimplemented<T>() -> Reply<T> {
    Err(tonic::Status::unimplemented("not part of this test"))
}

impl<F> ScriptedPeer<F>
where
    F: Fn(Streaming<AppendRequest>) -> Replies<AppendReply> + Send + Sync + 'static,
{
    pub(crate) fn start(address: &str, append: F) -> JoinHandle<Result<(), Error>> {
        Self::with_snapshots(address, append, mpsc::unbounded_channel().0)
    }

    pub(crate) fn with_snapshots(
        address: &str,
        append: F,
        snapshots: mpsc::UnboundedSender<SnapshotCall>,
    ) -> JoinHandle<Result<(), Error>> {
        let service = PeerServer::new(Self { append, snapshots });
        let server = Server::builder().add_service(service);
        tokio::spawn(server.serve(address.parse().unwrap()))
    }
}

#[tonic::async_trait]
impl<F> Peer for ScriptedPeer<F>
where
    F: Fn(Streaming<AppendRequest>) -> Replies<AppendReply> + Send + Sync + 'static,
{
    type AppendStream = Replies<AppendReply>;
    type AttendStream = Replies<AttendReply>;
    type SnapshotStream = Replies<SnapshotReply>;

    async fn hello(&self, _: Request<HelloRequest>) -> Reply<HelloReply> {
        unimplemented()
    }

    async fn append(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Reply<Replies<AppendReply>> {
        Ok(Response::new((self.append)(request.into_inner())))
    }

    async fn heartbeat(&self, _: Request<AppendRequest>) -> Reply<AppendReply> {
        Ok(Response::new(AppendReply {
            outcome: Some(Outcome::Higher(IMPOSSIBLE)),
            clock_us: 1,
            ..AppendReply::default()
        }))
    }

    async fn vote(&self, _: Request<VoteRequest>) -> Reply<VoteReply> {
        Ok(Response::new(VoteReply {
            ballot: Some(IMPOSSIBLE),
            ..VoteReply::default()
        }))
    }

    async fn attend(&self, _: Request<AttendRequest>) -> Reply<Replies<AttendReply>> {
        unimplemented()
    }

    async fn transfer_leader(
        &self,
        _: Request<TransferLeaderRequest>,
    ) -> Reply<TransferLeaderReply> {
        unimplemented()
    }

    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotRequest>>,
    ) -> Reply<Replies<SnapshotReply>> {
        let parts = request.into_inner();
        let (response, replies) = oneshot::channel();
        drop(self.snapshots.send(SnapshotCall { parts, response }));
        replies
            .await
            .map(Response::new)
            .or_else(|_| unimplemented())
    }

    async fn forward(&self, _: Request<ForwardRequest>) -> Reply<ForwardReply> {
        unimplemented()
    }

    async fn vouch(&self, _: Request<VouchRequest>) -> Reply<VouchReply> {
        unimplemented()
    }
}
