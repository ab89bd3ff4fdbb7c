//! Tests of the state machine: golden scripts, random commands compared with a naive oracle, planted bugs
//! that the oracle must catch, deadlines across restarts, golden bytes, and single guarantees.
//!
//! `UPDATE_GOLDENFILES=1` rewrites the expected output in `scripts/`; review the difference.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests need a starting instant, and fail by panicking"
)]

mod against_oracle;
mod bytes;
mod callers;
mod command_generator;
mod deadlines;
mod edited_snapshots;
mod fixture;
mod forecast;
mod golden;
mod late_copies;
mod lease_clock;
mod memory;
mod names;
mod oracle;
mod planted_bugs;
mod queues;
mod random_log;
mod register;
mod request_ids;
mod samples;
mod snapshots;
mod text;
mod tokens;
