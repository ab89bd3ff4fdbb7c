//! A node of the fencepost lock service, for embedding in a program or a test.
//!
//! To run a node as a process, use the binary instead: `cargo install --path .` in the repository, then
//! `fencepost serve --help`.
//!
//! ```toml
//! fencepost-server = { path = "../fencepost/src/server" }
//! ```
//!
//! [`node::run`] runs a node until it is asked to shut down.
//!
//! [`store`] keeps data on disk, [`raft`] replicates it, [`api`] implements the gRPC services and
//! [`node`] starts and stops everything.
//!
//! # Effects on your process
//!
//! - On Linux, this crate replaces libc's `sync_file_range` for the whole program with a function that calls `fdatasync`,
//!   because sled's flushes would otherwise not be durable. Your own calls of that function then sync the whole file too.
//! - The store wraps the panic hook when it first opens a directory, so that it can report sled's panics on damaged files as
//!   errors. Your hook does not see those, or any panic on a `sled-io-*` thread. Set your hook before you start a node.

pub mod access;
pub mod api;
pub mod audit;
mod blocking;
pub mod clock;
pub mod config;
pub mod history;
mod leader_tasks;
mod limit;
pub mod node;
mod overload;
pub mod port;
pub mod raft;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;
pub mod store;
pub mod telemetry;
pub mod waits;
mod write_queue;

/// The protocol between the nodes of a cluster. Only [`raft`] uses it.
#[allow(
    missing_docs,
    unreachable_pub,
    clippy::all,
    clippy::pedantic,
    clippy::allow_attributes_without_reason,
    reason = "generated"
)]
#[rustfmt::skip]
#[path = "generated/fencepost.peer.v1.rs"]
pub mod peer_v1;
