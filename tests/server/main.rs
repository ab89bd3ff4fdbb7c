//! Tests a node as its callers and operators see it: in the test process, over loopback, through its ports.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test reads clocks to bound its waiting, and a panic is its failure"
)]

mod access;
mod access_tokens;
mod audit_rotation;
mod caller_limits;
mod config_fields;
mod cpu;
mod examples;
mod expiry;
mod finalizing;
mod forwarding;
mod grants;
mod invalid_inputs;
mod json_api;
mod lock_ages;
mod metrics;
#[allow(dead_code, reason = "tests/system uses the rest")]
mod nodes;
mod past_grants;
mod pipeline;
mod refusals;
mod register;
mod revocations;
mod serve;
mod shared_locks;
mod stalled_output;
mod stream;
mod tickets;
#[allow(dead_code, reason = "tests/system uses the rest")]
mod tls_files;
#[allow(dead_code, reason = "tests/system uses the rest")]
mod waiters;
mod waiting;
mod watch;
