//! Limits the calls that may wait in a queue. Each usually occupies a connection, and holders need connections to renew.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Mutex, MutexGuard, PoisonError},
};

use fencepost_proto::failure::{Failure, Reason};

/// An address may have only as many calls as it leaves to the others.
pub(super) struct WaitLimit(Mutex<WaitCounts>);

struct WaitCounts {
    free: usize,
    by_client: BTreeMap<Option<IpAddr>, usize>,
}

/// Counts as a waiting call until it is dropped.
pub(super) struct WaitPermit<'a> {
    limit: &'a WaitLimit,
    client: Option<IpAddr>,
}

impl WaitLimit {
    pub(super) fn new(connections_max: usize) -> Self {
        WaitLimit(Mutex::new(WaitCounts {
            free: connections_max / 4 * 3,
            by_client: BTreeMap::new(),
        }))
    }

    pub(super) fn try_acquire(&self, client: Option<IpAddr>) -> Result<WaitPermit<'_>, Failure> {
        let mut counts = self.lock();
        let own = counts.by_client.get(&client).copied().unwrap_or(0);
        if own >= counts.free {
            let message = format!(
                "{own} JSON calls from this address wait at this node, which is its share of --max-connections: retry \
                 later, or use another node"
            );
            return Err(Failure::new(Reason::Overloaded, message));
        }
        counts.free -= 1;
        counts.by_client.insert(client, own + 1);
        Ok(WaitPermit {
            limit: self,
            client,
        })
    }

    fn lock(&self) -> MutexGuard<'_, WaitCounts> {
        // No code here panics halfway through a change.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for WaitPermit<'_> {
    fn drop(&mut self) {
        let mut counts = self.limit.lock();
        counts.free += 1;
        if let Some(own @ 2..) = counts.by_client.remove(&self.client) {
            counts.by_client.insert(self.client, own - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_address_leaves_as_much_to_the_others_as_it_takes() {
        let limit = WaitLimit::new(16);
        let take_all = |last: u8| {
            let client = Some(IpAddr::from([10, 0, 0, last]));
            std::iter::from_fn(|| limit.try_acquire(client).ok()).collect::<Vec<_>>()
        };
        for _ in 0..2 {
            let permits = [1, 2, 3, 4, 5].map(take_all);
            assert_eq!(permits.each_ref().map(Vec::len), [6, 3, 2, 1, 0]);
        }
        assert!(limit.lock().by_client.is_empty());
    }
}
