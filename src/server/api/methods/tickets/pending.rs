//! The resumes that the leader has checked, but not applied yet: at most one for each resource and term.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use fencepost_core::resource::ResourceName;
use fencepost_proto::failure::{Failure, Reason};
use tokio_util::sync::CancellationToken;

type Key = (u64, ResourceName);

/// Each value is cancelled when its reservation ends. The limits on calls and proposals bound their number.
#[derive(Clone, Default)]
pub(in crate::api::methods) struct PendingResumes(Arc<Mutex<BTreeMap<Key, CancellationToken>>>);

/// Delays other resumes of the resource in this term, until it is dropped.
pub(super) struct Reservation {
    pending: PendingResumes,
    key: Key,
}

impl PendingResumes {
    /// Waits until the resource has no other reservation in this term.
    pub(super) async fn reserve(
        &self,
        term: u64,
        resource: &ResourceName,
        deadline: Instant,
    ) -> Result<Reservation, Failure> {
        let key = (term, resource.clone());
        loop {
            let other = match self.lock().entry(key.clone()) {
                Entry::Occupied(other) => other.get().clone(),
                Entry::Vacant(free) => {
                    free.insert(CancellationToken::new());
                    let pending = self.clone();
                    return Ok(Reservation { pending, key });
                }
            };
            let ended = tokio::time::timeout_at(deadline.into(), other.cancelled());
            ended.await.map_err(|_| {
                let message = "the leader has not committed an earlier resume of this resource in time: retry, \
                               or use another node";
                Failure::new(Reason::NoLeader, message)
            })?;
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, CancellationToken>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservation {
    pub(super) fn term(&self) -> u64 {
        self.key.0
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if let Some(ended) = self.pending.lock().remove(&self.key) {
            ended.cancel();
        }
    }
}
