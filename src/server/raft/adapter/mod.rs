//! What openraft needs from its application, except for the network: a log and a state machine.
//!
//! An entry passes through the files in this order:
//!
//! 1. `types` tells openraft what an entry contains. A command is opaque bytes until it is applied.
//! 2. `log` writes it to the store, in the format of `encoding`. openraft learns of the write only when it is durable.
//! 3. `state_machine` applies it when it is committed, passes it to the sinks, and only then returns the outcome.
//! 4. `snapshot` saves the state now and then, so that openraft can purge the entry. `triggers` asks for that.
//!
//! The stored and sent bytes are ours. No type of openraft is serialized, so a new version of it changes no data directory.
//!
//! `openraft_config` has openraft's settings, with their reasons. `metrics` reads its state. `runtime` gives it a clock that
//! skips suspensions. `floor_gate` is here because the log is the first to see a leader's token floor.
//!
//! Start with `log`. The public items exist only for openraft's conformance suite.

mod encoding;
mod floor_gate;
mod log;
mod metrics;
mod openraft_config;
mod runtime;
mod snapshot;
pub(super) mod state_machine;
mod triggers;
mod types;

pub use log::LogStore;
pub use state_machine::{StateMachine, StateMachineParts};
pub use types::{Proposal, Reply, TypeConfig};

pub(super) use encoding::{
    DecodeError, SnapshotHeader, check_payload, command_prefix, decode_payload, encode_payload,
    stored_command,
};
pub(super) use floor_gate::{FloorGate, needs_floor};
pub(super) use log::{APPEND_BYTES_MAX, with_bytes_max};
pub(super) use metrics::{
    SharedMetrics, latest_members, leader_of_saved_term, matched, peer_addresses,
};
pub(super) use openraft_config::{invalid_settings, openraft_config};
pub(super) use snapshot::SnapshotContent;
pub(super) use state_machine::{Raft, SNAPSHOT_DELAY_FACTOR_MAX, TRANSFER_LOG_ENTRIES_MAX};
pub(super) use triggers::trigger_snapshots;
pub(super) use types::{
    Entry, EntryPayload, NO_NODE, ProposalPermit, ProposalResponder, RaftLogId, RaftMembership,
    Vote, to_log_id, to_raft_log_id,
};
