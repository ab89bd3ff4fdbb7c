//! `fencepost ui` over HTTP. The tests of the page itself are in `tests/integrations/browser`.

mod admission;
mod load;
mod readings;

use std::net::SocketAddr;

use fencepost_testing::running::{PATIENCE, Running};
use fencepost_testing::{binary, waiting::eventually};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// A running `fencepost ui`.
struct Ui {
    process: Running,
    address: SocketAddr,
    secret: String,
}

struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Ui {
    fn start(endpoints: &str, arguments: &[&str]) -> Self {
        let mut command = binary::fencepost(&["ui", "--output", "json", "--endpoints", endpoints]);
        let mut process = Running::start(command.args(arguments));
        let printed: Value = serde_json::from_str(&process.wait_for("url")).unwrap();
        let link = printed["url"].as_str().unwrap().strip_prefix("http://");
        let (address, secret) = link.unwrap().split_once("/#secret=").unwrap();
        Self {
            process,
            address: address.parse().unwrap(),
            secret: secret.to_owned(),
        }
    }

    /// Sends a request line without its version, and header lines.
    async fn send(&self, request: &str, headers: &[&str]) -> Response {
        let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
        let exchange = async {
            let mut stream = TcpStream::connect(self.address).await.unwrap();
            let request = format!("{request} HTTP/1.1\r\n{headers}\r\n");
            stream.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).await.unwrap();
            response
        };
        let response = tokio::time::timeout(PATIENCE, exchange).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        Response {
            status: head.split(' ').nth(1).unwrap().parse().unwrap(),
            head: head.to_owned(),
            body: body.to_owned(),
        }
    }

    fn authorization(&self) -> String {
        format!("Authorization: Bearer {}", self.secret)
    }

    /// Sends a request as the page does.
    async fn get(&self, path: &str) -> Response {
        let headers = ["Host: localhost", &self.authorization()];
        self.send(&format!("GET {path}"), &headers).await
    }

    /// Polls until a reading is as wanted, and returns it.
    async fn reading(&self, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        eventually(path, PATIENCE, async || {
            let response = self.get(path).await;
            assert_eq!(response.status, 200, "{}", response.body);
            Some(serde_json::from_str(&response.body).unwrap()).filter(&is_wanted)
        })
        .await
    }

    /// Polls until there is data that is current and as wanted, and returns it.
    async fn data(&self, path: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        let is_wanted = |reading: &Value| {
            reading["stale"] == false && !reading["data"].is_null() && is_wanted(&reading["data"])
        };
        self.reading(path, is_wanted).await["data"].take()
    }
}

/// One field of each object in a list.
fn column(list: &Value, field: &str) -> Value {
    let objects = list.as_array().unwrap().iter();
    objects.map(|object| object[field].clone()).collect()
}
