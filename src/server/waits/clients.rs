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
    /// The resource has no holder, so the request will hardly wait.
    pub is_free: bool,
}

/// The number of waiting calls of each client, in total and for each resource.
#[derive(Debug, Default)]
pub(super) struct ClientCounts(BTreeMap<(IpAddr, Option<ResourceName>), usize>);

impl ClientCounts {
    /// Whether a call may pass the limits because it asks for a free lock. Only one call for each resource may, because
    /// further ones would wait behind it.
    pub(super) fn is_exempt(&self, client: &WaitingClient) -> bool {
        let key = || (client.address, Some(client.resource.clone()));
        client.is_free && !self.0.contains_key(&key())
    }

    pub(super) fn add(&mut self, client: &WaitingClient) -> Result<(), WaitError> {
        let resource = Some(client.resource.clone());
        let limits = [(None, WAITERS_MAX), (resource, WAITERS_PER_RESOURCE_MAX)];
        let address = client.address;
        for (resource, limit) in &limits {
            let max = client_share(*limit, client.nodes);
            let waiting = self.0.get(&(address, resource.clone()));
            let is_full = waiting.is_some_and(|waiting| *waiting >= max);
            if is_full && !client.is_queued && !self.is_exempt(client) {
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
    fn a_client_at_its_limit_can_still_ask_for_a_free_lock() {
        let mut clients = ClientCounts::default();
        let add = |n: &usize| {
            clients
                .add(&client("10.0.0.1", &n.to_string(), false))
                .is_ok()
        };
        assert_eq!((0..).take_while(add).count(), 16_384);
        let mut further = client("10.0.0.1", "printer", false);
        assert!(clients.add(&further).is_err());
        further.is_free = true;
        assert!(clients.add(&further).is_ok());
        assert!(
            clients.add(&further).is_err(),
            "it would wait for the first"
        );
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
