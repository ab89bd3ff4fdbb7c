//! Runs a node as a process.

use std::{future::Future, pin::pin};

use super::{Addresses, Hosting, Listeners, Node, NodeError, descriptors};
use crate::{
    config::{ClusterSetup, Config},
    raft::Restart,
};

/// Runs a node until `shutdown` completes or the node fails. Calls `started` with the bound
/// addresses once all ports accept connections.
///
/// A node without a fixed id and with an empty data directory may find that its cluster exists. It
/// then continues under a new id, to replace the member at its address.
///
/// # Errors
///
/// Why the node did not start or failed. It acknowledges nothing after that.
pub async fn run(
    config: &Config,
    listeners: Listeners,
    shutdown: impl Future<Output = ()>,
    started: impl FnOnce(&Addresses),
) -> Result<(), NodeError> {
    descriptors::raise_limit();
    let hosting = Hosting::Process {
        replace: config.replace_settings(),
    };
    let mut node = Node::start(config, listeners, hosting.clone()).await?;
    let addresses = node.addresses();
    started(&addresses);
    let mut shutdown = pin!(shutdown);
    loop {
        let raft = node.raft.clone();
        let ended = tokio::select! {
            () = &mut shutdown => None,
            error = node.wait_for_error() => Some(Err(error)),
            restart = raft.restart_needed() => Some(Ok(restart)),
        };
        // It would keep the data directory open.
        drop(raft);
        let Some(ended) = ended else {
            node.stop().await;
            return Ok(());
        };
        node.close().await;
        let restart = ended?;
        tracing::info!(
            node_id = restart.node_id,
            joins = restart.join.is_some(),
            "starting again with what the other nodes have answered"
        );
        let config = restart_config(config, &addresses, restart);
        let listeners = Listeners::bind(&config).await?;
        node = Node::start(&config, listeners, hosting.clone()).await?;
    }
}

/// Only a node that started blank restarts, so `config` has the initial members. With `join`, it keeps that setting.
fn restart_config(config: &Config, addresses: &Addresses, restart: Restart) -> Config {
    let mut config = config.clone();
    config.node_id = restart.node_id;
    if let Some(members) = restart.join {
        config.cluster_setup = ClusterSetup::Join(members);
    }
    config.listen = addresses.client;
    config.peer_listen = addresses.peer;
    config.http_listen = addresses.http;
    config
}
