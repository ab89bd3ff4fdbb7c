//! A caller that closes its sending side gets its response, but does not wait in a queue.

use fencepost_testing::json_api::{JsonConnection, request};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{REQUEST_ID, connect, expect, receive, wait_for_queue};
use crate::nodes::Nodes;

#[tokio::test(flavor = "multi_thread")]
async fn all_complete_requests_are_answered() {
    let nodes = Nodes::start(1).await;
    for (count, wait_ms) in [(1, 0), (1, 60_000), (3, 0)] {
        let mut connection = connect(&nodes, 0).await;
        for n in 0..count {
            let job = json!({"resource": format!("{count}/{wait_ms}/{n}"), "wait_ms": wait_ms});
            connection.send(request("acquire", job)).await.unwrap();
        }
        connection.half_close().await.unwrap();
        for _ in 0..count {
            assert_eq!(receive(&mut connection).await.status, 200);
        }
        assert!(connection.receive().await.is_err());
    }
    for _ in 0..20 {
        let mut probe = TcpStream::connect(nodes.node(0).addresses().http)
            .await
            .unwrap();
        probe
            .write_all(b"GET /healthz HTTP/1.0\r\n\r\n")
            .await
            .unwrap();
        probe.shutdown().await.unwrap();
        let mut response = String::new();
        probe.read_to_string(&mut response).await.unwrap();
        assert!(response.ends_with("ok\n"), "{response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiter_leaves_even_if_bytes_follow_its_request() {
    let nodes = Nodes::start(1).await;
    let job = json!({"resource": "r", "ttl_ms": 600_000, "wait_ms": 600_000});
    expect(&nodes, 0, "acquire", &job, 200).await;
    let inspect = request("inspect", r#"{"resource": "r"}"#);
    let mut waiters = Vec::new();
    for (count, (at_once, later)) in (1..).zip([("", ""), ("\r\n", ""), ("", inspect.as_str())]) {
        let mut waiter = connect(&nodes, 0).await;
        waiter
            .send(request("acquire", &job) + at_once)
            .await
            .unwrap();
        wait_for_queue(&nodes, 0, count).await;
        waiter.send(later).await.unwrap();
        waiters.push(waiter);
    }
    for waiter in &mut waiters {
        waiter.half_close().await.unwrap();
        let response = receive(waiter).await;
        assert_eq!(response.status, 503);
        let message = response.body["message"].as_str().unwrap();
        assert!(message.contains("keep the connection open"), "{message}");
    }
    assert_eq!(receive(&mut waiters[2]).await.body["free"], false);
    wait_for_queue(&nodes, 0, 0).await;
}

/// Sends an acquire and its end together: the nodes share the thread of the test, and neither step has to wait.
async fn acquire_and_leave(nodes: &Nodes, job: &Value) -> JsonConnection {
    let mut connection = connect(nodes, 0).await;
    // Tokio reads the first request of a connection without asking the kernel for events, and so learns of the end later.
    let refused = connection.call("inspect", &json!({})).await.unwrap();
    assert_eq!(refused.status, 400);
    connection.send(request("acquire", job)).await.unwrap();
    connection.half_close().await.unwrap();
    connection
}

#[tokio::test]
async fn a_grant_is_not_claimed_for_a_waiter_that_may_have_gone() {
    let nodes = Nodes::start(1).await;
    let lease = expect(&nodes, 0, "acquire", &json!({"resource": "r"}), 200).await;
    let job =
        json!({"resource": "r", "ttl_ms": 600_000, "wait_ms": 600_000, "request_id": REQUEST_ID});
    assert_eq!(
        receive(&mut acquire_and_leave(&nodes, &job).await)
            .await
            .status,
        503
    );
    expect(&nodes, 0, "release", &lease, 200).await;
    assert_ne!(
        receive(&mut acquire_and_leave(&nodes, &job).await)
            .await
            .status,
        200
    );
    expect(
        &nodes,
        0,
        "acquire",
        &json!({"resource": "r", "wait_ms": 20_000}),
        200,
    )
    .await;
}

#[tokio::test]
async fn a_caller_that_may_have_gone_does_not_wait_for_a_leader() {
    let mut nodes = Nodes::prepare(3);
    nodes.run(0).await.unwrap();
    let job = json!({"resource": "r"});
    let mut staying = connect(&nodes, 0).await;
    staying.send(request("acquire", &job)).await.unwrap();
    let two_calls = async {
        for _ in 0..2 {
            let response = receive(&mut acquire_and_leave(&nodes, &job).await).await;
            assert_eq!(response.body["reason"], "NO_LEADER");
        }
    };
    tokio::select! {
        () = two_calls => {}
        _ = receive(&mut staying) => panic!("they have waited like a caller that stays"),
    }
}
