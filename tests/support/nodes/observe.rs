//! What a user or an operator sees of a cluster: grants, terms, log lines and pages.

use std::time::Duration;

use fencepost_proto::v1::{AcquireRequest, acquire_response::Outcome};

use super::{Cluster, client::NodeClient, pages};
use crate::waiting::{TIMEOUT, eventually};

/// The holder of [`NodeClient::try_grant`].
pub const HOLDER: &str = "observer";

impl NodeClient {
    /// Makes one call. All calls use the same holder, so each grant supersedes the one before it.
    pub async fn try_grant(&self, resource: &str, ttl_ms: u64) -> Option<u64> {
        let request = AcquireRequest {
            resource: resource.into(),
            holder: HOLDER.into(),
            ttl_ms,
            ..AcquireRequest::default()
        };
        match self.acquire(request).await.ok()?.outcome? {
            Outcome::Granted(granted) => Some(granted.token?.value),
            _ => None,
        }
    }
}

impl Cluster {
    /// Starts three nodes, and makes a first grant. Returns the leader, then the followers.
    pub async fn start_and_grant(&mut self) -> [u64; 3] {
        self.start_all();
        self.wait_for_grant(1, "first").await;
        self.wait_until_caught_up().await;
        let leader = self.wait_until_ready().await;
        [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
    }

    /// Asks a node until it grants the resource, and returns the token.
    pub async fn wait_for_grant(&self, node: u64, resource: &str) -> u64 {
        let client = self.client(node).with_deadline(Duration::from_secs(5));
        eventually("a grant", 2 * TIMEOUT, async || {
            client.try_grant(resource, 600_000).await
        })
        .await
    }

    pub async fn term(&self, node: u64) -> u64 {
        self.status(node).await.unwrap().term
    }

    /// Waits until `node` names another leader than `old`, and returns it.
    pub async fn wait_for_successor(&self, node: u64, old: u64) -> u64 {
        eventually("another node leads", TIMEOUT, async || {
            let leader = self.status(node).await?.header?.leader?.node_id;
            (leader != old).then_some(leader)
        })
        .await
    }

    /// Checks that a grant at a node succeeds, and a read after `idle`, with no election in between. In an idle cluster,
    /// only heartbeats confirm the leader.
    pub async fn assert_stable(&self, node: u64, idle: Duration) {
        let client = self.client(node).with_deadline(TIMEOUT);
        let term = self.term(node).await;
        client.try_grant("stable", 600_000).await.expect("a grant");
        tokio::time::sleep(idle).await;
        client.inspect("stable").await.unwrap();
        assert_eq!(self.term(node).await, term, "there was an election");
    }

    /// Waits for a warning of a node that contains `text`, and returns its line.
    pub async fn wait_for_warning(&self, node: u64, text: &str) -> String {
        eventually(text, TIMEOUT, async || {
            let log = self.read_log(node);
            let line = log
                .lines()
                .find(|line| line.contains("WARN") && line.contains(text));
            line.map(str::to_owned)
        })
        .await
    }

    /// The status code and the body of a node's HTTP page.
    pub async fn page(&self, node: u64, path: &str) -> (u16, String) {
        pages::get(self.layout.http_address(node), path)
            .await
            .unwrap()
    }
}
