//! The HTTP client for the JSON APIs of fencepost and etcd. It uses hyper, as the gRPC clients do.

use anyhow::{Result, ensure};
use http_body_util::BodyExt;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_TYPE, HOST, HeaderValue};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::TcpStream;

/// One HTTP/1.1 connection. It never reconnects, so a server that does not keep it open fails the run.
pub(super) struct JsonConnection {
    sender: SendRequest<String>,
    host: HeaderValue,
}

impl JsonConnection {
    pub(super) async fn open(address: &str) -> Result<Self> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (sender, connection) = http1::handshake(TokioIo::new(socket)).await?;
        tokio::spawn(connection);
        let host = address.parse()?;
        Ok(Self { sender, host })
    }

    /// Returns the parsed response. Fails unless its status is 200.
    pub(super) async fn post(&mut self, path: &str, body: &Value) -> Result<Value> {
        let request = Request::post(path)
            .header(HOST, &self.host)
            .header(CONTENT_TYPE, "application/json")
            .body(serde_json::to_string(body)?)?;
        self.sender.ready().await?;
        let response = self.sender.send_request(request).await?;
        let status = response.status();
        let body = response.into_body().collect().await?.to_bytes();
        ensure!(status == StatusCode::OK, "{path}: {status}, {body:?}");
        Ok(serde_json::from_slice(&body)?)
    }
}
