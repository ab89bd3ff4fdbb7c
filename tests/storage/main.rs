//! Tests of the store: its contract with both implementations, and its behaviour with damaged or
//! failing disks.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests use clocks for timeouts and panic on failure"
)]

mod contract;
mod crash_points;
mod damage;
mod failing;
mod fixture;
mod inaccessible;
mod journal;
mod kill;
mod lossy_disk;
mod opening;
mod power_cut;
mod reading;
mod sync;
mod verify;
mod versions;
mod worker;
