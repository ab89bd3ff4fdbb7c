//! A client of the JSON API that writes HTTP/1 by hand, so that tests decide every byte and when the connection closes.

use std::{io, net::SocketAddr};

use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

#[derive(Debug)]
pub struct JsonResponse {
    pub status: u16,
    /// The lines of the headers, in lower case.
    pub headers: Vec<String>,
    /// Null if there is none.
    pub body: Value,
}

pub struct JsonConnection(BufReader<TcpStream>);

/// Returns the bytes of a call, such as `acquire`.
pub fn request(call: &str, body: impl std::fmt::Display) -> String {
    let body = body.to_string();
    format!(
        "POST /v1/{call} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

impl JsonConnection {
    pub fn new(stream: TcpStream) -> Self {
        Self(BufReader::new(stream))
    }

    pub async fn open(address: SocketAddr) -> io::Result<Self> {
        Ok(Self::new(TcpStream::connect(address).await?))
    }

    pub async fn call(&mut self, call: &str, body: &Value) -> io::Result<JsonResponse> {
        self.send(request(call, body)).await?;
        self.receive().await
    }

    pub async fn send(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        self.0.write_all(bytes.as_ref()).await
    }

    /// Closes only the sending side.
    pub async fn half_close(&mut self) -> io::Result<()> {
        self.0.shutdown().await
    }

    pub async fn receive(&mut self) -> io::Result<JsonResponse> {
        let first = self.line().await?;
        let status = first.split(' ').nth(1).and_then(|code| code.parse().ok());
        let status = status.ok_or_else(|| io::Error::other(format!("no status in {first:?}")))?;
        let mut headers = Vec::new();
        loop {
            match self.line().await? {
                line if line.is_empty() => break,
                line => headers.push(line),
            }
        }
        let length = headers
            .iter()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        self.0.read_exact(&mut body).await?;
        let body = match body.is_empty() {
            true => Value::Null,
            false => serde_json::from_slice(&body)?,
        };
        Ok(JsonResponse {
            status,
            headers,
            body,
        })
    }

    async fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        let line = line
            .strip_suffix("\r\n")
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        Ok(line.to_lowercase())
    }
}
