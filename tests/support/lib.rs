//! What the tests and benchmarks of all crates share.
//!
//! [`databases`], `disk`, [`names`], [`python`] and [`nodes::network`] need more than Rust and a C compiler, and panic
//! if it is missing. Tests that use them belong to `tests/system`.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]
#![allow(missing_docs, reason = "only the tests of this workspace use it")]

pub mod binary;
pub mod checks;
pub mod databases;
#[cfg(feature = "system")]
pub mod disk;
pub mod fake;
pub mod history;
pub mod http2;
pub mod http_caller;
pub mod https;
pub mod json_api;
pub mod last_release;
pub mod library_locks;
pub mod markdown;
pub mod names;
pub mod nodes;
pub mod ports;
pub mod preload;
pub mod process;
pub mod proxied_calls;
pub mod proxy;
pub mod python;
pub mod releases;
pub mod rng;
pub mod running;
pub mod scratch;
pub mod size;
pub mod stacks;
pub mod stream_proxy;
pub mod test_client;
pub mod waiting;
pub mod workload;
