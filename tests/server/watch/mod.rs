//! Watches report every event once and in order, from any cursor and at any node, or end with an error.

mod ending;
mod events;
mod lost_history;
mod queue_events;
mod unread;

use std::time::Duration;

use fencepost_proto::v1::{
    self, WatchEventKind as Kind, issuer_client::IssuerClient, watch_request::What,
};
use fencepost_testing::proxy::Proxy;
use tonic::{Status, Streaming, transport::Channel};

use crate::nodes::{Nodes, acquire, expect_granted, value};

pub(crate) const TTL: u64 = 60_000;

/// How long a message may take.
const TIMEOUT: Duration = Duration::from_secs(30);

/// An event as the tests compare it: log index, kind, resource and token value.
pub(crate) type EventSummary = (u64, Kind, String, u64);

pub(crate) struct Watch {
    stream: Streaming<v1::WatchResponse>,
}

/// A watch of all events from now on.
pub(crate) fn watch_all() -> v1::WatchRequest {
    v1::WatchRequest {
        what: Some(What::Prefix(String::new())),
        ..v1::WatchRequest::default()
    }
}

pub(crate) fn watch_after(cursor: v1::Cursor) -> v1::WatchRequest {
    v1::WatchRequest {
        after: Some(cursor),
        ..watch_all()
    }
}

impl Watch {
    /// Opens a watch and reads the message that says where it starts.
    pub(crate) async fn open(
        mut issuer: IssuerClient<Channel>,
        request: v1::WatchRequest,
    ) -> (Self, v1::Cursor) {
        let stream = issuer.watch(request).await.unwrap().into_inner();
        let mut watch = Watch { stream };
        let first = watch.message().await.unwrap();
        assert!(
            first.events.is_empty(),
            "the first message is a mark: {first:?}"
        );
        (watch, first.cursor.unwrap())
    }

    /// Returns the next message, or the status that ends the watch.
    pub(crate) async fn message(&mut self) -> Result<v1::WatchResponse, Status> {
        let message = tokio::time::timeout(TIMEOUT, self.stream.message()).await;
        Ok(message
            .expect("a message, or an end")?
            .expect("a watch ends with a status"))
    }

    /// Returns the next message with events. Progress marks are skipped, and do not extend the timeout.
    async fn next_with_events(&mut self) -> v1::WatchResponse {
        let message = async {
            loop {
                let message = self.message().await.unwrap();
                if !message.events.is_empty() {
                    return message;
                }
            }
        };
        let message = tokio::time::timeout(TIMEOUT, message).await;
        message.expect("an event arrives")
    }

    pub(crate) async fn events(&mut self) -> Vec<EventSummary> {
        summaries(&self.next_with_events().await)
    }

    /// Returns the events of the next log entry that has any.
    pub(crate) async fn next_entry(&mut self) -> Vec<v1::WatchEvent> {
        self.next_with_events().await.events
    }

    /// Reads at least `count` events.
    pub(crate) async fn read_events(&mut self, count: usize) -> Vec<EventSummary> {
        let mut events = Vec::new();
        while events.len() < count {
            events.extend(self.events().await);
        }
        events
    }

    /// Reads until the watch ends.
    pub(crate) async fn end(&mut self) -> (Vec<EventSummary>, v1::Cursor, Status) {
        let (mut events, mut cursor) = (Vec::new(), v1::Cursor::default());
        let end = async {
            loop {
                match self.message().await {
                    Ok(message) => {
                        events.extend(summaries(&message));
                        cursor = message.cursor.unwrap();
                    }
                    Err(status) => return status,
                }
            }
        };
        let status = tokio::time::timeout(TIMEOUT, end).await;
        (events, cursor, status.expect("the watch ends"))
    }
}

pub(crate) fn summaries(message: &v1::WatchResponse) -> Vec<EventSummary> {
    let index = message.cursor.as_ref().unwrap().index;
    let one = |event: &v1::WatchEvent| {
        let token = event.token.as_ref().map_or(0, |token| token.value);
        (index, event.kind(), event.resource.clone(), token)
    };
    message.events.iter().map(one).collect()
}

/// Releases a grant.
pub(crate) async fn release(issuer: &mut IssuerClient<Channel>, resource: &str, token: u64) {
    let request = v1::ReleaseRequest {
        resource: resource.to_owned(),
        holder: "h".to_owned(),
        token,
    };
    issuer.release(request).await.unwrap();
}

/// Acquires and releases a resource, and returns the token.
pub(crate) async fn acquire_and_release(issuer: &mut IssuerClient<Channel>, resource: &str) -> u64 {
    let grant = expect_granted(issuer, acquire(resource, "h", TTL)).await;
    let token = value(grant.token.as_ref());
    release(issuer, resource, token).await;
    token
}

/// Three nodes. The third one receives messages of the others through a `Proxy`. With `never_elects` it
/// does not become a candidate within a test.
pub(crate) async fn nodes_behind_a_proxy(never_elects: bool) -> (Nodes, Proxy) {
    let mut nodes = Nodes::prepare(3);
    let direct = nodes.flag(2, "peer-listen").to_owned();
    let proxy = Proxy::start(&direct);
    for n in 0..3 {
        let peers = nodes
            .flag(n, "peers")
            .replace(&direct, &proxy.address().to_string());
        nodes.set(n, "peers", &peers);
        nodes.set(n, "snapshot-entries", "100");
    }
    if never_elects {
        nodes.set(2, "election-min", "30s");
        nodes.set(2, "election-max", "60s");
    }
    for n in 0..3 {
        nodes.run(n).await.unwrap();
    }
    assert_ne!(
        nodes.leader().await,
        2,
        "the founding node leads, or its neighbour"
    );
    // The leader confirms a new caller by calling it back, which fails once the proxy is cut.
    nodes
        .issuer(2)
        .inspect(crate::nodes::inspect("r"))
        .await
        .unwrap();
    (nodes, proxy)
}

/// Returns the last index that a node has applied.
pub(crate) fn applied(nodes: &Nodes, n: usize) -> u64 {
    nodes
        .node(n)
        .raft()
        .status()
        .applied
        .map_or(0, |at| at.index)
}
