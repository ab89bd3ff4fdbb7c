//! Tests of clusters of real `fencepost` processes. Most of them record a history and check it.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod chaos;
mod elections;
mod fixture;
mod http_waiters;
mod late_copies;
mod lost_disks;
mod promises;
mod stale_leader;
