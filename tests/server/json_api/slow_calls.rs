//! Calls whose entry is applied, but whose response is late.

use std::time::Duration;

use fencepost_testing::{
    json_api::{JsonConnection, request},
    waiting::wait_until,
};
use serde_json::json;

use super::{connect, expect, receive};
use crate::{nodes::Nodes, stalled_output::Pipe};

/// Returns an acquire of `slow` that is granted. Its response follows when the audit log is read.
async fn delayed_acquire(ttl_ms: u64) -> (Nodes, Pipe, JsonConnection) {
    let mut nodes = Nodes::prepare(1);
    let pipe = Pipe::new(nodes.dir.path().join("audit.log"));
    nodes.set(0, "audit-log", pipe.path.to_str().unwrap());
    nodes.run_all().await;
    let first = json!({"resource": "first", "ttl_ms": 600_000});
    expect(&nodes, 0, "acquire", &first, 200).await;
    pipe.read_until("first").await;
    pipe.fill();
    let mut connection = connect(&nodes, 0).await;
    let slow = json!({"resource": "slow", "ttl_ms": ttl_ms});
    connection.send(request("acquire", slow)).await.unwrap();
    let state = nodes.node(0).raft().state();
    let is_applied = || state.read(|it| it.machine().grants_len()) == Some(2);
    wait_until("the state machine waits", is_applied).await;
    (nodes, pipe, connection)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_over_before_the_response_is_not_reported_as_held() {
    let (_nodes, pipe, mut connection) = delayed_acquire(200).await;
    tokio::time::sleep(Duration::from_millis(300)).await;
    pipe.read_until("slow").await;
    let response = receive(&mut connection).await;
    let body = &response.body;
    match response.status {
        // A renewal may still come before the expiry, and then starts the lease again.
        200 => assert!(body["valid_ms"].as_u64() > Some(300), "{body}"),
        409 => assert_eq!(body["how"], "expired"),
        _ => assert_eq!(body["reason"], "UNKNOWN_OUTCOME"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_is_old_at_the_response_is_renewed_first() {
    let (_nodes, pipe, mut connection) = delayed_acquire(6_000).await;
    tokio::time::sleep(Duration::from_millis(2_000)).await;
    pipe.read_until("slow").await;
    let response = receive(&mut connection).await;
    assert!(
        response.body["valid_ms"].as_u64() > Some(7_900),
        "{response:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_completes_a_call_whose_caller_is_silent() {
    let (mut nodes, pipe, mut connection) = delayed_acquire(600_000).await;
    let resume = async {
        // A gRPC client has 1 s to answer a ping.
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        pipe.read_until("slow").await;
    };
    tokio::join!(nodes.stop(0), resume);
    assert_eq!(receive(&mut connection).await.status, 200);
}
