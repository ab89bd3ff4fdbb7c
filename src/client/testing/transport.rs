//! Serves gRPC to a client over a pipe in memory. The server's tasks run on the client's runtime, and end with the pipe.

use std::future::ready;
use std::io;
use std::sync::Arc;

use fencepost_proto::failure::{Failure, Reason};
use futures_util::TryStreamExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use tokio::io::DuplexStream;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::transport::Endpoint;
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::node::{Node, State};
use super::watch;
use crate::transport::connections::Connector;

const PIPE_BYTES: usize = 64 << 10;

type Request = hyper::Request<Incoming>;
type Response = hyper::Response<Body>;

pub(super) fn connector(node: &Arc<Node>) -> Connector {
    let node = Arc::clone(node);
    Arc::new(move |endpoint: Endpoint| {
        let node = Arc::clone(&node);
        endpoint.connect_with_connector_lazy(service_fn(move |_| {
            let (client, server) = tokio::io::duplex(PIPE_BYTES);
            tokio::spawn(serve(Arc::clone(&node), server));
            ready(io::Result::Ok(TokioIo::new(client)))
        }))
    })
}

async fn serve(node: Arc<Node>, pipe: DuplexStream) {
    let service = hyper::service::service_fn(|request| {
        let node = Arc::clone(&node);
        async move { io::Result::Ok(route(node, request).await) }
    });
    let mut server = http2::Builder::new(TokioExecutor::new());
    // A test may open and cancel any number of calls at once.
    server.max_concurrent_streams(None);
    server.max_pending_accept_reset_streams(usize::MAX);
    tokio::select! {
        // The client reports a connection that has failed.
        _ = server.serve_connection(TokioIo::new(pipe), service) => {}
        never = node.keep_time() => never,
    }
}

async fn route(node: Arc<Node>, request: Request) -> Response {
    let method = request.uri().path().trim_start_matches("/fencepost.v1.");
    match method {
        "Issuer/Acquire" => unary(request, |message| node.acquire(message)).await,
        "Issuer/Withdraw" => at_once(&node, request, State::withdraw).await,
        "Issuer/Renew" => at_once(&node, request, State::renew).await,
        "Issuer/Release" => at_once(&node, request, State::release).await,
        "Issuer/Inspect" => at_once(&node, request, State::inspect).await,
        "Issuer/List" => at_once(&node, request, State::list).await,
        "Issuer/Watch" => start_watch(node, request).await,
        "Tickets/Resume" => at_once(&node, request, State::resume).await,
        "Guard/Admit" => at_once(&node, request, State::admit).await,
        "Guard/HighWater" => at_once(&node, request, State::high_water).await,
        "Cluster/Status" => at_once(&node, request, State::status).await,
        // After UNIMPLEMENTED, the client would look for another node until its timeout.
        _ => {
            let why =
                format!("the cluster in memory has no {method}: test it with `fencepost dev`");
            Failure::new(Reason::Refused, why).into_status().into_http()
        }
    }
}

/// Answers a call that never waits.
async fn at_once<Q, A>(
    node: &Node,
    request: Request,
    answer: fn(&mut State, Q) -> Result<A, Failure>,
) -> Response
where
    Q: Message + Default + 'static,
    A: Message + 'static,
{
    let answer = |message| ready(node.available().and_then(|mut it| answer(&mut it, message)));
    unary(request, answer).await
}

async fn unary<Q, A, F>(request: Request, answer: impl Fn(Q) -> F) -> Response
where
    Q: Message + Default + 'static,
    A: Message + 'static,
    F: Future<Output = Result<A, Failure>>,
{
    let service = service_fn(|request: tonic::Request<Q>| {
        let answer = answer(request.into_inner());
        async move {
            let answer = answer.await.map_err(Failure::into_status);
            answer.map(tonic::Response::new)
        }
    });
    let mut grpc = Grpc::new(ProstCodec::<A, Q>::default());
    grpc.unary(service, request).await
}

async fn start_watch(node: Arc<Node>, request: Request) -> Response {
    let service = service_fn(move |request: tonic::Request<_>| {
        let stream = watch::start(Arc::clone(&node), request.into_inner());
        let stream = stream.map(|stream| stream.map_err(Failure::into_status));
        ready(
            stream
                .map(tonic::Response::new)
                .map_err(Failure::into_status),
        )
    });
    let mut grpc = Grpc::new(ProstCodec::default());
    grpc.server_streaming(service, request).await
}
