//! Reads the HTTP port of a node.

use fencepost_testing::waiting::{TIMEOUT, eventually};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::nodes::Nodes;

/// Returns the status code and the body of an HTTP response.
pub(crate) async fn get(nodes: &Nodes, n: usize, path: &str) -> (u16, String) {
    let address = nodes.node(n).addresses().http;
    let mut stream = TcpStream::connect(address).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (
        head.split(' ').nth(1).unwrap().parse().unwrap(),
        body.to_owned(),
    )
}

/// Waits until the metrics of a node have this line.
pub(crate) async fn wait_for_metric(nodes: &Nodes, n: usize, line: &str) {
    eventually(line, TIMEOUT, async || {
        let text = get(nodes, n, "/metrics").await.1;
        text.lines().any(|found| found == line).then_some(())
    })
    .await;
}
