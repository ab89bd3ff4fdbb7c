//! HTTP/1 connections count against the limits of the port.

use std::time::{Duration, Instant};

use fencepost_testing::{
    json_api::request,
    waiting::{TIMEOUT, eventually},
};
use serde_json::json;

use super::{connect, expect, receive, wait_for_queue};
use crate::nodes::Nodes;

#[tokio::test(flavor = "multi_thread")]
async fn slow_and_idle_connections_make_room_for_holders_and_waiters() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-connections", "16");
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let job = json!({"resource": "r", "ttl_ms": 600_000, "wait_ms": 600_000});
    let lease = expect(&nodes, 0, "acquire", &job, 200).await;
    let mut waiter = connect(&nodes, 0).await;
    waiter.send(request("acquire", &job)).await.unwrap();
    wait_for_queue(&nodes, 0, 1).await;
    let inspect = request("inspect", r#"{"resource": "r"}"#);
    let mut others = Vec::new();
    for n in 0..60 {
        let mut connection = connect(&nodes, 0).await;
        let sent = [0, 2, 40, inspect.len()][n % 4];
        connection.send(&inspect[..sent]).await.unwrap();
        if sent == inspect.len() {
            receive(&mut connection).await;
        }
        others.push(connection);
    }
    let closed = tokio::time::timeout(TIMEOUT / 4, others[2].receive()).await;
    closed.expect("an old connection is closed").unwrap_err();
    expect(&nodes, 0, "renew", &lease, 200).await;
    expect(&nodes, 0, "release", &lease, 200).await;
    assert_eq!(receive(&mut waiter).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_ends_early_has_no_effect() {
    let nodes = Nodes::start(1).await;
    let mut connection = connect(&nodes, 0).await;
    let padded = request("acquire", r#"{"resource": "r"} "#);
    connection.send(padded.trim_end()).await.unwrap();
    drop(connection);
    // The node counts it as invalid, or ends the call with the connection.
    for _ in 0..10 {
        let found = expect(&nodes, 0, "inspect", &json!({"resource": "r"}), 200).await;
        assert_eq!(found["free"], true);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_that_repeats_refused_calls_at_once_is_slowed_down() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "free-space-floor", "1TiB");
    nodes.run(0).await.unwrap();
    let mut connection = connect(&nodes, 0).await;
    let job = json!({"resource": "r"});
    let refusal = eventually("the disk counts as full", TIMEOUT, async || {
        let response = connection.call("acquire", &job).await.unwrap();
        (response.status == 429).then_some(response)
    });
    let refusal = refusal.await;
    assert_eq!(refusal.body["reason"], "DISK_FULL");
    assert!(refusal.headers.contains(&"retry-after: 1".to_owned()));
    let began = Instant::now();
    for _ in 0..1_500 {
        assert_eq!(connection.call("acquire", &job).await.unwrap().status, 429);
    }
    assert!(began.elapsed() >= Duration::from_secs(1));
}
