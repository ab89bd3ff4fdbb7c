//! The connection limit of the ports, and malformed messages.

use std::{
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

use fencepost_proto::v1;
use fencepost_testing::http2::{Connection, WINDOW};
use tonic::{Code, Request, client::Grpc, codegen::http::uri::PathAndQuery};
use tonic_prost::ProstCodec;

use crate::nodes::{
    Nodes, acquire, assert_invalid, error_info, expect_granted, silent_http2_connection,
};

const TTL: u64 = 60_000;

/// Connections that each keep a call open, which waits for the rest of its request.
async fn connections_with_calls(
    client: Ipv4Addr,
    address: SocketAddr,
    path: &str,
    count: usize,
) -> Vec<Connection> {
    let mut connections = Vec::new();
    for _ in 0..count {
        let mut connection = Connection::open_from(client, address, WINDOW)
            .await
            .unwrap();
        // The node may have closed the connection immediately.
        if let Ok(call) = connection.call(path).await {
            connection.keep(call);
            connections.push(connection);
        }
    }
    connections
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_beyond_the_limit_replaces_one_without_calls_and_is_counted() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-connections", "16");
    nodes.run_all().await;
    let address = nodes.node(0).addresses().client;
    let _open: Vec<_> = (0..16).map(|_| silent_http2_connection(address)).collect();
    expect_granted(&mut nodes.issuer(0), acquire("r", "a", TTL)).await;
    let page = crate::metrics::get(&nodes, 0, "/metrics").await.1;
    let counted = "fencepost_connections_refused_total{port=\"client\"} 1";
    assert!(page.lines().any(|line| line == counted), "{page}");
    let status = nodes.cluster(0).status(v1::StatusRequest {}).await;
    let status = status.unwrap().into_inner();
    assert_eq!(status.connections_max, 16);
    assert!((1..=16).contains(&status.connections));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_calls_on_all_connections_loses_some_to_another_client() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-connections", "16");
    nodes.run_all().await;
    let address = nodes.node(0).addresses().client;
    let greedy = Ipv4Addr::new(127, 0, 0, 2);
    let _greedy =
        connections_with_calls(greedy, address, "/fencepost.v1.Issuer/Pipeline", 16).await;
    // Each client keeps its own connection.
    let mut others = [(); 4].map(|()| nodes.issuer(0));
    for (number, other) in others.iter_mut().enumerate() {
        expect_granted(other, acquire(&format!("r{number}"), "a", TTL)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn strangers_with_calls_on_all_connections_do_not_block_members() {
    let mut nodes = Nodes::start(3).await;
    let leader = nodes.leader().await;
    let others = (0..3).filter(|node| *node != leader);
    let ports: Vec<_> = others
        .map(|node| nodes.node(node).addresses().peer)
        .collect();
    nodes.crash(leader).await;
    let mut strangers = Vec::new();
    for address in ports {
        let hello = "/fencepost.peer.v1.Peer/Hello";
        strangers.push(connections_with_calls(Ipv4Addr::UNSPECIFIED, address, hello, 150).await);
    }
    nodes.run(leader).await.unwrap();
    nodes.leader().await;
    for node in 0..3 {
        let resource = format!("r{node}");
        expect_granted(&mut nodes.issuer(node), acquire(&resource, "a", TTL)).await;
    }
}

/// An HTTP/2 frame.
fn frame(kind: u8, flags: u8, stream: u32, content: &[u8]) -> Vec<u8> {
    let length = u32::try_from(content.len()).unwrap().to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()];
    [&head.concat(), content].concat()
}

#[tokio::test(flavor = "multi_thread")]
async fn many_cancelled_calls_do_not_end_the_others_on_their_connection() {
    const HEADERS: u8 = 1;
    const RESET: u8 = 3;
    const GO_AWAY: u8 = 7;
    let nodes = Nodes::start(1).await;
    let mut connection = silent_http2_connection(nodes.node(0).addresses().client);
    // POST and http from the static table, and `/` as the path.
    let head = [0x83, 0x86, 0x84];
    // The resets arrive before the node has handled the calls.
    let mut calls = Vec::new();
    for stream in (1..1_000).step_by(2) {
        calls.extend(frame(HEADERS, 4, stream, &head));
        calls.extend(frame(RESET, 0, stream, &[0, 0, 0, 8]));
    }
    calls.extend(frame(HEADERS, 5, 1_001, &head));
    connection.write_all(&calls).unwrap();
    let answer = tokio::task::spawn_blocking(move || {
        // `silent_http2_connection` has read the first byte of a frame.
        let mut first = vec![0];
        loop {
            let mut head = [0; 9];
            head[..first.len()].copy_from_slice(&first);
            connection.read_exact(&mut head[first.len()..]).unwrap();
            first.clear();
            let mut content = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
            connection.read_exact(&mut content).unwrap();
            if matches!(head[3], HEADERS | GO_AWAY) {
                return head[3];
            }
        }
    });
    assert_eq!(answer.await.unwrap(), HEADERS);
}

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_replaced_for_a_client() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-connections", "16");
    nodes.run_all().await;
    let address = nodes.node(0).addresses().client;
    let _silent: Vec<_> = (0..20)
        .map(|_| TcpStream::connect(address).unwrap())
        .collect();
    let mut issuer = nodes.issuer(0);
    let granted = expect_granted(&mut issuer, acquire("r", "a", TTL));
    let granted = tokio::time::timeout(Duration::from_secs(5), granted).await;
    granted.expect("it is granted before the silent connections time out");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_request_is_refused_like_other_invalid_input() {
    let nodes = Nodes::start(1).await;
    let mut client = Grpc::new(nodes.raw(0));
    client.ready().await.unwrap();
    // Its first field is a number, but an acquire has a string there.
    let odd = v1::PipelineRequest {
        id: 7,
        ..v1::PipelineRequest::default()
    };
    let path = PathAndQuery::from_static("/fencepost.v1.Issuer/Acquire");
    let codec = ProstCodec::<v1::PipelineRequest, v1::AcquireResponse>::default();
    let answer = client.unary(Request::new(odd), path, codec).await;
    assert_invalid(&error_info(&answer.unwrap_err()), "message");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_malformed_request_ends_its_stream_with_an_error() {
    let nodes = Nodes::start(1).await;
    let mut client = Grpc::new(nodes.raw(0));
    client.ready().await.unwrap();
    let odd = tokio_stream::iter([acquire("r", "a", TTL)]);
    let path = PathAndQuery::from_static("/fencepost.v1.Issuer/Pipeline");
    let codec = ProstCodec::<v1::AcquireRequest, v1::PipelineResponse>::default();
    let answers = client.streaming(Request::new(odd), path, codec).await;
    let end = answers.unwrap().into_inner().message().await.unwrap_err();
    let (code, _, metadata) = error_info(&end);
    assert_eq!(
        (code, metadata["field"].as_str()),
        (Code::InvalidArgument, "message")
    );
}
