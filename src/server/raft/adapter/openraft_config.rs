//! The settings of openraft, with their reasons.

use std::time::Duration;

use openraft::{Config, ConfigError, SnapshotPolicy};

use crate::raft::{FatalError, FatalKind, RaftConfig};

/// Most entries in one message to a follower. [`super::log::APPEND_BYTES_MAX`] limits the bytes.
const APPEND_ENTRIES_MAX: u64 = 4_096;

/// Most entries kept in the log behind a snapshot, for followers that were briefly down.
const ENTRIES_KEPT_MAX: u64 = 10_000;

/// Entries purged from the log at a time. Each purge is a write.
const PURGE_ENTRIES: u64 = 1_000;

/// Commits that may wait for the state machine before openraft stops sending heartbeats. A busy leader whose audit log
/// stalls needs room for those until it has handed over.
const APPLY_QUEUE_MAX: u64 = 1 << 16;

pub(in crate::raft) fn openraft_config(config: &RaftConfig) -> Result<Config, FatalError> {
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
        // A restarted leader would campaign at once, without pre-votes and before the check below.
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
    settings
        .validate()
        .map_err(|error| invalid_settings(&error))
}

pub(in crate::raft) fn invalid_settings(error: &ConfigError) -> FatalError {
    FatalError {
        kind: FatalKind::Raft,
        message: format!("Raft cannot run with this timing: {error}"),
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
