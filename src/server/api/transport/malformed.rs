//! Rejects malformed requests like any other invalid input.
//!
//! The transport ends a call whose message is too large or not valid protobuf with the transport's own status. A caller
//! would have to treat that as an unknown outcome, although nothing has happened, so this layer replaces the
//! status.

use std::task::{Context, Poll};

use fencepost_proto::failure::Failure;
use tonic::{
    Code, Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
    server::NamedService,
};

/// The largest request. A renewal of 400 leases with the longest names takes about 400 KiB; all others are
/// smaller.
pub(super) const REQUEST_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug)]
pub(super) struct RejectMalformed<S>(pub(super) S);

impl<S: NamedService> NamedService for RejectMalformed<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for RejectMalformed<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Self::Response, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let response = self.0.call(request);
        Box::pin(async move {
            let response = response.await?;
            match replacement(&response) {
                Some(failure) => Ok(failure.into_status().into_http()),
                None => Ok(response),
            }
        })
    }
}

fn replacement(response: &http::Response<Body>) -> Option<Failure> {
    malformed_request(&Status::from_header_map(response.headers())?)
}

/// Returns `None` if the status is about something else.
pub(super) fn malformed_request(status: &Status) -> Option<Failure> {
    // Statuses of this API have details, and say what is wrong.
    if !status.details().is_empty() {
        return None;
    }
    let limit = match status.code() {
        Code::OutOfRange | Code::ResourceExhausted => format!("at most {REQUEST_BYTES_MAX} bytes"),
        Code::Internal => "a message as the protocol defines it".to_owned(),
        _ => return None,
    };
    let mut failure = Failure::invalid("message", limit);
    failure.message = format!("cannot decode the request: {}", status.message());
    Some(failure)
}
