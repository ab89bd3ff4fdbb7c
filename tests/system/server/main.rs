//! Nodes in the test process, under load or with deadlines.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test reads clocks to bound its waiting, and a panic is its failure"
)]

#[path = "../../server/cpu.rs"]
mod cpu;
#[allow(dead_code, reason = "tests/server uses the rest")]
#[path = "../../server/metrics.rs"]
mod metrics;
#[path = "../../server/nodes.rs"]
#[allow(dead_code, reason = "tests/server uses the rest")]
mod nodes;
#[path = "../../server/stream.rs"]
#[allow(dead_code, reason = "tests/server uses the rest")]
mod stream;
#[path = "../../server/tls_files.rs"]
mod tls_files;
#[path = "../../server/waiters.rs"]
mod waiters;

mod conformance;
mod connections;
mod expiry;
mod floods;
mod in_flight;
mod memory_limits;
mod probes;
mod shutdown;
mod tls;
mod waiting;
