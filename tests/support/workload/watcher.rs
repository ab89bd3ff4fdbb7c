//! A watcher that follows a prefix from its first cursor, and continues at another node when a
//! stream ends, and also at random times.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::{
    Cursor, WatchEventKind, WatchRequest, WatchResponse, watch_request::What,
};
use tonic::{Code, Status, Streaming};

use crate::{
    history::watches::{ObservedEvent, WatchMessage, WatchRecord},
    nodes::client::NodeClient,
    rng::Rng,
};

use super::client::RunState;

/// The longest time without a message. Progress messages count, so a node that is silent for longer has stopped.
const MESSAGE_TIMEOUT: Duration = Duration::from_millis(900);

/// The history counts as lost after this many refusals without a stream in between.
const REFUSALS_MAX: usize = 50;

const PROGRESS_MS: u32 = 200;

/// The shortest and the longest time for which the watcher reads one stream.
const STREAM_DURATION_MS: (u64, u64) = (500, 6_000);

pub struct Watcher {
    pub nodes: Vec<NodeClient>,
    pub rng: Rng,
    pub cluster_id: String,
    pub record: WatchRecord,
    streams: u32,
}

impl Watcher {
    /// Creates a watcher of `prefix` that starts after the index `start_index`.
    pub fn new(
        watcher: u32,
        nodes: Vec<NodeClient>,
        mut rng: Rng,
        prefix: &str,
        (cluster_id, start_index): (String, u64),
    ) -> Self {
        let record = WatchRecord {
            watcher,
            prefix: prefix.into(),
            includes_renewals: watcher.is_multiple_of(2),
            includes_pending_revocations: rng.percent(50),
            start_index,
            ..WatchRecord::default()
        };
        Self {
            nodes,
            rng,
            cluster_id,
            record,
            streams: 0,
        }
    }

    /// Watches until the last index of the run, or until the requested history is no longer available.
    pub async fn follow(mut self, state: RunState) -> WatchRecord {
        let mut node = usize::try_from(self.record.watcher).unwrap() % self.nodes.len();
        let mut refusals = 0;
        while !self.is_done(&state) {
            let stream = match self.open(node).await {
                Ok(stream) => stream,
                Err(status) => {
                    // A node that has restarted lacks the history, but another one may have it.
                    refusals += usize::from(status.code() == Code::OutOfRange);
                    self.record.history_lost = refusals >= REFUSALS_MAX;
                    node = self.next_node(node).await;
                    continue;
                }
            };
            refusals = 0;
            self.streams += 1;
            if let Err(status) = self.read(node, stream, &state).await
                && status.code() == Code::OutOfRange
            {
                self.record.history_lost = true;
            }
            node = self.next_node(node).await;
        }
        self.record
    }

    fn is_done(&self, state: &RunState) -> bool {
        let last = state.last_index.load(Ordering::Relaxed);
        self.record.history_lost || (last > 0 && self.record.last_cursor() >= last)
    }

    async fn open(&self, node: usize) -> Result<Streaming<WatchResponse>, Status> {
        let request = WatchRequest {
            what: Some(What::Prefix(self.record.prefix.clone())),
            after: Some(Cursor {
                cluster_id: self.cluster_id.clone(),
                index: self.record.last_cursor(),
            }),
            renewals: self.record.includes_renewals,
            pending_revocations: self.record.includes_pending_revocations,
            progress_ms: PROGRESS_MS,
        };
        self.nodes[node].watch(request).await
    }

    /// Reads a stream until it ends, is silent for too long, or the time for this stream is over.
    async fn read(
        &mut self,
        node: usize,
        mut stream: Streaming<WatchResponse>,
        state: &RunState,
    ) -> Result<(), Status> {
        let end = self.rng.millis(STREAM_DURATION_MS.0, STREAM_DURATION_MS.1);
        let end = tokio::time::Instant::now() + end;
        while tokio::time::Instant::now() < end && !self.is_done(state) {
            let Ok(message) = tokio::time::timeout(MESSAGE_TIMEOUT, stream.message()).await else {
                return Ok(());
            };
            let Some(message) = message? else {
                return Ok(());
            };
            let message = WatchMessage {
                node: node as u64 + 1,
                stream: self.streams,
                cursor: message.cursor.map_or(0, |cursor| cursor.index),
                events: message.events.into_iter().map(to_observed).collect(),
            };
            self.record.messages.push(message);
        }
        Ok(())
    }

    async fn next_node(&mut self, node: usize) -> usize {
        tokio::time::sleep(self.rng.millis(10, 60)).await;
        (node + 1) % self.nodes.len()
    }
}

/// Converts an event of the protocol to the names of the audit log.
pub(crate) fn to_observed(event: fencepost_proto::v1::WatchEvent) -> ObservedEvent {
    use WatchEventKind as Kind;
    let kind = match event.kind() {
        Kind::Granted => "granted",
        Kind::Renewed => "renewed",
        Kind::Released => "released",
        Kind::Expired => "expired",
        Kind::Revoked => "revoked",
        Kind::RevocationPending => "revocation_pending",
        Kind::Superseded => "superseded",
        Kind::Queued => "queued",
        Kind::Withdrawn => "left: withdrawn",
        Kind::WaitedOut => "left: waited_out",
        Kind::PlaceSuperseded => "left: superseded",
        Kind::Detached => "left: detached",
        Kind::Unspecified => "unspecified",
    };
    ObservedEvent {
        kind: kind.into(),
        resource: event.resource,
        holder: event.holder,
        token: event.token.map_or(0, |token| token.value),
        position: event.position,
        lease_ms: event.lease_ms,
        after_wait: event.after_wait,
    }
}
