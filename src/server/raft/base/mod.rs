//! The types that all groups share. Most are also the interface between `raft` and the rest of the server.
//!
//! - The server passes in a configuration (`config`), observers of applied entries (`sink`), and handlers for the calls of
//!   other nodes that are not part of Raft (`handlers`). The timeouts of calls follow from its `Timing` (`timeouts`).
//! - It gets back the status (`status`), the members (`membership`) and errors (`error`). Each error says whether the
//!   operation may have had an effect, because the caller's retry depends on that.
//! - A node stops in two steps. Any group may set the `ShutdownReason`. The server waits for that, and then calls
//!   `RaftNode::shutdown`, which ends the `Tasks`.
//!
//! Nothing here uses openraft or another group. Start with `config`.

pub(super) mod config;
pub(super) mod error;
pub(super) mod handlers;
pub(super) mod membership;
mod shutdown_reason;
pub(super) mod sink;
pub(super) mod status;
mod tasks;
mod timeouts;

pub(super) use config::format_peers;
pub(super) use error::{refusal, unknown_outcome};
pub(super) use handlers::{decode_open_calls, encode_open_calls};
pub(super) use membership::{NodeRecords, is_majority};
pub(super) use shutdown_reason::ShutdownReason;
pub(super) use tasks::Tasks;
