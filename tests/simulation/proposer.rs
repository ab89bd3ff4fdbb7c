//! The API passes the term of a proposal on to Raft.
//!
//! This test runs a real node on the real clock. It is here because only the feature `simulation` exposes the proposer.

use std::{path::Path, time::Instant};

use fencepost_proto::v1;
use fencepost_server::{
    api::acquire_in_term,
    config::{Config, Sources},
    node::{Hosting, Listeners, Node},
};
use fencepost_testing::{
    ports, scratch,
    waiting::{TIMEOUT, wait_until},
};

async fn start_single_node(dir: &Path) -> Node {
    let address = || format!("127.0.0.1:{}", ports::free());
    let peer = address();
    let sources = Sources::from_flags([
        ("node-id", "1".to_owned()),
        ("data-dir", dir.join("node").display().to_string()),
        ("peers", format!("1={peer}")),
        ("join", "false".to_owned()),
        ("peer-listen", peer),
        ("listen", address()),
        ("http-listen", address()),
        ("free-space-floor", "0".to_owned()),
    ]);
    let config = Config::from_sources(&sources).unwrap();
    let listeners = Listeners::bind(&config).await.unwrap();
    let node = Node::start(&config, listeners, Hosting::Embedded)
        .await
        .unwrap();
    wait_until("the node is ready", || node.check_ready().is_ok()).await;
    node
}

#[tokio::test]
async fn a_command_is_proposed_only_in_the_given_term() {
    let dir = scratch::in_memory();
    let node = start_single_node(dir.path()).await;
    let request = v1::AcquireRequest {
        resource: "job".to_owned(),
        holder: "worker".to_owned(),
        ttl_ms: 60_000,
        request_id: vec![1_u8; 16].into(),
        ..v1::AcquireRequest::default()
    };
    let term = node.raft().status().leadership.term;
    let deadline = Instant::now() + TIMEOUT;

    let applied = acquire_in_term(node.raft().clone(), &request, term, deadline).await;
    assert_eq!(applied.unwrap().at.term, term);
    let refused = acquire_in_term(node.raft().clone(), &request, term - 1, deadline).await;
    assert!(refused.is_none(), "{refused:?}");

    node.close().await;
}
