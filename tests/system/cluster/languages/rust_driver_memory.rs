//! The commands of the Rust driver for a cluster in memory.

use fencepost::{Client, Options, Ticket, sequencer::Sequencer, testing::MemoryCluster};
use serde_json::json;

use super::{Command, Outcome, failed, inspect, not_resumed, parse};

pub(super) const OPS: [&str; 6] = [
    "occupy",
    "supersede",
    "revoke",
    "stop_cluster",
    "start_cluster",
    "observe",
];

#[derive(Clone)]
pub(super) struct Memory {
    pub(super) cluster: MemoryCluster,
    observer: Client,
}

impl Memory {
    pub(super) fn new() -> Self {
        let cluster = MemoryCluster::isolated();
        let observer = cluster.client(Options::default()).unwrap();
        Self { cluster, observer }
    }

    pub(super) async fn execute(&self, command: &Command) -> Outcome {
        let resource = || parse(&command.resource);
        let token = match command.op.as_str() {
            "observe" => return inspect(&self.observer, command).await,
            "revoke" => {
                self.cluster.revoke(&resource()?);
                return Ok(json!({"event": "revoked"}));
            }
            "occupy" => {
                let holder = "another holder".parse().unwrap();
                self.cluster.occupy(&resource()?, &holder)
            }
            "supersede" => {
                let state = self.observer.inspect(&resource()?).await.map_err(failed)?;
                let grant = state.grant.expect("the resource is held");
                let sequencer = Sequencer {
                    issuer: self.observer.issuer().unwrap(),
                    resource: grant.resource,
                    token: grant.token.value(),
                };
                let ticket = Ticket::new(sequencer, grant.holder).to_string();
                let lock = self.observer.resume(&ticket).await.map_err(not_resumed)?;
                lock.let_expire().token
            }
            op => {
                self.cluster.set_available(op == "start_cluster");
                return Ok(json!({"event": "switched"}));
            }
        };
        Ok(json!({"event": "occupied", "token": token.value().to_string()}))
    }
}
