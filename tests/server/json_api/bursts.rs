//! Many calls on a new connection, whose bodies arrive after all their headers. Only the access token identifies the caller.

use std::{convert::Infallible, future::poll_fn};

use axum::body::Body;
use bytes::Bytes;
use fencepost_testing::http2::framed;
use futures_util::{future::join_all, stream};
use tokio_util::sync::CancellationToken;
use tonic::{codegen::Service, transport::Channel};

use super::access::token_entry;
use crate::{
    access::{channel, files},
    nodes::inspect,
};

const CALLS: usize = 100;

/// Returns the HTTP status of each call, or its gRPC status if that is a failure.
async fn burst(mut channel: Channel, token: Option<&str>, is_grpc: bool) -> Vec<String> {
    let (path, kind, message) = match is_grpc {
        true => (
            "/fencepost.v1.Issuer/Inspect",
            "application/grpc",
            framed(&inspect("r")),
        ),
        false => (
            "/v1/inspect",
            "application/json",
            Bytes::from(r#"{"resource": "r"}"#),
        ),
    };
    #[expect(clippy::async_yields_async, reason = "the response is awaited later")]
    let mut send = async |request: http::request::Builder, body: Body| {
        poll_fn(|context| channel.poll_ready(context))
            .await
            .unwrap();
        channel.call(request.body(tonic::body::Body::new(body)).unwrap())
    };
    let (has_headers, mut calls) = (CancellationToken::new(), Vec::new());
    for _ in 0..CALLS {
        let mut request = http::Request::post(path).header("content-type", kind);
        if let Some(token) = token {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        let (has_headers, message) = (has_headers.clone(), message.clone());
        let body = stream::once(async move {
            has_headers.cancelled().await;
            Ok::<_, Infallible>(message)
        });
        calls.push(send(request, Body::from_stream(body)).await);
    }
    // The node reads the streams in order.
    send(http::Request::get("/"), Body::empty())
        .await
        .await
        .unwrap();
    has_headers.cancel();
    let responses = join_all(calls).await.into_iter().map(Result::unwrap);
    responses
        .map(|response| match response.headers().get("grpc-status") {
            Some(status) => status.to_str().unwrap().to_owned(),
            None => response.status().as_str().to_owned(),
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_token_with_rights_may_have_many_calls_at_once() {
    let files = files();
    let (web, idle, empty) = (token_entry("web"), token_entry("idle"), token_entry(""));
    let rules =
        format!("[web]\ntokens = ['{web}', '{empty}']\nhold = ['*']\n[idle]\ntokens = ['{idle}']");
    files.write("access.toml", &rules);
    let nodes = files.start_nodes(1).await;
    for (token, [json, grpc], count) in [
        (Some("web"), ["200", "200"], CALLS),
        (Some("wrong"), ["401", "16"], CALLS),
        (Some(""), ["401", "16"], CALLS),
        (Some("idle"), ["429", "8"], CALLS - 2),
        (None, ["429", "8"], CALLS - 2),
    ] {
        for (is_grpc, expected) in [(false, json), (true, grpc)] {
            let statuses = burst(channel(&files, &nodes, 0, None), token, is_grpc).await;
            let matching = statuses.iter().filter(|status| *status == expected);
            assert_eq!(matching.count(), count, "{token:?}: {statuses:?}");
        }
    }
}
