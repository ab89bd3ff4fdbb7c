//! Callers that use up a limit, such as the number of connections.

use std::net::SocketAddr;

use fencepost_proto::v1::{WatchRequest, issuer_client::IssuerClient, watch_request::What};
use fencepost_testing::http2::{Connection, ConnectionResult, WINDOW, other_address};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::{Target, pause};

/// Opens more connections than a node allows.
pub(super) async fn busy_connections(target: Target) -> ConnectionResult {
    hold_connections(target.client, "/fencepost.v1.Issuer/Pipeline", 500, 10_000).await
}

/// Opens more connections than a node allows.
pub(super) async fn busy_peer_connections(target: Target) -> ConnectionResult {
    hold_connections(target.peer, "/fencepost.peer.v1.Peer/Hello", 150, 1_000).await
}

/// Keeps an open call on each connection, and replaces connections that the node closes.
async fn hold_connections(
    address: SocketAddr,
    path: &'static str,
    count: usize,
    retry_ms: u64,
) -> ConnectionResult {
    // This address has the most connections, so the node must close these and not those of others.
    let client = other_address(address, 3);
    let mut connections = JoinSet::new();
    for _ in 0..count {
        connections.spawn(async move {
            loop {
                if let Ok(mut connection) = Connection::open_from(client, address, WINDOW).await
                    && let Ok(call) = connection.call(path).await
                {
                    connection.keep(call);
                    // Replace the connection, regardless of why it ended.
                    let _ = connection.wait_for_end().await;
                }
                pause(retry_ms).await;
            }
        });
        pause(5).await;
    }
    while connections.join_next().await.is_some() {}
    Ok(())
}

/// These streams use more than half of the memory budget for callers.
pub(super) async fn idle_streams(target: Target) -> ConnectionResult {
    let mut connections = Vec::new();
    for _ in 0..4 {
        let mut connection = Connection::open(target.client, WINDOW).await?;
        for count in 0..2_000 {
            let call = connection.call("/fencepost.v1.Issuer/Pipeline").await?;
            connection.keep(call);
            if count % 20 == 0 {
                pause(40).await;
            }
        }
        connections.push(connection);
    }
    let ends = connections.into_iter().map(Connection::wait_for_end);
    futures_util::future::select_all(ends.map(Box::pin)).await.0
}

/// Opens as many watches as the node allows, and replaces those that it ends.
pub(super) async fn all_watches(target: Target) -> ConnectionResult {
    let node = Channel::from_shared(format!("http://{}", target.client))?;
    let mut issuer = IssuerClient::new(node.connect().await?);
    let watch = WatchRequest {
        what: Some(What::Resource("nobody".into())),
        ..WatchRequest::default()
    };
    let mut watches = JoinSet::new();
    loop {
        while let Ok(response) = issuer.watch(watch.clone()).await {
            let mut events = response.into_inner();
            watches.spawn(async move { while let Ok(Some(_)) = events.message().await {} });
        }
        pause(500).await;
        while watches.try_join_next().is_some() {}
    }
}
