//! The guards: each behaviour is tested on each guard that has it.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a test reads clocks to bound its waiting, and a panic is its failure"
)]

mod conformance;
mod context;
mod dedicated_servers;
mod ended_runtimes;
mod enforcement;
mod fenced;
mod files;
mod fixtures;
mod foreign;
mod http;
mod issuer_table;
mod job_queue;
mod memory;
mod model;
mod objects;
mod private_servers;
mod promise;
mod redis;
mod redis_page;
mod sql;
mod stores;
mod unfenced;
mod watched;
