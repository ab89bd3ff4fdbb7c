//! The JSON API at the client port.

mod access;
mod bursts;
mod connections;
mod half_close;
mod input;
mod late_node;
mod list;
mod locks;
mod pin;
mod slow_calls;

use fencepost_testing::{
    json_api::{JsonConnection, JsonResponse},
    waiting::{TIMEOUT, eventually},
};
use serde_json::{Value, json};

use crate::nodes::Nodes;

const REQUEST_ID: &str = "6f1c2a9e-3b7d-4c58-9a10-e2d4f6b8c0a1";

async fn connect(nodes: &Nodes, n: usize) -> JsonConnection {
    let address = nodes.node(n).addresses().client;
    JsonConnection::open(address).await.unwrap()
}

async fn receive(connection: &mut JsonConnection) -> JsonResponse {
    let response = tokio::time::timeout(TIMEOUT, connection.receive()).await;
    response.expect("the node answers").unwrap()
}

/// Sends bytes on a new connection.
async fn exchange(nodes: &Nodes, n: usize, bytes: impl AsRef<[u8]>) -> JsonResponse {
    let mut connection = connect(nodes, n).await;
    connection.send(bytes).await.unwrap();
    receive(&mut connection).await
}

/// Returns the body of a call that must have this status.
async fn expect(nodes: &Nodes, n: usize, call: &str, body: &Value, status: u16) -> Value {
    let response = exchange(nodes, n, fencepost_testing::json_api::request(call, body)).await;
    assert_eq!(response.status, status, "{call} {body}: {response:?}");
    response.body
}

/// Waits until so many requests wait for the resource `r`.
async fn wait_for_queue(nodes: &Nodes, n: usize, length: u64) {
    eventually("the queue has its length", TIMEOUT, async || {
        let found = expect(nodes, n, "inspect", &json!({"resource": "r"}), 200).await;
        (found["queue"] == length).then_some(())
    })
    .await;
}
