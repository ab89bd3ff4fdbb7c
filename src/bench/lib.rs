//! Runs loads against a fencepost cluster, and measures them. This is the work behind `fencepost bench`.
//!
//! This crate is internal to the `fencepost` binary, and is published only so that the binary can be installed.
//!
//! Each public module is a scenario with the same three parts: its `Settings`, a function `run`, and a report. `run`
//! takes a [`Fleet`], which has the clients. A serialized report is the JSON output of the command, so its field names
//! are stable. The crate prints nothing, but it listens for Ctrl-C, which ends a run with the results so far.
//!
//! # How it works
//!
//! The load usually runs on the same machine as the nodes, so it must use little CPU time: one thread runs
//! all workers, each call goes directly to the leader over a connection that stays open, and progress is
//! shown only once a second.
//!
//! `load` has the workers that repeat one call, and the window in which their calls count. `stats` and `latency` count
//! these calls, and `usage` finds what they cost. `order` checks that a queue was first come, first served.
//!
//! To add a scenario, add a module here, and one with its arguments and its text report in `src/cli/commands/bench`.

#![expect(
    missing_docs,
    reason = "`fencepost bench --help` explains the flag of each setting, and reports repeat the settings"
)]

pub mod calls;
pub mod churn;
mod error;
pub mod expire;
mod fleet;
pub mod handover;
pub mod hold;
pub mod keep_alive;
mod latency;
mod load;
mod order;
mod progress;
pub mod slots;
mod stats;
mod usage;

pub use error::BenchError;
pub use fleet::Fleet;
pub use latency::LatencySummary;
pub use usage::Usage;
