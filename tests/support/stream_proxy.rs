//! An HTTP/2 proxy that forwards single calls, and can refuse, buffer, stall and cut `Pipeline` streams. It has no TLS.

use std::{
    collections::HashSet,
    future::poll_fn,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use bytes::{Buf as _, Bytes, BytesMut};
use fencepost_proto::v1::{PipelineRequest, pipeline_request::Operation};
use h2::{
    Reason, RecvStream, SendStream,
    client::{ResponseFuture, SendRequest},
    server::SendResponse,
};
use http::{HeaderMap, Request, Response, StatusCode};
use prost::Message as _;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::broadcast,
    task::JoinSet,
};
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};

use crate::{http2::ConnectionResult, proxied_calls::ProxiedCalls, proxy::Direction};

/// The concurrent calls of one connection: the lowest limit that HTTP/2 recommends.
const CALLS_MAX: u32 = 100;

/// The window of a connection. A stalled stream cannot use it up.
const CONNECTION_WINDOW: u32 = 16 << 20;

/// Dropping the proxy closes all connections.
pub struct StreamProxy {
    address: SocketAddr,
    shared: Arc<Shared>,
    _accept_task: AbortOnDropHandle<()>,
}

/// What the proxy does with a new stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamPolicy {
    Forward,
    Refuse(Code),
    /// Responds with this status of HTTP, and none of gRPC.
    HttpError(u16),
    Reset,
    /// Forwards nothing until the request has ended.
    BufferRequests,
    /// Forwards the headers of the response, and its messages only when it has ended.
    BufferResponses,
}

/// What happens to the streams that are open.
#[derive(Clone, Debug)]
pub enum StreamFault {
    /// Nothing passes any more, and neither side gets an error.
    Stall,
    /// Only requests pass.
    HoldResponses,
    Reset,
    /// The stream ends with this status.
    End(Status),
}

/// The connections of callers so far, and what they have sent to the service `Issuer`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub connections: usize,
    pub single_calls: usize,
    /// Includes those that were refused.
    pub streams: usize,
    /// Requests on streams, except for those without an operation.
    pub operations: usize,
    /// Those of them that are a Renew.
    pub renewal_operations: usize,
    /// Connections that have received GOAWAY, and still have calls.
    pub draining: usize,
    /// Calls that [`StreamProxy::throttle`] has refused.
    pub throttled: usize,
}

impl StreamProxy {
    /// Starts a proxy in front of `target`, an IP address with a port.
    pub async fn start(target: impl ToString) -> Self {
        let target: SocketAddr = target.to_string().parse().unwrap();
        let listener = TcpListener::bind((target.ip(), 0)).await.unwrap();
        let shared = Arc::new(Shared {
            target,
            policy: Mutex::new(StreamPolicy::Forward),
            faults: broadcast::Sender::new(16),
            traffic: Mutex::default(),
            streamed: Mutex::default(),
            reloads: broadcast::Sender::new(1),
            throttled: Mutex::default(),
            calls: ProxiedCalls::default(),
        });
        Self {
            address: listener.local_addr().unwrap(),
            shared: Arc::clone(&shared),
            _accept_task: AbortOnDropHandle::new(tokio::spawn(shared.accept(listener))),
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn set_policy(&self, policy: StreamPolicy) {
        *self.shared.policy.lock().unwrap() = policy;
    }

    pub fn inject(&self, fault: StreamFault) {
        // It fails if no stream is open.
        let _ = self.shared.faults.send(fault);
    }

    /// Sends GOAWAY on all connections, and lets their calls finish.
    pub fn reload(&self) {
        let mut traffic = self.shared.traffic.lock().unwrap();
        traffic.draining += self.shared.reloads.send(()).unwrap();
    }

    /// Refuses the next calls of `method`, one for each refusal: with a status, or else with `ENHANCE_YOUR_CALM`.
    pub fn throttle(&self, method: &'static str, refusals: Vec<Option<Status>>) {
        *self.shared.throttled.lock().unwrap() = (method, refusals);
    }

    pub fn calls(&self) -> &ProxiedCalls {
        &self.shared.calls
    }

    pub fn traffic(&self) -> Traffic {
        *self.shared.traffic.lock().unwrap()
    }

    /// Whether a stream has carried an Acquire of `resource`.
    pub fn has_streamed(&self, resource: &str) -> bool {
        self.shared.streamed.lock().unwrap().contains(resource)
    }
}

struct Shared {
    target: SocketAddr,
    policy: Mutex<StreamPolicy>,
    faults: broadcast::Sender<StreamFault>,
    traffic: Mutex<Traffic>,
    /// The resources of the Acquires on streams.
    streamed: Mutex<HashSet<String>>,
    reloads: broadcast::Sender<()>,
    throttled: Mutex<(&'static str, Vec<Option<Status>>)>,
    calls: ProxiedCalls,
}

impl Shared {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        // Aborting this task drops the set, which closes all connections.
        let mut connections = JoinSet::new();
        loop {
            let (caller, _) = listener.accept().await.unwrap();
            self.traffic.lock().unwrap().connections += 1;
            connections.spawn(Arc::clone(&self).serve(caller));
            while connections.try_join_next().is_some() {}
        }
    }

    /// Each connection has its own one to the node, and they end together.
    async fn serve(self: Arc<Self>, caller: TcpStream) -> ConnectionResult {
        let node = TcpStream::connect(self.target).await?;
        caller.set_nodelay(true)?;
        node.set_nodelay(true)?;
        let (node, mut node_connection) = h2::client::Builder::new()
            .initial_connection_window_size(CONNECTION_WINDOW)
            .handshake(node)
            .await?;
        let mut caller = h2::server::Builder::new()
            .initial_connection_window_size(CONNECTION_WINDOW)
            .max_concurrent_streams(CALLS_MAX)
            .handshake(caller)
            .await?;
        let mut calls = JoinSet::new();
        let (mut reloads, mut reloaded) = (self.reloads.subscribe(), 0);
        loop {
            let call = tokio::select! {
                biased;
                Ok(()) = reloads.recv() => {
                    reloaded += 1;
                    caller.graceful_shutdown();
                    continue;
                }
                _ = &mut node_connection => break,
                call = caller.accept() => call,
            };
            let Some(Ok((request, head))) = call else {
                break;
            };
            let reply = Reply { head, body: None };
            calls.spawn(Arc::clone(&self).handle(node.clone(), request, reply));
            while calls.try_join_next().is_some() {}
        }
        let mut traffic = self.traffic.lock().unwrap();
        traffic.draining -= reloaded + reloads.len();
        drop(reloads);
        Ok(())
    }

    /// Returns whether it has refused the call.
    fn throttle(&self, path: &str, reply: &mut Reply) -> Result<bool, h2::Error> {
        let (method, refusals) = &mut *self.throttled.lock().unwrap();
        match refusals.pop_if(|_| path.ends_with(*method)) {
            None => return Ok(false),
            Some(Some(status)) => reply.end(status)?,
            Some(None) => reply.head.send_reset(Reason::ENHANCE_YOUR_CALM),
        }
        self.traffic.lock().unwrap().throttled += 1;
        Ok(true)
    }

    /// Returning before the end of a call resets it on both sides.
    async fn handle(
        self: Arc<Self>,
        node: SendRequest<Bytes>,
        request: Request<RecvStream>,
        mut reply: Reply,
    ) -> Result<(), h2::Error> {
        if self.throttle(request.uri().path(), &mut reply)? {
            return Ok(());
        }
        let method = request.uri().path().strip_prefix("/fencepost.v1.Issuer/");
        if method != Some("Pipeline") {
            self.traffic.lock().unwrap().single_calls += usize::from(method.is_some());
            return self.forward_call(node, request, reply).await;
        }
        let policy = *self.policy.lock().unwrap();
        self.traffic.lock().unwrap().streams += 1;
        match policy {
            StreamPolicy::Refuse(code) => reply.end(Status::new(code, "the proxy has no streams")),
            StreamPolicy::HttpError(code) => {
                let mut response = Response::new(());
                *response.status_mut() = StatusCode::from_u16(code).unwrap();
                reply.send(ResponsePart::Only(response))
            }
            StreamPolicy::Reset => {
                reply.head.send_reset(Reason::REFUSED_STREAM);
                Ok(())
            }
            _ => self.forward_stream(node, request, reply, policy).await,
        }
    }

    async fn forward_call(
        &self,
        node: SendRequest<Bytes>,
        request: Request<RecvStream>,
        mut reply: Reply,
    ) -> Result<(), h2::Error> {
        let (head, mut body) = request.into_parts();
        let mut message = BytesMut::new();
        while let Some(data) = read(&mut body).await? {
            message.extend_from_slice(&data);
        }
        let method = head.uri.path().rsplit('/').next().unwrap();
        let call = self
            .calls
            .begin(method, message.get(5..).unwrap_or_default());
        call.rewrite(&mut message);
        tokio::select! {
            biased;
            status = call.failure() => return reply.end(status),
            () = call.may_pass(Direction::Requests) => {}
            () = reply.cancelled() => return Ok(()),
        }
        let request = Request::from_parts(head, ());
        let (head, mut to_node) = node.ready().await?.send_request(request, false)?;
        // If the node has ended the call, its response says why.
        let _ = to_node.send_data(message.freeze(), true);
        let mut responses = Responses { head, body: None };
        loop {
            let next = async {
                let part = responses.next().await;
                call.may_pass(Direction::Responses).await;
                part
            };
            let part = tokio::select! {
                biased;
                status = call.failure() => return reply.end(status),
                () = reply.cancelled() => return Ok(()),
                part = next => part?,
            };
            match part {
                ResponsePart::Only(_) | ResponsePart::Trailers(_) => return reply.send(part),
                ResponsePart::Data(_) => call.record(|call| call.is_answered = true),
                ResponsePart::Headers(_) => {}
            }
            reply.send(part)?;
        }
    }

    async fn forward_stream(
        &self,
        node: SendRequest<Bytes>,
        request: Request<RecvStream>,
        mut reply: Reply,
        policy: StreamPolicy,
    ) -> Result<(), h2::Error> {
        let mut faults = self.faults.subscribe();
        let (head, mut requests) = request.into_parts();
        let request = Request::from_parts(head, ());
        let (head, mut to_node) = node.ready().await?.send_request(request, false)?;
        let mut responses = Responses { head, body: None };
        let (mut reads_requests, mut reads_responses) = (true, true);
        let (mut uncounted, mut unsent) = (BytesMut::new(), BytesMut::new());
        let mut parts = Vec::new();
        loop {
            tokio::select! {
                biased;
                Ok(fault) = faults.recv() => match fault {
                    StreamFault::Stall => (reads_requests, reads_responses) = (false, false),
                    StreamFault::HoldResponses => reads_responses = false,
                    StreamFault::Reset => return Ok(()),
                    StreamFault::End(status) => return reply.end(status),
                },
                () = reply.cancelled() => return Ok(()),
                data = read(&mut requests), if reads_requests => {
                    let data = data?.unwrap_or_default();
                    reads_requests = !requests.is_end_stream();
                    uncounted.extend_from_slice(&data);
                    self.count_operations(&mut uncounted);
                    unsent.extend_from_slice(&data);
                    if !reads_requests || policy != StreamPolicy::BufferRequests {
                        // If the node has ended the call, its response says why.
                        let _ = to_node.send_data(unsent.split().freeze(), !reads_requests);
                    }
                }
                part = responses.next(), if reads_responses => {
                    let part = part?;
                    let is_last = matches!(part, ResponsePart::Only(_) | ResponsePart::Trailers(_));
                    let is_buffered = match policy {
                        StreamPolicy::BufferRequests => reads_requests,
                        StreamPolicy::BufferResponses => matches!(part, ResponsePart::Data(_)),
                        _ => false,
                    };
                    parts.push(part);
                    if is_last || !is_buffered {
                        parts.drain(..).try_for_each(|part| reply.send(part))?;
                    }
                    if is_last {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Removes the complete messages from `bytes`, and records their operations.
    fn count_operations(&self, bytes: &mut BytesMut) {
        while let Some(mut length) = bytes.get(1..5) {
            let end = 5 + length.get_u32() as usize;
            if bytes.len() < end {
                break;
            }
            let request = PipelineRequest::decode(&bytes.split_to(end)[5..]).unwrap();
            let mut traffic = self.traffic.lock().unwrap();
            traffic.operations += usize::from(request.operation.is_some());
            traffic.renewal_operations +=
                usize::from(matches!(request.operation, Some(Operation::Renew(_))));
            if let Some(Operation::Acquire(acquire)) = request.operation {
                self.streamed.lock().unwrap().insert(acquire.resource);
            }
        }
    }
}

async fn read(body: &mut RecvStream) -> Result<Option<Bytes>, h2::Error> {
    let data = body.data().await.transpose()?;
    let length = data.as_ref().map_or(0, Bytes::len);
    body.flow_control().release_capacity(length)?;
    Ok(data)
}

enum ResponsePart {
    /// Headers that end the call.
    Only(Response<()>),
    Headers(Response<()>),
    Data(Bytes),
    Trailers(HeaderMap),
}

/// What the node sends for one call.
struct Responses {
    head: ResponseFuture,
    body: Option<RecvStream>,
}

impl Responses {
    async fn next(&mut self) -> Result<ResponsePart, h2::Error> {
        let Some(body) = &mut self.body else {
            let (head, body) = (&mut self.head).await?.into_parts();
            let head = Response::from_parts(head, ());
            self.body = Some(body);
            return Ok(match head.headers().contains_key("grpc-status") {
                true => ResponsePart::Only(head),
                false => ResponsePart::Headers(head),
            });
        };
        Ok(match read(body).await? {
            Some(data) => ResponsePart::Data(data),
            None => ResponsePart::Trailers(body.trailers().await?.unwrap_or_default()),
        })
    }
}

/// What the caller receives for one call.
struct Reply {
    head: SendResponse<Bytes>,
    body: Option<SendStream<Bytes>>,
}

impl Reply {
    fn send(&mut self, part: ResponsePart) -> Result<(), h2::Error> {
        match part {
            ResponsePart::Only(head) => drop(self.head.send_response(head, true)?),
            ResponsePart::Headers(head) => self.body = Some(self.head.send_response(head, false)?),
            ResponsePart::Data(data) => self.body.as_mut().unwrap().send_data(data, false)?,
            ResponsePart::Trailers(fields) => self.body.as_mut().unwrap().send_trailers(fields)?,
        }
        Ok(())
    }

    fn end(&mut self, status: Status) -> Result<(), h2::Error> {
        if self.body.is_none() {
            return self.send(ResponsePart::Only(status.into_http()));
        }
        let mut trailers = HeaderMap::new();
        status.add_header(&mut trailers).unwrap();
        self.send(ResponsePart::Trailers(trailers))
    }

    async fn cancelled(&mut self) {
        let reset = poll_fn(|context| match &mut self.body {
            Some(body) => body.poll_reset(context),
            None => self.head.poll_reset(context),
        });
        let _ = reset.await;
    }
}
