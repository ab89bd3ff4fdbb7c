//! Runs a node as a process.

use std::{future::Future, pin::pin};

use super::{Addresses, Listeners, Node, NodeError, Ports, descriptors, forming};
use crate::{
    config::{ClusterSetup, Config, ExtraSettings},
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
    run_on(config, listeners.into(), shutdown, started).await
}

pub(crate) async fn run_on(
    config: &Config,
    ports: Ports,
    shutdown: impl Future<Output = ()>,
    started: impl FnOnce(&Addresses),
) -> Result<(), NodeError> {
    let extra = ExtraSettings::new(config);
    let (replace, first_id) = (config.replace_settings(&extra), config.node_id);
    let advise = |error: NodeError| match replace {
        Some(_) => error.without_fixed_id(first_id),
        None => error,
    };
    let mut config = config.clone();
    let mode = forming::mode(&config, &extra);
    let node = Node::start_with(&config, &extra, ports, replace.clone(), mode).await;
    let mut node = node.map_err(advise)?;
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
        let restart = ended.map_err(advise)?;
        forming::recheck_permit(&mut config, &extra);
        tracing::info!(
            node_id = restart.node_id,
            joins = restart.join.is_some(),
            "starting again with what the other nodes have answered"
        );
        let config = restart_config(&config, &addresses, restart);
        let ports = Ports::bind(&config).await?;
        let mode = forming::mode(&config, &extra);
        node = Node::start_with(&config, &extra, ports, replace.clone(), mode).await?;
    }
}

/// Only a node that started blank restarts, so `config` has the initial members. With `join`, it keeps that setting.
fn restart_config(config: &Config, addresses: &Addresses, restart: Restart) -> Config {
    let form = || config.cluster_setup.clone();
    Config {
        node_id: restart.node_id,
        cluster_setup: restart.join.map_or_else(form, ClusterSetup::Join),
        listen: addresses.client,
        peer_listen: addresses.peer,
        http_listen: addresses.http,
        ..config.clone()
    }
}
