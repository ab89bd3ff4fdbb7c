//! A program that embeds a node can change the settings that `Config` has only in `raw_values`.

use std::net::SocketAddr;

use fencepost_server::{
    config::{Config, RawValue, Source},
    node::{self, Addresses, Listeners, Node},
};
use fencepost_testing::{
    json_api::JsonConnection,
    waiting::{TIMEOUT, eventually},
};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    sync::oneshot,
};

use crate::nodes::Nodes;

/// Validates one prefix and a JSON API that is on, and then changes both.
fn changed_config(nodes: &mut Nodes) -> Config {
    nodes.set(0, "age-prefixes", "validated/");
    let mut config = nodes.config(0);
    for (name, text) in [("age-prefixes", "changed/"), ("no-json-api", "true")] {
        let (text, source) = (text.to_owned(), Source::Default);
        config.raw_values.insert(name, RawValue { text, source });
    }
    config
}

async fn metrics(address: SocketAddr) -> String {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut page = String::new();
    stream.read_to_string(&mut page).await.unwrap();
    page
}

async fn assert_changes_apply(addresses: Addresses) {
    let mut connection = JsonConnection::open(addresses.client).await.unwrap();
    let body = json!({"resource": "r"});
    let response = connection.call("inspect", &body).await.unwrap();
    assert_eq!(response.status, 403, "{response:?}");
    assert!(response.body.to_string().contains("--no-json-api"));

    let page = eventually("the metrics have the changed prefix", TIMEOUT, async || {
        Some(metrics(addresses.http).await).filter(|page| page.contains(r#"prefix="changed/""#))
    })
    .await;
    assert!(!page.contains("validated/"), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn start_uses_the_changed_values() {
    let mut nodes = Nodes::prepare(1);
    let config = changed_config(&mut nodes);
    let listeners = Listeners::bind(&config).await.unwrap();
    let node = Node::start(&config, listeners).await.unwrap();
    assert_changes_apply(node.addresses()).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_uses_the_changed_values() {
    let mut nodes = Nodes::prepare(1);
    let config = changed_config(&mut nodes);
    let listeners = Listeners::bind(&config).await.unwrap();
    let (sender, addresses) = oneshot::channel();
    let started = |addresses: &Addresses| sender.send(*addresses).unwrap();
    // The node stops when the checks have ended.
    let checks = async { assert_changes_apply(addresses.await.unwrap()).await };
    node::run(&config, listeners, checks, started)
        .await
        .unwrap();
}
