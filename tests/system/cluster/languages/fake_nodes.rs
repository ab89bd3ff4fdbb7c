//! Fake nodes, for steps that choose the time and the content of single responses.

use fencepost_testing::{
    fake::{Action, FakeNode},
    proxy::Proxy,
    waiting::{TIMEOUT, eventually},
};
use tokio::time::sleep;

use super::{driver::Driver, fixture::POLL_PAUSE};

/// Fake nodes, each behind a proxy. At first, they name no leader.
pub(super) struct Nodes {
    pub(super) fakes: Vec<FakeNode>,
    pub(super) proxies: Vec<Proxy>,
}

impl Nodes {
    pub(super) async fn start(count: usize) -> Self {
        let (mut fakes, mut proxies) = (Vec::new(), Vec::new());
        for _ in 0..count {
            let fake = FakeNode::start(|_, _| Action::Answer).await;
            proxies.push(Proxy::start(&fake.address));
            fakes.push(fake);
        }
        let nodes = Self { fakes, proxies };
        nodes.name_leader("");
        nodes
    }

    pub(super) fn endpoints(&self) -> String {
        let addresses = self.proxies.iter().map(|proxy| proxy.address().to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    pub(super) fn name_leader(&self, address: &str) {
        for fake in &self.fakes {
            fake.configure(|node| node.leader = address.to_owned());
        }
    }

    /// Selects the action of all nodes by the name of the call.
    pub(super) fn script(&self, script: impl Fn(&str) -> Action + Clone + Send + Sync + 'static) {
        for fake in &self.fakes {
            let script = script.clone();
            fake.configure(|node| node.script = Box::new(move |call, _| script(call)));
        }
    }

    pub(super) fn count(&self, call: &str) -> usize {
        self.fakes.iter().map(|fake| fake.count(call)).sum()
    }

    /// Names `node` as the leader until the client calls it.
    pub(super) async fn move_calls(&self, driver: &Driver, node: usize) {
        self.name_leader(&self.proxies[node].address().to_string());
        eventually("the client calls the leader", TIMEOUT, async || {
            sleep(POLL_PAUSE).await;
            (self.current(driver).await == node).then_some(())
        })
        .await;
        self.name_leader("");
    }

    /// Makes a call, and returns the node that gets it.
    pub(super) async fn current(&self, driver: &Driver) -> usize {
        let counts = || self.fakes.iter().map(|fake| fake.count("inspect"));
        let before: Vec<_> = counts().collect();
        driver.inspect("routed").await;
        let mut changes = counts().zip(before);
        changes.position(|(now, before)| now > before).unwrap()
    }
}
