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

use super::{Api, issuer::grant_message, method::CallError};
use crate::clock;

pub(super) use contended::ListContended;
pub(super) use describe::Describe;
pub(super) use history::History;
pub(super) use list::ListLocks;

impl Api {
    /// Reads the state as of the call. The header has the index that `look` saw, so a watch from there misses nothing.
    async fn read_current<T: Default>(
        &self,
        deadline: Instant,
        look: impl FnOnce(&Replica, Instant) -> T,
    ) -> Result<(v1::ResponseHeader, T), CallError> {
        self.read_barrier(deadline).await?;
        let look = |replica: &Replica| {
            let applied = replica.machine().applied().index;
            (applied, look(replica, clock::now()))
        };
        let (applied, found) = self.raft.state().read(look).unwrap_or_default();
        Ok((self.header(applied), found))
    }
}

fn lock_message(replica: &Replica, resource: &ResourceName, now: Instant) -> v1::Lock {
    v1::Lock {
        resource: resource.to_string(),
        grant: replica.live_grant(resource, now).map(grant_message),
        queue: replica.machine().queue_len(resource),
    }
}
