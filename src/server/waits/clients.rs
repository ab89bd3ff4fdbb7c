//! Limits how many calls of one client wait at this node, so that no client fills the queues.
//!
//! There is no authentication, and a client can use any number of holder names, so its IP address identifies it.
//! It may wait at all nodes. Its share at each node is therefore the limit of the queue divided by one more than
//! the number of nodes, which always leaves some room for others.

use std::{collections::BTreeMap, net::IpAddr};

use fencepost_core::{
    limits::{WAITERS_MAX, WAITERS_PER_RESOURCE_MAX},
    resource::ResourceName,
};

use super::WaitError;

/// Calls for free locks may exceed a client's share by one part in this many, so that its waiters do not keep it from them.
/// They need a limit too, because such a call waits after all if another one gets the lock first.
const FREE_LOCK_RESERVE: usize = 16;

/// The client of a waiting call.
#[derive(Debug, Clone)]
pub struct WaitingClient {
    /// The address of the client.
    pub address: IpAddr,
    /// The resource that the call waits for.
    pub resource: ResourceName,
    /// The number of nodes in the cluster.
    pub nodes: usize,
    /// The request is already in the queue, so the limits do not apply.
    pub is_queued: bool,
    /// The resource has no holder, so the call may use the reserve for free locks.
    pub is_free: bool,
}

/// The number of waiting calls of each client, in total and for each resource.
#[derive(Debug, Default)]
pub(super) struct ClientCounts(BTreeMap<(IpAddr, Option<ResourceName>), usize>);

impl ClientCounts {
    pub(super) fn add(&mut self, client: &WaitingClient) -> Result<(), WaitError> {
        let resource = Some(client.resource.clone());
        let limits = [(None, WAITERS_MAX), (resource, WAITERS_PER_RESOURCE_MAX)];
        let address = client.address;
        for (resource, limit) in &limits {
            let max = client_share(*limit, client.nodes);
            let waiting = self.0.get(&(address, resource.clone()));
            let reserve = usize::from(client.is_free) * max / FREE_LOCK_RESERVE;
            if !client.is_queued && waiting.is_some_and(|waiting| *waiting >= max + reserve) {
                return Err(WaitError::TooManyFromClient {
                    address: client.address,
                    max,
                    of_resource: resource.is_some(),
                });
            }
        }
        for (resource, _) in limits {
            *self.0.entry((address, resource)).or_default() += 1;
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, client: &WaitingClient) {
        let address = client.address;
        for resource in [None, Some(client.resource.clone())] {
            let key = (address, resource);
            if let Some(waiting) = self.0.get_mut(&key) {
                *waiting -= 1;
                if *waiting == 0 {
                    self.0.remove(&key);
                }
            }
        }
    }
}

fn client_share(limit: u32, nodes: usize) -> usize {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    limit / (nodes.max(1) + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(address: &str, resource: &str, is_queued: bool) -> WaitingClient {
        WaitingClient {
            address: address.parse().unwrap(),
            resource: ResourceName::new(resource).unwrap(),
            nodes: 3,
            is_queued,
            is_free: false,
        }
    }

    #[test]
    fn a_client_at_its_limit_has_a_reserve_for_free_locks() {
        let mut clients = ClientCounts::default();
        let mut admitted = |is_free| {
            let calls = (0..).map(|n| WaitingClient {
                is_free,
                ..client("10.0.0.1", &format!("lock/{n}"), false)
            });
            calls.take_while(|call| clients.add(call).is_ok()).count()
        };
        assert_eq!([admitted(false), admitted(true)], [16_384, 1_024]);
    }

    #[test]
    fn a_client_that_waits_at_all_nodes_leaves_room_for_others() {
        let mut clients = ClientCounts::default();
        let greedy = client("10.0.0.1", "printer", false);
        let waiting = (0..).take_while(|_| clients.add(&greedy).is_ok()).count();
        assert!(waiting > 1_000 && 3 * waiting < WAITERS_PER_RESOURCE_MAX as usize);
        let refused = clients.add(&greedy).unwrap_err().to_string();
        assert!(
            refused.contains("10.0.0.1") && refused.contains("2048"),
            "{refused}"
        );
        assert!(clients.add(&client("10.0.0.2", "printer", false)).is_ok());
        assert!(clients.add(&client("10.0.0.1", "scanner", false)).is_ok());
        assert!(clients.add(&client("10.0.0.1", "printer", true)).is_ok());
        for _ in 0..=waiting {
            clients.remove(&greedy);
        }
        clients.remove(&client("10.0.0.2", "printer", false));
        clients.remove(&client("10.0.0.1", "scanner", false));
        assert!(clients.0.is_empty());
    }
}
