//! Clusters of real processes with deadlines, load, failing networks and disks, and the clients of all languages.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read clocks for their timeouts, and fail by panicking"
)]

#[path = "../../cluster/fixture.rs"]
mod fixture;

mod bootstrap;
mod changed_addresses;
mod chaos;
mod distant_nodes;
mod dns_lookups;
mod durability;
mod elections;
mod full_register;
mod harness_faults;
mod hostile;
mod http_early_grants;
mod isolated_member;
mod languages;
mod late_nodes;
mod lost_volumes;
mod monitoring;
mod no_faults;
mod node_replacement;
mod partitions;
mod power_cuts;
mod queue;
mod register;
mod second_clusters;
mod shutdown;
mod slow_disks;
mod slow_link;
mod slow_syncs;
mod stacks;
mod startup_errors;
mod stuck_disks;
mod wrong_data_dirs;
