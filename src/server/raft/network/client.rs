//! openraft's network traits, implemented as calls to a peer.

use std::{
    future::{Future, ready},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};
use openraft::{
    RPCTypes, RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{Backoff, RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError,
        TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};

use super::{
    Network,
    append::{self, CallResult},
    connections::Traffic,
    convert,
    peer_network::{NetworkPurpose, PeerNetwork, address_changes},
    snapshot,
};
use crate::{
    peer_v1 as wire,
    raft::{
        NodeRecord,
        adapter::{NO_NODE, SnapshotContent, TypeConfig, Vote},
        liveness::HeartbeatReply,
    },
};

/// Delays before an unreachable peer is tried again. They are short: a node that comes back should be part of
/// the quorum immediately, and a refused connection costs little.
const BACKOFF_MS: [u64; 3] = [50, 100, 200];

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &NodeRecord) -> PeerNetwork {
        self.peer_network(target, node, NetworkPurpose::Log)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &NodeRecord) -> PeerNetwork {
        self.peer_network(target, node, NetworkPurpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &NodeRecord) -> PeerNetwork {
        self.peer_network(target, node, NetworkPurpose::Snapshot)
    }
}

impl PeerNetwork {
    /// Opens an append call, which fails instead of sending the entry that changes the peer's address.
    fn append_session(
        &self,
        input: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    ) -> Result<BoxStream<'_, CallResult>, RPCError<TypeConfig>> {
        let (envelope, address) = (self.envelope()?, self.address()?);
        let client = self.client_at(&address, Traffic::Append)?;
        let (local, target) = (Arc::clone(&self.network.local), self.target);
        let has_moved = Arc::new(AtomicBool::new(false));
        let addresses = Arc::clone(&self.network.addresses);
        let detected = Arc::clone(&has_moved);
        let input = input.take_while(move |request| {
            let may_send = addresses.may_send(request, target, &address);
            detected.store(!may_send, Ordering::Relaxed);
            ready(may_send)
        });
        let failure = stream::once(ready(())).filter_map(move |()| {
            ready(
                has_moved
                    .load(Ordering::Relaxed)
                    .then(|| Err(address_changes())),
            )
        });
        let replies = append::session(self, client, envelope, input, local);
        Ok(replies.chain(failure).boxed())
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = SnapshotContent;

    /// Appends without a stream. Only heartbeats use this.
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> CallResult {
        let mut message = convert::encode_append_request(&request);
        message.envelope = Some(self.envelope()?);
        let mut client = self.client(Traffic::Control)?;
        let liveness = &self.network.liveness;
        let rank = liveness.succession().rank_of(self.target);
        message.election_rank = rank.map(|rank| rank.number);
        message.is_outranked = rank.is_some_and(|rank| rank.is_outranked);
        let sent = self.network.local.now().into_std();
        let round = liveness.round();
        let call = client.heartbeat(message);
        let reply = self
            .call(
                RPCTypes::AppendEntries,
                self.timing().heartbeat_timeout(),
                call,
            )
            .await?;
        liveness.record_clock(self.target, reply.clock_us, sent);
        let heard = HeartbeatReply::new(request.vote.leader_id.term, round, &reply);
        let result = self.decode_append_reply(reply, convert::last_index(&request))?;
        if !matches!(result, Err(AppendError::HigherVote(_))) {
            liveness.record_heartbeat_reply(self.target, heard);
        }
        Ok(result)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> futures_util::future::BoxFuture<'s, Result<BoxStream<'s, CallResult>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        if self.purpose == NetworkPurpose::Heartbeat {
            return stream_append_sequential(self, input, option);
        }
        Box::pin(async move { self.append_session(input) })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, false, self.timing().disk_reply_timeout())
            .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let delay = self.network.liveness.pre_vote_delay();
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        if self.network.disk.is_backing_off() || self.network.disk.is_stuck() {
            self.network.disk.review_backoff().await;
            let why = "this node waits for its disk, or for the result of the last election";
            return Err(RPCError::Unreachable(Unreachable::from_string(why)));
        }
        self.request_vote(request, true, self.timing().pre_vote_timeout())
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<TypeConfig, SnapshotContent>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let envelope = self.envelope()?;
        let client = self.client(Traffic::Snapshot)?;
        let local = Arc::clone(&self.network.local);
        let _transfer = self.network.outgoing_snapshots.token();
        tokio::select! {
            sent = snapshot::send(self, client, envelope, vote, snapshot, local) => sent,
            closed = cancel => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        // A leader that has removed itself hands over by a rule of openraft, which compares only the logs.
        let liveness = &self.network.liveness;
        let to = liveness.successor_after_removal();
        let to = to.unwrap_or(*request.to_node_id());
        let sync_ms = liveness.follower_sync_ms(to);
        if to != NO_NODE {
            self.network.disk.back_off_for_transfer(sync_ms);
        }
        let message = wire::TransferLeaderRequest {
            sync_ms,
            envelope: Some(self.envelope()?),
            leader: Some(convert::encode_vote(request.from_leader())),
            to,
            last: request
                .last_log_id()
                .copied()
                .map(convert::encode_raft_log_id),
        };
        let mut client = self.client(Traffic::Control)?;
        let call = client.transfer_leader(message);
        let reply = self
            .call(
                RPCTypes::TransferLeader,
                self.timing().disk_reply_timeout(),
                call,
            )
            .await?;
        if let Some(higher) = reply.higher {
            let actual = self.decode_vote(Some(higher))?;
            let expected = *request.from_leader();
            return Ok(Err(TransferLeaderError::VoteChanged { expected, actual }));
        }
        if reply.behind {
            let expected = request.last_log_id().copied();
            let actual = reply.stored.map(convert::decode_log_id);
            return Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual }));
        }
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS[BACKOFF_MS.len() - 1];
        let delays = BACKOFF_MS.into_iter().chain(std::iter::repeat(last));
        Some(Backoff::new(delays.map(Duration::from_millis)))
    }
}
