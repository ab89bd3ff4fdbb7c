//! Tests of clusters of real `fencepost` processes. Most of them record a history and check it.

#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

mod bootstrap;
mod changed_addresses;
mod chaos;
mod distant_nodes;
mod dns_lookups;
mod durability;
mod elections;
mod harness_faults;
mod hostile;
mod http_waiters;
mod isolated_member;
mod languages;
mod late_copies;
mod lost_disks;
mod lost_volumes;
mod monitoring;
mod no_faults;
mod node_replacement;
mod partitions;
mod power_cuts;
mod promises;
mod queue;
mod register;
mod second_clusters;
mod shutdown;
mod slow_disks;
mod slow_link;
mod slow_syncs;
mod stacks;
mod stale_leader;
mod startup_errors;
mod stuck_disks;
mod verify;
mod wrong_data_dirs;
