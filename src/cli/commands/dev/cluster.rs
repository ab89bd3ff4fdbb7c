//! Runs the nodes of a development cluster in this process.

use std::time::Duration;

use fencepost::{Client, Options};
use fencepost_server::{
    config::{Config, Sources},
    node::{Hosting, Listeners, Node, NodeError},
};
use tokio::{sync::mpsc, task::JoinSet};
use tokio_util::sync::CancellationToken;

use super::layout::{Layout, MemberAddresses};
use super::listen::NO_ADDRESS;
use super::security::Security;
use crate::output::exit::{Failure, UNEXPECTED};
use crate::output::node::node_failure;

/// The issuer name of development clusters. A guard of a production cluster refuses their tokens if it checks the
/// issuer.
const ISSUER: &str = "dev";

const FIRST_NODE: u64 = 1;

const READY_TIMEOUT: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Cluster {
    bound: Vec<(Config, Listeners)>,
    running: JoinSet<Result<(), NodeError>>,
    stop: CancellationToken,
    /// Receives one message from each node when it is ready.
    ready: (mpsc::Sender<()>, mpsc::Receiver<()>),
    count: usize,
}

impl Cluster {
    /// Validates the configuration of all nodes and binds all their ports, before any node starts.
    pub(super) async fn bind(
        layout: &Layout,
        security: Option<&Security>,
    ) -> Result<Self, Failure> {
        let mut bound = Vec::new();
        for member in &layout.members {
            let config =
                node_config(layout, security, member).map_err(|error| node_failure(&error))?;
            let listeners = Listeners::bind(&config).await;
            let listeners = listeners.map_err(|error| node_failure(&error))?;
            bound.push((config, listeners));
        }
        Ok(Self {
            count: bound.len(),
            bound,
            running: JoinSet::new(),
            stop: CancellationToken::new(),
            ready: mpsc::channel(layout.members.len()),
        })
    }

    pub(super) fn start(&mut self) {
        for (config, listeners) in self.bound.drain(..) {
            let (stop, ready) = (self.stop.clone(), self.ready.0.clone());
            self.running.spawn(run_node(config, listeners, stop, ready));
        }
    }

    /// Waits until all nodes are ready, and returns the id of the leader.
    pub(super) async fn wait_until_ready(
        &mut self,
        layout: &Layout,
        security: Option<&Security>,
    ) -> Result<u64, Failure> {
        let wait = async {
            for _ in 0..self.count {
                tokio::select! {
                    _ = self.ready.1.recv() => {}
                    ended = wait_for_failure(&mut self.running) => return Err(ended),
                }
            }
            let options = security.map_or_else(Options::default, Security::client_options);
            find_leader(layout, options).await
        };
        tokio::time::timeout(READY_TIMEOUT, wait)
            .await
            .unwrap_or_else(|_| {
                let waited = READY_TIMEOUT.as_secs();
                let message = format!("the nodes were not ready within {waited} s");
                Err(Failure::new(UNEXPECTED, message)
                    .hint("--log-level info shows what they wait for"))
            })
    }

    /// Waits until a node fails, and returns the reason.
    pub(super) async fn wait_for_failure(&mut self) -> Failure {
        wait_for_failure(&mut self.running).await
    }

    /// Stops all nodes and waits until they have closed their directories.
    pub(super) async fn close(&mut self) {
        self.stop.cancel();
        while self.running.join_next().await.is_some() {}
    }
}

async fn wait_for_failure(running: &mut JoinSet<Result<(), NodeError>>) -> Failure {
    match running.join_next().await {
        Some(Ok(Err(error))) => node_failure(&error),
        Some(Err(error)) => Failure::new(UNEXPECTED, format_args!("a node has failed: {error}")),
        Some(Ok(Ok(()))) | None => Failure::new(UNEXPECTED, "a node has stopped without an error"),
    }
}

/// Runs one node until it fails or `stop` is cancelled.
async fn run_node(
    config: Config,
    listeners: Listeners,
    stop: CancellationToken,
    ready: mpsc::Sender<()>,
) -> Result<(), NodeError> {
    let mut node = Node::start(&config, listeners, Hosting::Embedded).await?;
    let mut is_reported = false;
    let ended = loop {
        tokio::select! {
            error = node.wait_for_error() => break Err(error),
            () = stop.cancelled() => break Ok(()),
            () = tokio::time::sleep(POLL_INTERVAL), if !is_reported => {
                if node.check_ready().is_ok() {
                    // An error means that `Cluster` was dropped.
                    let _ = ready.send(()).await;
                    is_reported = true;
                }
            }
        }
    };
    // All nodes stop together, so there is no node to transfer leadership to.
    node.close().await;
    ended
}

fn node_config(
    layout: &Layout,
    security: Option<&Security>,
    member: &MemberAddresses,
) -> Result<Config, NodeError> {
    let peers: Vec<_> = layout
        .members
        .iter()
        .map(|member| format!("{}={}", member.id, member.peer))
        .collect();
    let settings = [
        ("node-id", member.id.to_string()),
        ("data-dir", layout.data_dir(member).display().to_string()),
        ("issuer", ISSUER.to_owned()),
        ("listen", member.client.to_string()),
        ("peer-listen", member.peer.to_string()),
        ("http-listen", member.http.to_string()),
        ("peers", peers.join(",")),
        ("join", "false".to_owned()),
    ];
    let secured = security.map(Security::settings);
    let sources = Sources::from_flags(settings.into_iter().chain(secured.into_iter().flatten()));
    let mut config = Config::from_sources(&sources)?;
    if let Some(address) = layout.listen {
        config.advertise = Some(NO_ADDRESS.to_owned());
        if member.id == FIRST_NODE {
            config.listen = address.0;
            config.insecure = security.is_none();
        }
    }
    Ok(config)
}

/// Returns the id of the leader. If clients may reach only node 1, makes it the leader first.
async fn find_leader(layout: &Layout, options: Options) -> Result<u64, Failure> {
    let endpoints = layout
        .members
        .iter()
        .map(|member| member.client.to_string());
    let failed = |error: &dyn std::fmt::Display| Failure::new(UNEXPECTED, error);
    let client = Client::connect(endpoints, options).map_err(|error| failed(&error))?;
    loop {
        let status = client.status().await.map_err(|error| failed(&error))?;
        match status.leader {
            // Only the leader knows the state of all members, which `fencepost status` shows.
            Some(leader) if layout.listen.is_some() && leader.node_id != FIRST_NODE => {
                // After a failure, the next round tries again.
                let _ = client.transfer_leader(Some(FIRST_NODE)).await;
            }
            Some(leader) => return Ok(leader.node_id),
            None => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
