//! Raft: forming a cluster, membership, failover, snapshots, and openraft's storage test suite.
//!
//! The nodes run in this process, on loopback ports, each with its own runtime. Dropping the runtime acts like
//! kill -9. The disks are values that outlive the nodes.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod bootstrap;
mod broken_calls;
mod churn;
mod conformance;
mod copies;
mod elections;
mod hanging_disks;
mod harness;
mod identity;
mod invalid_input;
mod membership;
mod moves;
mod open_calls;
mod proposals;
mod scripted_peer;
mod slow;
mod snapshots;
mod tokens;
