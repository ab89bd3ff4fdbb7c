//! Callers that open many connections or calls, and do nothing with them.

use fencepost_proto::v1::{InspectRequest, ReleaseRequest, WithdrawRequest};
use fencepost_testing::http2::{Connection, ConnectionResult, WINDOW, framed};
use tokio::{io::AsyncReadExt, net::TcpStream, task::JoinSet};

use super::{Target, pause};

pub(super) async fn idle_connections(target: Target) -> ConnectionResult {
    let mut connections = JoinSet::new();
    for _ in 0..500 {
        let mut connection = TcpStream::connect(target.client).await?;
        connections.spawn(async move { connection.read_u8().await });
    }
    while connections.join_next().await.is_some() {}
    Ok(())
}

pub(super) async fn reset_calls(target: Target) -> ConnectionResult {
    let mut connection = Connection::open(target.client, WINDOW).await?;
    loop {
        for _ in 0..20 {
            let mut call = connection.call("/fencepost.v1.Issuer/Pipeline").await?;
            call.request.send_reset(h2::Reason::CANCEL);
        }
        pause(100).await;
    }
}

pub(super) async fn withdrawals(target: Target) -> ConnectionResult {
    let mut connection = Connection::open(target.client, WINDOW).await?;
    let mut responses = JoinSet::new();
    for number in 0_u64.. {
        let withdraw = WithdrawRequest {
            resource: "ledger".into(),
            holder: "nobody".into(),
            request_id: number.to_be_bytes().to_vec().into(),
            ..WithdrawRequest::default()
        };
        let mut call = connection.call("/fencepost.v1.Issuer/Withdraw").await?;
        call.request.send_data(framed(&withdraw), true)?;
        responses.spawn(call.response);
        if number % 10 == 0 {
            pause(50).await;
            while responses.try_join_next().is_some() {}
        }
    }
    Ok(())
}

pub(super) async fn releases(target: Target) -> ConnectionResult {
    let mut connection = Connection::open(target.client, WINDOW).await?;
    let mut responses = JoinSet::new();
    for token in 1_u64.. {
        let release = ReleaseRequest {
            resource: "ledger".into(),
            holder: "nobody".into(),
            token,
        };
        let mut call = connection.call("/fencepost.v1.Issuer/Release").await?;
        call.request.send_data(framed(&release), true)?;
        responses.spawn(call.response);
        if token % 10 == 0 {
            pause(50).await;
            while responses.try_join_next().is_some() {}
        }
    }
    Ok(())
}

pub(super) async fn idle_http_connections(target: Target) -> ConnectionResult {
    let mut connections = JoinSet::new();
    for _ in 0..100 {
        let mut connection = TcpStream::connect(target.http).await?;
        connections.spawn(async move { connection.read_u8().await });
    }
    while connections.join_next().await.is_some() {}
    Ok(())
}

/// Calls a follower, which forwards the calls of all clients over one connection to the leader.
pub(super) async fn abandoned_calls(target: Target) -> ConnectionResult {
    loop {
        let mut connection = Connection::open(target.follower, WINDOW).await?;
        let inspect = InspectRequest {
            resource: "ledger".into(),
            ..InspectRequest::default()
        };
        let mut responses = JoinSet::new();
        for _ in 0..200 {
            let mut call = connection.call("/fencepost.v1.Issuer/Inspect").await?;
            call.request.send_data(framed(&inspect), true)?;
            responses.spawn(call.response);
        }
        // Some calls have a response, the others are in progress.
        responses.join_next().await;
        drop((responses, connection));
        pause(4_000).await;
    }
}
