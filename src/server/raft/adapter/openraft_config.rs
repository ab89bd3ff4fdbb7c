//! The settings of openraft and of the peer port, with their reasons.

use std::time::Duration;

use fencepost_core::limits::PEERS_BYTES_MAX;
use openraft::{Config, SnapshotPolicy};

use crate::port::{self, BudgetLimits, ConnectionTimeouts, Http2Settings};

use super::{FatalError, FatalKind, RaftConfig, log::APPEND_BYTES_MAX};

/// Most entries in one message to a follower. [`APPEND_BYTES_MAX`] limits the bytes.
const APPEND_ENTRIES_MAX: u64 = 4_096;

/// Most entries kept in the log behind a snapshot, for followers that were briefly down.
const ENTRIES_KEPT_MAX: u64 = 10_000;

/// Entries purged from the log at a time. Each purge is a write.
const PURGE_ENTRIES: u64 = 1_000;

/// Connections at the peer port. A member has a handful, and a returning node may open new ones before its
/// old ones have timed out.
pub(super) const PEER_CONNECTIONS_MAX: usize = 128;

/// How the peer port serves HTTP/2. A message is read before its sender is known, so these limits also bound
/// the memory that a non-member can use: 288 MiB at most (docs/limits.md, "Memory").
pub(super) const PEER_HTTP2: Http2Settings = Http2Settings {
    // A peer starts with the HTTP/2 preface and a SETTINGS frame.
    timeouts: ConnectionTimeouts::Handshake {
        bytes: 24 + 9,
        timeout: Duration::from_secs(5),
        // Only members may keep a connection open.
        idle_max: Duration::ZERO,
    },
    // Each forwarded client call has a stream.
    streams_max: 4_096,
    streaming_methods: &["Append", "Snapshot"],
    // A peer may cancel many client calls at once, and must not lose the others with them.
    pending_resets_max: 1_024,
    stream_window_bytes: WINDOW_BYTES,
    connection_window_bytes: WINDOW_BYTES,
    // Our headers have a few hundred bytes.
    headers_bytes_max: 4 << 10,
    ping_interval: Duration::from_secs(1),
    ping_timeout: Duration::from_secs(2),
    budget: BudgetLimits {
        shared_bytes: 128 << 20,
        connection_bytes: PEER_BYTES,
        stall_timeout: Duration::from_secs(30),
        stall_timeout_when_low: Duration::from_secs(5),
    },
};

const _: () = assert!(port::lists_all_streaming_methods(
    PEER_HTTP2.streaming_methods,
    include_bytes!("../../generated/fencepost.peer.v1.binpb")
));

/// Flow control windows of incoming streams: the size of the largest message.
const WINDOW_BYTES: u32 = 4 << 20;

/// Memory reserved for each connection: a full append message, so that non-members cannot delay a follower.
const PEER_BYTES: usize = APPEND_BYTES_MAX + (256 << 10);

const _: () = assert!(
    (PEER_HTTP2.budget.shared_bytes + PEER_CONNECTIONS_MAX * PEER_BYTES) as u64 <= PEERS_BYTES_MAX
);

/// Commits that may wait for the state machine before openraft stops sending heartbeats. A busy leader whose audit log
/// stalls needs room for those until it has handed over.
const APPLY_QUEUE_MAX: u64 = 1 << 16;

pub(super) fn openraft_config(config: &RaftConfig) -> Result<Config, FatalError> {
    let timing = config.timing;
    let election_max = millis(timing.election_max);
    let settings = Config {
        cluster_name: config.issuer.to_string(),
        heartbeat_interval: millis(timing.heartbeat),
        election_timeout_min: millis(timing.election_min),
        election_timeout_max: election_max,
        max_payload_entries: APPEND_ENTRIES_MAX,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshots.entries),
        max_in_snapshot_log_to_keep: (config.snapshots.entries / 4).min(ENTRIES_KEPT_MAX),
        purge_batch_size: PURGE_ENTRIES.min(config.snapshots.entries / 4).max(1),
        // Prevents a returning node from deposing a healthy leader.
        enable_pre_vote: Some(true),
        // A restarted leader has forgotten its promises, so it needs votes like any other node.
        enable_leader_restore: Some(false),
        // A leader without a quorum stops sending for long enough that the others can elect a new one, even
        // if it still reaches some of them (openraft#2080).
        quorum_loss_probe_interval: Some(election_max * 2),
        // A follower that lacks committed entries retires itself. One that lacks others receives them again.
        allow_log_reversion: Some(true),
        // A starting node first checks whether it lacks entries: see `bootstrap`.
        enable_elect: false,
        state_machine_channel_size: Some(APPLY_QUEUE_MAX),
        ..Config::default()
    };
    settings.validate().map_err(|error| FatalError {
        kind: FatalKind::Raft,
        message: format!("Raft cannot run with this timing: {error}"),
    })
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
