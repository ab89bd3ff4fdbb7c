//! Callers that misuse the JSON API over HTTP/1.

use std::io;

use fencepost_testing::{
    http2::{ConnectionResult, other_address},
    json_api::{JsonConnection, request},
};
use tokio::{net::TcpSocket, task::JoinSet};

use super::{Target, pause};

/// The start of a request, without the length of its body and the end of its headers.
const HEAD: &str =
    "POST /v1/acquire HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n";

pub(super) async fn slow_headers(target: Target) -> ConnectionResult {
    on_connections(target, 30, |connection| {
        drip(connection, format!("{HEAD}Padding: {}", "x".repeat(7_000)))
    })
    .await
}

pub(super) async fn slow_bodies(target: Target) -> ConnectionResult {
    on_connections(target, 30, |connection| {
        let start = " ".repeat(3_000);
        drip(
            connection,
            format!("{HEAD}Content-Length: 4096\r\n\r\n{start}"),
        )
    })
    .await
}

/// Sends `start`, and then single bytes.
async fn drip(mut connection: JsonConnection, start: String) -> io::Result<()> {
    connection.send(start).await?;
    loop {
        pause(300).await;
        connection.send(" ").await?;
    }
}

/// The node reads and discards a body of this size.
pub(super) async fn oversized_bodies(target: Target) -> ConnectionResult {
    let mut connection = connect(target).await?;
    let oversized = request("acquire", " ".repeat(1 << 20));
    loop {
        connection.send(&oversized).await?;
        connection.receive().await?;
        pause(200).await;
    }
}

pub(super) async fn endless_chunks(target: Target) -> ConnectionResult {
    on_connections(target, 3, |mut connection| async move {
        let head = format!("{HEAD}Transfer-Encoding: chunked\r\n\r\n");
        connection.send(head).await?;
        let chunks = format!("1000\r\n{}\r\n", " ".repeat(0x1000)).repeat(16);
        loop {
            connection.send(&chunks).await?;
            pause(30).await;
        }
    })
    .await
}

pub(super) async fn idle_keep_alive(target: Target) -> ConnectionResult {
    on_connections(target, 60, |mut connection| async move {
        let inspect = request("inspect", r#"{"resource": "ledger"}"#);
        connection.send(inspect).await?;
        loop {
            connection.receive().await?;
        }
    })
    .await
}

/// The requests are invalid, because those have the longest responses and cost the cluster nothing.
pub(super) async fn unread_responses(target: Target) -> ConnectionResult {
    let mut connection = connect(target).await?;
    let requests = request("acquire", r#"{"unknown": 1}"#).repeat(100);
    loop {
        connection.send(&requests).await?;
        pause(20).await;
    }
}

/// The first one gets the lock, and keeps it.
pub(super) async fn many_waiters(target: Target) -> ConnectionResult {
    on_connections(target, 150, |mut connection| async move {
        let job = r#"{"resource": "crowded", "ttl_ms": 600000, "wait_ms": 600000}"#;
        connection.send(request("acquire", job)).await?;
        connection.receive().await.map(drop)
    })
    .await
}

/// Runs `misuse` on `count` connections, and replaces those that end.
async fn on_connections<F: Future<Output = io::Result<()>> + Send + 'static>(
    target: Target,
    count: usize,
    misuse: fn(JsonConnection) -> F,
) -> ConnectionResult {
    let mut connections = JoinSet::new();
    for _ in 0..count {
        connections.spawn(async move {
            loop {
                if let Ok(connection) = connect(target).await {
                    // Replace the connection, regardless of why it ended.
                    let _ = misuse(connection).await;
                }
                pause(1_000).await;
            }
        });
        pause(5).await;
    }
    while connections.join_next().await.is_some() {}
    Ok(())
}

/// These callers have their own address, and so their own share of the connections.
async fn connect(target: Target) -> io::Result<JsonConnection> {
    let socket = TcpSocket::new_v4()?;
    socket.set_recv_buffer_size(4 << 10)?;
    socket.bind((other_address(target.client, 4), 0).into())?;
    Ok(JsonConnection::new(socket.connect(target.client).await?))
}
