//! HTTP/1 connections count against the limits of the port.

use fencepost_proto::v1::issuer_client::IssuerClient;
use fencepost_testing::{
    json_api::request,
    waiting::{TIMEOUT, eventually},
};
use fencepost_tls::{ClientTls, TlsFiles};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tonic::transport::Channel;

use super::{connect, expect, receive, wait_for_queue};
use crate::{
    access::files,
    nodes::{Nodes, acquire, expect_granted},
};

#[tokio::test(flavor = "multi_thread")]
async fn waiters_and_slow_or_idle_connections_leave_room_for_a_holder() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-connections", "16");
    nodes.run_all().await;
    let job = json!({"resource": "r", "ttl_ms": 600_000, "wait_ms": 600_000});
    let lease = expect(&nodes, 0, "acquire", &job, 200).await;
    let mut waiters = Vec::new();
    for count in 1..=6 {
        let mut waiter = connect(&nodes, 0).await;
        waiter.send(request("acquire", &job)).await.unwrap();
        wait_for_queue(&nodes, 0, count).await;
        waiters.push(waiter);
    }
    let refusal = expect(&nodes, 0, "acquire", &job, 429).await;
    assert!(
        refusal["message"]
            .as_str()
            .unwrap()
            .contains("--max-connections")
    );
    let call =
        request("inspect", r#"{"resource": "r"}"#).replace("Host", "Expect: 100-continue\r\nHost");
    for sent in [0, 40, call.len() - 1, call.len()] {
        let mut others = Vec::new();
        for _ in 0..16 {
            let mut connection = connect(&nodes, 0).await;
            connection.send(&call[..sent]).await.unwrap();
            for _ in call.len() - 1..=sent {
                // First the status 100, and then the response.
                receive(&mut connection).await;
            }
            others.push(connection);
        }
        expect(&nodes, 0, "renew", &lease, 200).await;
    }
    expect(&nodes, 0, "release", &lease, 200).await;
    assert_eq!(receive(&mut waiters[0]).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_ends_early_has_no_effect() {
    let nodes = Nodes::start(1).await;
    let mut stream = TcpStream::connect(nodes.node(0).addresses().client)
        .await
        .unwrap();
    let padded = request("acquire", r#"{"resource": "r"} "#);
    stream
        .write_all(padded.trim_end().as_bytes())
        .await
        .unwrap();
    stream.shutdown().await.unwrap();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
    expect(&nodes, 0, "acquire", &json!({"resource": "r"}), 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_for_lack_of_resources_says_when_to_retry() {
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
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_sends_first_if_tls_has_selected_http2() {
    let files = files();
    let nodes = files.start_nodes(1).await;
    let tls = TlsFiles::new(files.path("ca.pem"));
    let tls = tls.certificate(files.path("client.pem"), files.path("client-key.pem"));
    let address = nodes.node(0).addresses().client;
    let endpoint = Channel::from_shared(format!("http://{address}")).unwrap();
    // With this timeout, the client waits for the node's first bytes longer than the node waits for those of the client.
    let channel = ClientTls::open(tls)
        .unwrap()
        .connect_lazy(endpoint, 2 * TIMEOUT);
    expect_granted(
        &mut IssuerClient::new(channel),
        acquire("orders/1", "me", 60_000),
    )
    .await;
}
