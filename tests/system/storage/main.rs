//! The store on failing disks, and its system calls.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests use clocks for timeouts and panic on failure"
)]

#[path = "../../storage/acknowledged.rs"]
mod acknowledged;
#[path = "../../storage/fixture.rs"]
#[allow(dead_code, reason = "tests/storage uses the rest")]
mod fixture;
#[path = "../../storage/worker.rs"]
mod worker;

mod failing;
mod lossy_disk;
mod sync;
