//! Connections to peers. They are opened when first used, and reopened when they break.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use fencepost_dial::Dialer;
use fencepost_tls::NodeTls;
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};

use super::{
    MESSAGE_BYTES_MAX,
    refusal::{REFUSAL_KEY, Refusal},
};
use crate::{
    peer_v1::peer_client::PeerClient,
    raft::{Clock, RaftConfig},
};

/// HTTP/2 pings detect a connection that a partition has broken, so that it is replaced as soon as the
/// partition heals. TCP's own timeouts grow to minutes.
///
/// Unlike the port, tonic times pings on the real clock. So after a long suspension, this node closes a connection whose ping was
/// in flight, and the calls on it fail. The next call opens a new one, well within the leader's lease.
const PING_INTERVAL: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_secs(2);

/// How often a node connects anew to an address at which the wrong node answers.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(500);

/// Flow control windows for large messages: several of the largest.
const LARGE_WINDOW_BYTES: u32 = 8 << 20;

/// The kinds of traffic. Each has its own connection, so that none delays another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Traffic {
    /// Heartbeats, votes and Hello calls: small and urgent.
    Control,
    Append,
    Snapshot,
    /// Client calls that are forwarded to the leader.
    Forward,
    /// Reports of open waiting calls: up to megabytes.
    Vouch,
    /// Probes that need a full-sized packet. If the path loses it, the whole connection stalls.
    LargeProbe,
    /// One call on a new connection.
    LinkTest,
}

pub(super) struct PeerConnections {
    tls: Option<NodeTls>,
    connect_timeout: Duration,
    clock: Clock,
    channels: Mutex<Channels>,
}

#[derive(Default)]
struct Channels {
    open: BTreeMap<(String, Traffic), Channel>,
    /// When the channels to an address were dropped, if that was recently.
    dropped: BTreeMap<String, Instant>,
    /// The version of the certificates that they use.
    tls_version: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not an address of the form host:port")]
pub(super) struct InvalidAddress(String);

impl PeerConnections {
    pub(super) fn new(config: &RaftConfig) -> Self {
        Self {
            tls: config.tls.clone(),
            connect_timeout: config.timing.connect_timeout(),
            clock: Arc::clone(&config.clock),
            channels: Mutex::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Channels> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until new certificates are in use. Log entries stay on their old connection until the receiver ends it.
    pub(super) async fn replaced(&self) {
        let Some(tls) = &self.tls else {
            return std::future::pending().await;
        };
        let in_use = self.lock().tls_version;
        tls.replaced(in_use).await;
    }

    /// Makes the next calls to `address` use new connections, and so a new lookup of its name. A connection to the wrong
    /// node is healthy, and would otherwise stay open for ever.
    pub(super) fn reconnect(&self, address: &str) {
        let now = (self.clock)();
        let mut channels = self.lock();
        channels
            .dropped
            .retain(|_, at| now < *at + RECONNECT_INTERVAL);
        if !channels.dropped.contains_key(address) {
            channels.dropped.insert(address.to_owned(), now);
            channels.open.retain(|(to, _), _| to != address);
            fencepost_dial::avoid_first_address(address);
        }
    }

    /// Reconnects if the status of a call says that another node or server has answered it.
    pub(super) fn check_receiver(&self, address: &str, status: &Status) {
        let code = status.metadata().get(REFUSAL_KEY);
        let code = code.and_then(|code| code.to_str().ok());
        if code.is_some_and(Refusal::is_wrong_receiver) || status.code() == Code::Unimplemented {
            self.reconnect(address);
        }
    }

    /// Returns a client for one peer. It connects when it is first used.
    pub(super) fn client(
        &self,
        address: &str,
        traffic: Traffic,
    ) -> Result<PeerClient<Channel>, InvalidAddress> {
        let mut channels = self.lock();
        let tls_version = self.tls.as_ref().map_or(0, NodeTls::version);
        if channels.tls_version != tls_version {
            // The old connections close when their calls are done.
            *channels = Channels {
                tls_version,
                ..Channels::default()
            };
        }
        let key = (address.to_owned(), traffic);
        let channel = match channels.open.get(&key) {
            Some(channel) => channel.clone(),
            None => {
                let endpoint = endpoint(address, traffic)?;
                let channel = match &self.tls {
                    Some(tls) => tls.connect_lazy(endpoint, self.connect_timeout),
                    None => Dialer::new(&endpoint, self.connect_timeout).connect_lazy(&endpoint),
                };
                if traffic != Traffic::LinkTest {
                    channels.open.insert(key, channel.clone());
                }
                channel
            }
        };
        Ok(PeerClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
}

fn endpoint(address: &str, traffic: Traffic) -> Result<Endpoint, InvalidAddress> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(|_| InvalidAddress(address.to_owned()))?
        .tcp_nodelay(true)
        .http2_keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        // Replies that cross with cancelled calls must not close the connection, which other calls use.
        .http2_max_local_error_reset_streams(None);
    Ok(match traffic {
        Traffic::Control | Traffic::LargeProbe | Traffic::LinkTest => endpoint,
        Traffic::Append | Traffic::Snapshot | Traffic::Forward | Traffic::Vouch => endpoint
            .initial_stream_window_size(LARGE_WINDOW_BYTES)
            .initial_connection_window_size(LARGE_WINDOW_BYTES),
    })
}
