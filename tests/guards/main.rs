//! The guards: each behaviour is tested on each guard that has it.
//!
//! `tests/system` compiles these files with the feature `system`, which adds the tests that need PostgreSQL, MariaDB or Redis.
#![cfg_attr(
    not(feature = "system"),
    allow(unused, reason = "the other build uses it")
)]
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test reads clocks to bound its waiting, and a panic is its failure"
)]

mod conformance;
mod context;
#[cfg(feature = "system")]
mod dedicated_servers;
mod ended_runtimes;
mod enforcement;
mod fenced;
mod files;
mod fixtures;
mod foreign;
mod frozen;
mod http;
mod issuer_table;
mod job_queue;
mod memory;
mod model;
mod objects;
#[cfg(feature = "system")]
mod private_servers;
mod promise;
#[cfg(feature = "system")]
mod redis;
#[cfg(feature = "system")]
mod redis_page;
mod sql;
mod stores;
mod unfenced;
mod watched;
