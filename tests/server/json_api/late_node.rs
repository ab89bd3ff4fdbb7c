//! A delayed node reads its callers in rotation.

use std::time::Duration;

use fencepost_testing::json_api::{JsonConnection, request};
use serde_json::json;
use tokio::{net::TcpSocket, task::unconstrained};

use super::receive;
use crate::nodes::Nodes;

const BUSY_CONNECTIONS: usize = 60;

/// Makes a first call, by which the node knows the caller of the connection.
async fn connect_from(nodes: &Nodes, client: [u8; 4]) -> JsonConnection {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind((client, 0).into()).unwrap();
    let stream = socket.connect(nodes.node(0).addresses().client).await;
    let mut connection = JsonConnection::new(stream.unwrap());
    let first = json!({"resource": "first"});
    connection.call("inspect", &first).await.unwrap();
    connection
}

/// The node shares the thread of the test, so it is delayed if the test blocks. Tokens show the order of the calls.
#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs several loopback addresses")]
async fn a_caller_does_not_wait_for_all_connections_of_another_one() {
    let nodes = Nodes::start(1).await;
    let mut connections = Vec::new();
    for _ in 0..BUSY_CONNECTIONS {
        connections.push(connect_from(&nodes, [127, 0, 0, 2]).await);
    }
    connections.push(connect_from(&nodes, [127, 0, 0, 3]).await);
    let send_all = async {
        for (n, connection) in connections.iter_mut().enumerate() {
            // Large requests, so that a few are more than the node reads at once.
            let body = json!({"resource": format!("r{n}")}).to_string() + &" ".repeat(3_500);
            connection.send(request("acquire", body)).await.unwrap();
        }
    };
    unconstrained(send_all).await;
    std::thread::sleep(Duration::from_millis(100));

    let mut tokens = Vec::new();
    for connection in &mut connections {
        let token = receive(connection).await.body["token"].take();
        tokens.push(token.as_str().unwrap().parse::<u64>().unwrap());
    }
    let quiet = tokens.pop().unwrap();
    let earlier = tokens.iter().filter(|token| **token < quiet).count();
    assert!(earlier < BUSY_CONNECTIONS / 2, "{earlier} came first");
}
