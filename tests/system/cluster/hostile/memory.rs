//! Callers that make a node use memory for them.

use std::net::SocketAddr;

use bytes::BytesMut;
use fencepost_proto::v1::{
    InspectRequest, ListRequest, PipelineRequest, pipeline_request::Operation,
};
use fencepost_testing::http2::{Connection, ConnectionResult, WINDOW, framed, unfinished};

use super::{Target, pause};

/// The responses of 18 streams once used up the memory budget of all callers.
pub(super) async fn unread_pipelines(target: Target) -> ConnectionResult {
    let mut connection = Connection::open(target.client, 0).await?;
    let mut calls = Vec::new();
    for _ in 0..18 {
        let mut call = connection.call("/fencepost.v1.Issuer/Pipeline").await?;
        // One frame for all requests. The node closes connections that send very many small frames.
        let mut requests = BytesMut::new();
        for id in 0..4_200 {
            let inspect = InspectRequest {
                resource: "ledger".into(),
                ..InspectRequest::default()
            };
            let request = PipelineRequest {
                id,
                timeout_ms: 0,
                operation: Some(Operation::Inspect(inspect)),
            };
            requests.extend(framed(&request));
        }
        call.request.send_data(requests.freeze(), false)?;
        calls.push(call);
        pause(400).await;
    }
    connection.wait_for_end().await
}

/// Each response has about a megabyte.
pub(super) async fn unread_lists(target: Target) -> ConnectionResult {
    let mut connection = Connection::open(target.client, 0).await?;
    let mut calls = Vec::new();
    let list = ListRequest {
        page_size: 1_000,
        ..ListRequest::default()
    };
    for _ in 0..3_000 {
        let mut call = connection.call("/fencepost.v1.Issuer/List").await?;
        call.request.send_data(framed(&list), true)?;
        calls.push(call);
        pause(50).await;
    }
    connection.wait_for_end().await
}

pub(super) async fn unfinished_messages(target: Target) -> ConnectionResult {
    send_unfinished(target.client, "/fencepost.v1.Issuer/Acquire", 800, 1 << 20).await
}

pub(super) async fn unfinished_peer_messages(target: Target) -> ConnectionResult {
    send_unfinished(target.peer, "/fencepost.peer.v1.Peer/Vote", 200, 4 << 20).await
}

async fn send_unfinished(
    address: SocketAddr,
    path: &str,
    count: u32,
    bytes: u32,
) -> ConnectionResult {
    let mut connection = Connection::open(address, WINDOW).await?;
    let message = unfinished(bytes);
    let mut calls = Vec::new();
    for _ in 0..count {
        let mut call = connection.call(path).await?;
        call.request.send_data(message.clone(), false)?;
        calls.push(call);
        pause(10).await;
    }
    connection.wait_for_end().await
}
