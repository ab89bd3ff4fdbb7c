//! Nodes that pass each call to the script, whether it is a single call or an operation on a stream.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    net::SocketAddr,
    pin::Pin,
    time::{Duration, Instant},
};

use bytes::{Buf as _, BufMut as _, Bytes};
use fencepost_proto::failure::{Effect, Failure, Reason};
use fencepost_testing::ports;
use futures_util::{
    FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, future::BoxFuture, stream,
};
use hyper::{server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::{
    net::TcpListener,
    sync::mpsc::{self, UnboundedReceiver, UnboundedSender},
    task::{AbortHandle, JoinSet},
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{
    Code, Request, Response, Status, Streaming,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
    server::{Grpc, StreamingService},
};

use crate::{
    protobuf,
    script::Case,
    term::{Term, Variables},
};

const NODES: usize = 5;

pub(crate) struct Call {
    pub(crate) method: String,
    /// The request, with the further fields `node`, `address` and `timeout_ms`. A Renew also has those of its only
    /// item.
    pub(crate) fields: Value,
    pub(crate) at: Instant,
    node: usize,
    responses: UnboundedSender<Result<Value, Status>>,
}

impl Call {
    /// Waits until the client has cancelled a single call.
    pub(crate) fn cancelled(&self) -> impl Future<Output = ()> + use<> {
        let responses = self.responses.clone();
        async move { responses.closed().await }
    }
}

pub(crate) struct Nodes {
    pub(crate) calls: UnboundedReceiver<Call>,
    addresses: Vec<String>,
    /// What each node answers to `Status`. All its responses have that header.
    statuses: Vec<Value>,
    /// Each response has the next index, and each grant has that index as its token.
    applied_index: u64,
    /// The TTL of the last request for each resource.
    ttls: BTreeMap<String, Value>,
    servers: Vec<AbortHandle>,
    tasks: JoinSet<()>,
}

impl Nodes {
    pub(crate) async fn start(case: &Case) -> Self {
        let (sender, calls) = mpsc::unbounded_channel();
        let (mut addresses, mut servers, mut tasks) = (Vec::new(), Vec::new(), JoinSet::new());
        for node in 1..=NODES {
            // A client still calls a stopped node, so no other case may get its port. There are too few reserved ports
            // for all nodes.
            let port = if case.stops(node) { ports::free() } else { 0 };
            let listener = TcpListener::bind(("127.0.0.1", port))
                .await
                .expect("a free port");
            addresses.push(listener.local_addr().expect("it is bound").to_string());
            servers.push(tasks.spawn(serve(listener, node, sender.clone())));
        }
        let status = |node| {
            let leader = json!({"node_id": 1, "address": addresses[0], "term": 1});
            let cluster_id = "a".repeat(32);
            let header = json!({"cluster_id": cluster_id, "issuer": "test", "node_id": node, "leader": leader});
            json!({"header": header, "in_touch": true, "floor": 1, "term": 1})
        };
        Self {
            calls,
            statuses: (1..=NODES).map(status).collect(),
            addresses,
            applied_index: 100,
            ttls: BTreeMap::new(),
            servers,
            tasks,
        }
    }

    /// Returns `$node1`, `$member1`, `$leader1` and so on.
    pub(crate) fn variables(&self) -> Variables {
        let of_node = |(id, address): (usize, &String)| {
            let member = json!({"node_id": id, "client_address": address, "voter": true});
            let leader = json!({"node_id": id, "address": address});
            [
                (format!("node{id}"), json!(address)),
                (format!("member{id}"), member),
                (format!("leader{id}"), leader),
            ]
        };
        (1..).zip(&self.addresses).flat_map(of_node).collect()
    }

    pub(crate) fn configure(&mut self, nodes: &Term, fields: &Value) {
        for (node, status) in (1..).zip(&mut self.statuses) {
            if nodes.accepts(node) {
                merge(status, fields);
            }
        }
    }

    /// Closes the node's port and its connections.
    pub(crate) fn stop(&self, node: usize) {
        self.servers[node - 1].abort();
    }

    /// Sends the usual response with these fields, or the error that they describe.
    pub(crate) fn answer(&mut self, call: &Call, mut fields: Value) -> Result<(), String> {
        let delay = fields.as_object_mut().and_then(|it| it.remove("delay_ms"));
        let response = match failure(&fields)? {
            Some(status) => Err(status),
            None => {
                let response = self.response(call, fields);
                protobuf::encode(&format!("{}Response", call.method), &response)?;
                Ok(response)
            }
        };
        let responses = call.responses.clone();
        let send = move || drop(responses.send(response));
        match delay.and_then(|delay| delay.as_u64()) {
            None => send(),
            Some(delay) => {
                let delay = tokio::time::sleep(Duration::from_millis(delay));
                self.tasks.spawn(delay.map(|()| send()));
            }
        }
        Ok(())
    }

    fn response(&mut self, call: &Call, mut fields: Value) -> Value {
        self.applied_index += 1;
        let (request, status) = (&call.fields, &self.statuses[call.node - 1]);
        let mut header = json!({"applied_index": self.applied_index});
        merge(&mut header, &status["header"]);
        if let Some(changes) = fields.as_object_mut().and_then(|it| it.remove("header")) {
            merge(&mut header, &changes);
        }
        let outcome = |usual: Value| match fields.as_object() {
            Some(object) if object.is_empty() => usual,
            _ => fields.clone(),
        };
        let mut response = match call.method.as_str() {
            "Acquire" | "Resume" | "Withdraw" => {
                let resource = request["resource"].to_string();
                let lease_ms = request.get("ttl_ms").cloned().unwrap_or(json!(2_000));
                let mut response = if call.method == "Withdraw" {
                    outcome(json!({"left": "WITHDRAWN"}))
                } else {
                    self.ttls.insert(resource, lease_ms.clone());
                    outcome(json!({"granted": {}}))
                };
                if let Some(granted) = response.get_mut("granted") {
                    let changes = protobuf::expand("Granted", granted.take());
                    *granted = json!({"token": self.applied_index, "lease_ms": lease_ms});
                    merge(granted, &changes.into());
                }
                response
            }
            "Renew" if fields.get("outcomes").is_none() => {
                let renewed = |item: &Value| {
                    let usual = self.ttls.get(&item["resource"].to_string());
                    let ttl = Some(&item["ttl_ms"]).filter(|ttl| **ttl != 0).or(usual);
                    outcome(json!({"renewed": ttl.unwrap_or(&json!(30_000))}))
                };
                let items = request["items"].as_array().into_iter().flatten();
                json!({"outcomes": items.map(renewed).collect::<Value>()})
            }
            "Release" => outcome(json!({"released": {}})),
            "Watch" => {
                let (cluster_id, index) = (&header["cluster_id"], &header["applied_index"]);
                fields["cursor"] = json!({"cluster_id": cluster_id, "index": index});
                fields
            }
            "Status" => {
                let mut response = json!({"applied_index": header["applied_index"]});
                merge(&mut response, status);
                merge(&mut response, &fields);
                response
            }
            _ => fields,
        };
        response["header"] = header;
        response
    }
}

fn merge(target: &mut Value, changes: &Value) {
    match (target, changes) {
        (Value::Object(target), Value::Object(changes)) => {
            for (name, value) in changes {
                merge(target.entry(name).or_insert(Value::Null), value);
            }
        }
        (target, value) => *target = value.clone(),
    }
}

/// Returns the status for the field `error`, which is a node's reason, or for `status`, which is a proxy's code.
fn failure(fields: &Value) -> Result<Option<Status>, String> {
    const MESSAGE: &str = "scripted failure";
    if let Some(name) = fields["status"].as_str() {
        let is_named =
            |code: &Code| format!("{code:?}").eq_ignore_ascii_case(&name.replace('_', ""));
        let code = (0..=16).map(Code::from_i32).find(is_named);
        let code = code.ok_or_else(|| format!("gRPC has no status {name}"))?;
        return Ok(Some(Status::new(code, MESSAGE)));
    }
    let Some(name) = fields["error"].as_str() else {
        return Ok(None);
    };
    let reason = Reason::all().find(|reason| reason.name() == name);
    let reason = reason.ok_or_else(|| format!("nodes have no reason {name}"))?;
    let mut failure = Failure::new(reason, MESSAGE);
    failure.retry_after = fields["retry_after_ms"].as_u64().map(Duration::from_millis);
    failure.field = fields["field"].as_str().map(str::to_owned);
    failure.deadline = fields["deadline"] == true;
    if fields["effect"] == "unknown" {
        failure.effect = Effect::Unknown;
    }
    Ok(Some(failure.into_status()))
}

async fn serve(listener: TcpListener, node: usize, calls: UnboundedSender<Call>) {
    let address = listener.local_addr().expect("it is bound");
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let _ = socket.set_nodelay(true);
        let calls = calls.clone();
        let service = service_fn(move |request: http::Request<hyper::body::Incoming>| {
            let method = request.uri().path().rsplit('/').next().unwrap_or_default();
            let handler = Handler {
                node,
                address,
                method: method.to_owned(),
                calls: calls.clone(),
            };
            async { Ok::<_, Infallible>(Grpc::new(Raw).streaming(handler, request).await) }
        });
        let builder = http2::Builder::new(TokioExecutor::new());
        connections.spawn(builder.serve_connection(TokioIo::new(socket), service));
    }
}

/// Serves one gRPC call.
#[derive(Clone)]
struct Handler {
    node: usize,
    address: SocketAddr,
    method: String,
    calls: UnboundedSender<Call>,
}

type Responses<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Handler {
    /// Passes a call to the script. If the script drops it, the call stays open.
    fn submit(&self, method: &str, mut fields: Value, timeout_ms: Value) -> Responses<Value> {
        if let Some([item]) = fields["items"].as_array().cloned().as_deref() {
            merge(&mut fields, item);
        }
        merge(
            &mut fields,
            &json!({"node": self.node, "address": self.address, "timeout_ms": timeout_ms}),
        );
        let (responses, receiver) = mpsc::unbounded_channel();
        let _ = self.calls.send(Call {
            method: method.to_owned(),
            fields,
            at: Instant::now(),
            node: self.node,
            responses,
        });
        let responses = UnboundedReceiverStream::new(receiver).chain(stream::pending());
        let count = if method == "Watch" { usize::MAX } else { 1 };
        responses.take(count).boxed()
    }

    async fn single_call(
        self,
        request: Request<Streaming<Bytes>>,
    ) -> Result<Responses<Value>, Status> {
        let timeout = request.metadata().get("grpc-timeout");
        let timeout_ms = timeout.and_then(|it| parse_timeout(it.to_str().ok()?));
        let message = request.into_inner().message().await?.unwrap_or_default();
        let fields = protobuf::decode(&format!("{}Request", self.method), &message);
        let mut responses = self.submit(&self.method, fields, timeout_ms.into());
        // Like a real node, this sends no headers before the first response.
        let first = responses.next().await.transpose()?;
        Ok(stream::iter(first.map(Ok)).chain(responses).boxed())
    }

    async fn operation(self, message: Bytes) -> Result<Value, Status> {
        let request = protobuf::decode("PipelineRequest", &message);
        let methods = ["Acquire", "Renew", "Release", "Withdraw", "Inspect", "List"];
        let is_set = |method: &&str| !request[method.to_lowercase()].is_null();
        let (field, response) = match methods.into_iter().find(is_set) {
            Some(method) => {
                let field = method.to_lowercase();
                let (fields, timeout_ms) = (request[&field].clone(), request["timeout_ms"].clone());
                let response = self.submit(method, fields, timeout_ms).next().await;
                (field, response.expect("the stream has one item"))
            }
            None => {
                let failure = Failure::invalid("operation", "one of the operations");
                (String::new(), Err(failure.into_status()))
            }
        };
        Ok(match response {
            Ok(response) => json!({"id": request["id"], field: response}),
            Err(status) => json!({"id": request["id"], "failure": {
                "code": i32::from(status.code()),
                "message": status.message(),
                "details": hex::encode(status.details()),
            }}),
        })
    }
}

impl StreamingService<Bytes> for Handler {
    type Response = Bytes;
    type ResponseStream = Responses<Bytes>;
    type Future = BoxFuture<'static, Result<Response<Responses<Bytes>>, Status>>;

    fn call(&mut self, request: Request<Streaming<Bytes>>) -> Self::Future {
        let (handler, message) = (self.clone(), format!("{}Response", self.method));
        Box::pin(async move {
            let responses = if handler.method == "Pipeline" {
                let requests = request.into_inner();
                let operations = requests.map_ok(move |it| handler.clone().operation(it));
                operations.try_buffer_unordered(usize::MAX).boxed()
            } else {
                handler.single_call(request).await?
            };
            let encode = move |response| {
                let bytes = protobuf::encode(&message, &response);
                Bytes::from(bytes.expect("`answer` has checked it"))
            };
            Ok(Response::new(responses.map_ok(encode).boxed()))
        })
    }
}

/// Returns the milliseconds of a header `grpc-timeout`.
fn parse_timeout(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: u64 = number.parse().ok()?;
    Some(match unit {
        "n" => number / 1_000_000,
        "u" => number / 1_000,
        "m" => number,
        "S" => number * 1_000,
        "M" => number * 60_000,
        _ => number * 3_600_000,
    })
}

/// Passes messages as bytes.
struct Raw;

impl Codec for Raw {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, item: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}
