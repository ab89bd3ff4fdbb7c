//! Requests that are not gRPC: reads the whole body within the limits of the port, and then calls their service.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::Arc,
    task::{Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use fencepost_proto::failure::Failure;
use futures_util::future::BoxFuture;
use http::{
    Method,
    header::{CONTENT_LENGTH, CONTENT_TYPE},
};
use http_body::Body as _;
use hyper::{Request, Response, body::Incoming};
use tonic::body::Body;

use super::{
    ConnectionInfo,
    body::{ResponseBody, incomplete},
    stream::{MessageTimeout, StreamUsage},
};

/// How much of a body that is too large is read and discarded. Most clients read the response only after they have sent
/// everything, and would otherwise see a reset connection.
const DISCARDED_BYTES_MAX: u64 = 1 << 20;

/// A request with its body, or with the reason why it has none.
pub(crate) type JsonRequest = Request<Result<Vec<u8>, Failure>>;

/// A service with small requests and responses. A port with one also accepts HTTP/1, and passes it all requests that are not gRPC.
pub(crate) struct JsonService {
    /// At most [`SMALL_BYTES`](super::SMALL_BYTES), which the memory of every stream covers.
    pub(crate) body_bytes_max: usize,
    /// How long an HTTP/1 connection stays open between requests.
    pub(crate) idle_timeout: Duration,
    pub(crate) call: Box<dyn Fn(JsonRequest) -> BoxFuture<'static, Response<Bytes>> + Send + Sync>,
}

/// Decides by the content type, which tonic ignores. tonic answers any path with status 200, which a script would take for
/// a lock. And a web page can send any body, but with this content type its browser would ask first.
pub(super) fn is_grpc<B>(request: &Request<B>) -> bool {
    let kind = request.headers().get(CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        && request.method() != Method::HEAD
        && !request.uri().path().starts_with(JsonService::PREFIX)
}

impl JsonService {
    /// How the paths of the service begin. No gRPC service has such a name.
    pub(crate) const PREFIX: &str = "/v1/";

    pub(super) async fn answer(
        &self,
        stream: Arc<StreamUsage>,
        connection: ConnectionInfo,
        request: Request<Incoming>,
        admission: Result<(), Failure>,
    ) -> Response<ResponseBody> {
        // A request that is incomplete, or whose response is not read, must not keep a holder from connecting.
        stream.end_call();
        let (mut head, body) = request.into_parts();
        let is_head = head.method == Method::HEAD;
        let body = match admission {
            Ok(()) => self.read(body, &stream).await,
            Err(refusal) => Err(refusal),
        };
        head.extensions.insert(stream.budget().clone());
        head.extensions.insert(connection);
        let call = stream.connection().json_call();
        let mut response = (self.call)(Request::from_parts(head, body)).await;
        drop(call);
        if is_head {
            // hyper omits the content only with HTTP/1.
            let length = std::mem::take(response.body_mut()).len();
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        response.map(|bytes| ResponseBody::new(Body::new(axum::body::Body::from(bytes)), stream))
    }

    async fn read(&self, mut body: Incoming, stream: &StreamUsage) -> Result<Vec<u8>, Failure> {
        let (mut bytes, mut received) = (Vec::new(), 0);
        let mut timeout = MessageTimeout::default();
        let max = self.body_bytes_max;
        while body.size_hint().lower().saturating_add(received as u64) <= DISCARDED_BYTES_MAX {
            let frame = poll_fn(|context| match Pin::new(&mut body).poll_frame(context) {
                Poll::Ready(frame) => Poll::Ready(frame.transpose().ok()),
                Poll::Pending => {
                    ready!(timeout.poll_expired(stream, context));
                    Poll::Ready(None)
                }
            });
            match frame.await.ok_or_else(|| incomplete("body"))? {
                None if received <= max => return Ok(bytes),
                None => break,
                Some(frame) => {
                    let data = frame.into_data().unwrap_or_default();
                    received += data.len();
                    if received <= max {
                        bytes.extend_from_slice(&data);
                    }
                }
            }
        }
        Err(Failure::invalid("body", format!("at most {max} bytes")))
    }
}
