//! Reads for people and dashboards. The leader answers them after a read barrier.
//!
//! A dashboard repeats these calls, and the state machine waits while one reads. So none of them looks at all leases.

mod contended;
mod describe;
mod history;
mod list;

use std::time::Instant;

use fencepost_core::resource::ResourceName;
use fencepost_issuer::Replica;
use fencepost_proto::v1;

use super::issuer::grant_message;

pub(in crate::api) use contended::ListContended;
pub(in crate::api) use describe::Describe;
pub(in crate::api) use history::History;
pub(in crate::api) use list::ListLocks;

fn lock_message(replica: &Replica, resource: &ResourceName, now: Instant) -> v1::Lock {
    v1::Lock {
        resource: resource.to_string(),
        grant: replica.live_grant(resource, now).map(grant_message),
        queue: replica.machine().queue_len(resource),
    }
}
