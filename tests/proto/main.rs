//! The buffers of a call fit its messages.

use std::{convert::Infallible, future::ready};

use fencepost_proto::v1::{ReleaseRequest, ReleaseResponse, issuer_client::IssuerClient};
use futures_util::FutureExt;
use http_body_util::{BodyExt, Full};
use tonic::{body::Body, codegen::Bytes};

/// Sends a request to a service that answers at once. Returns the size of the request as it was sent.
fn release(resource: String) -> usize {
    let sent = std::cell::Cell::new(0);
    let service = tower::service_fn(|request: http::Request<Body>| {
        let body = request.into_body().collect().now_or_never();
        sent.set(body.expect("ready").expect("a body").to_bytes().len());
        let empty_message = Full::new(Bytes::from_static(&[0; 5]));
        let mut trailers = http::HeaderMap::new();
        trailers.insert("grpc-status", 0.into());
        let body = empty_message.with_trailers(ready(Some(Ok(trailers))));
        ready(Ok::<_, Infallible>(http::Response::new(body)))
    });
    let request = ReleaseRequest {
        resource,
        ..ReleaseRequest::default()
    };
    let response = IssuerClient::new(service).release(request).now_or_never();
    let response = response.expect("ready").expect("a response");
    assert_eq!(response.into_inner(), ReleaseResponse::default());
    sent.get()
}

#[test]
fn a_small_call_allocates_less_than_one_default_buffer_of_tonic() {
    let allocated = allocation_counter::measure(|| assert_eq!(release("a".to_owned()), 5 + 3));
    assert!(allocated.bytes_total < 8 << 10, "{allocated:?}");
}

#[test]
fn a_large_message_is_sent_whole() {
    assert_eq!(release("a".repeat(1 << 20)), 5 + 4 + (1 << 20));
}
