//! The HTTP headers and gRPC metadata of guards. An input has one `name:value` on each line.

use std::convert::Infallible;

use fencepost_core::guard::{Rules, memory::MemoryGuard};
use fencepost_core::sequencer::{MissingIssuer, PresentedToken, Sequencer};
use fencepost_core::token::TokenValue;
use fencepost_guards::http::{GuardLayer, StaleAnswer, resource_of_token};
use futures_util::FutureExt;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode};
use tower::{Layer, ServiceExt, service_fn};

use crate::Parser;
use crate::input::{find, texts};
use crate::memory::{limit, within};

pub(crate) const REQUEST: Parser = Parser {
    name: "request headers",
    check: check_request,
    samples: || {
        texts(&[
            "X-Fencing-Token: 100\nX-Resource-Id: accounts/1\nX-Fencing-Issuer: prod\nHost: a",
            "x-fencing-token:99\nx-resource-id:accounts/1\nx-fencing-issuer:prod\ncontent-type:application/grpc+proto",
            "x-fencing-token:7\nx-resource-id:a%2C%20b\nx-fencing-issuer:%E6%97%A5\ncontent-type:application/grpc-web",
            "x-resource-id:accounts/1\nx-fencing-token:9223372036854775807",
        ])
    },
};

pub(crate) const STALE_RESPONSE: Parser = Parser {
    name: "stale response",
    check: check_stale_response,
    samples: || {
        texts(&[
            "X-Required-Token: 100",
            "x-required-token:9223372036854775807\nx-fencing-token:65537",
        ])
    },
};

/// What the layer needs for any request: its future, a mark and the headers of a response.
const LAYER_BYTES: usize = 8 << 10;

fn lines(input: &[u8]) -> Vec<(&str, &[u8])> {
    let lines = input.split(|byte| *byte == b'\n');
    let headers = lines.filter_map(|line| {
        let at = find(line, b":")?;
        Some((str::from_utf8(&line[..at]).ok()?, &line[at + 1..]))
    });
    headers.collect()
}

/// Omits the lines that an HTTP server does not pass on.
fn header_map(lines: &[(&str, &[u8])]) -> HeaderMap {
    let headers = lines.iter().filter_map(|(name, value)| {
        Some((
            HeaderName::try_from(*name).ok()?,
            HeaderValue::from_bytes(value).ok()?,
        ))
    });
    headers.collect()
}

fn check_request(input: &[u8]) -> bool {
    let lines = lines(input);
    check_layer(header_map(&lines), LAYER_BYTES + limit(3, input));
    let parse = || PresentedToken::from_headers(lines.iter().copied());
    let Ok(presented) = within(limit(3, input), parse) else {
        return false;
    };
    let issuer = "prod".parse().unwrap();
    let sequencer = presented
        .into_sequencer(&issuer, MissingIssuer::Accept)
        .unwrap();
    let encoded = sequencer
        .to_headers()
        .map(|(name, value)| (name, HeaderValue::try_from(value).unwrap()));
    let encoded = encoded
        .iter()
        .map(|(name, value)| (*name, value.as_bytes()));
    assert_eq!(PresentedToken::from_headers(encoded), Ok(sequencer.into()));
    true
}

/// Sends the headers to a guarded service. The layer repeats parts of them in its responses.
fn check_layer(headers: HeaderMap, bytes_max: usize) {
    let mark: Sequencer = "prod:accounts/1:100".parse().unwrap();
    let guard = MemoryGuard::new(Rules::issued_by(mark.issuer.clone()));
    assert_eq!(guard.admit_now(&mark), Ok(()));
    let layer = GuardLayer::new(guard, mark.issuer.clone()).bound_to(resource_of_token);
    let service = layer.layer(service_fn(move |request: Request<()>| {
        let admitted = request.extensions().get::<Sequencer>().unwrap();
        assert_eq!(admitted.issuer, mark.issuer);
        assert!(admitted.resource != mark.resource || admitted.token >= mark.token);
        std::future::ready(Ok::<_, Infallible>(Response::new(String::new())))
    }));
    let mut request = Request::post("/").body(()).unwrap();
    *request.headers_mut() = headers;
    within(bytes_max, || service.oneshot(request).now_or_never())
        .unwrap()
        .unwrap();
}

fn check_stale_response(input: &[u8]) -> bool {
    let headers = header_map(&lines(input));
    let presented = TokenValue::new(7).unwrap();
    let http = within(0, || {
        StaleAnswer::in_response(StatusCode::CONFLICT, &headers, presented)
    });
    if let Some(stale) = http {
        let response = stale.to_response();
        assert_eq!(
            StaleAnswer::in_response(response.status(), response.headers(), presented),
            http
        );
    }
    let grpc = within(0, || StaleAnswer::in_metadata(&headers));
    if let Some(stale) = grpc {
        assert_eq!(StaleAnswer::in_metadata(&stale.to_metadata()), grpc);
    }
    http.or(grpc).is_some()
}
