//! Whole clusters with their clients in one thread, on simulated time. `tests/VERIFICATION.md` says how to use it.

#![cfg(all(target_os = "linux", target_env = "gnu"))]
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod agreement;
mod cases;
mod clients;
mod control;
mod faults;
mod filters;
mod judge;
mod levels;
mod log;
mod members;
mod network;
mod node;
mod observer;
mod process;
mod proposer;
mod random;
mod run;
mod scenario;
mod script;
mod search;
mod steps;
mod summary;
mod system;
mod upgrades;
mod watches;
mod world;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
