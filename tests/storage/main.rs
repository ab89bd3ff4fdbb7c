//! Tests of the store: its contract with both implementations, and its behaviour with damaged files
//! and power cuts.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests use clocks for timeouts and panic on failure"
)]

mod acknowledged;
mod contract;
mod crash_points;
mod damage;
mod fixture;
mod inaccessible;
mod journal;
mod kill;
mod opening;
mod power_cut;
mod reading;
mod verify;
mod versions;
#[allow(dead_code, reason = "tests/system uses the rest")]
mod worker;
