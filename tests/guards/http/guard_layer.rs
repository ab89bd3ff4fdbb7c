//! The responses of a guarded service.

use std::sync::Arc;

use axum::{Router, extract::Extension, routing::any};
use fencepost_guards::resource::ResourceName;
use fencepost_guards::sequencer::Sequencer;
use fencepost_guards::{
    Guard, GuardError, Mark, context,
    http::{GuardLayer, resource_of_token},
    memory::MemoryGuard,
};
use http::HeaderMap;
use tower::Layer as _;

use crate::fixtures::{issuer, rules, sequencer, sequencer_for};

use super::test_server::{TestServer, plain_client, read_response, request};

/// Returns the sequencer of the request. The extension and the context must agree.
pub(crate) async fn echo_sequencer(admitted: Option<Extension<Sequencer>>) -> String {
    let admitted = admitted.map(|Extension(sequencer)| sequencer);
    assert_eq!(admitted, context::current());
    admitted.map_or("no sequencer".to_owned(), |sequencer| sequencer.to_string())
}

pub(crate) fn layer() -> GuardLayer<MemoryGuard> {
    layer_of(MemoryGuard::new(rules()))
}

fn layer_of<G: Guard>(guard: G) -> GuardLayer<G> {
    GuardLayer::new(guard, issuer("bank")).bound_to(resource_of_token)
}

pub(crate) async fn serve<G: Guard + Send + Sync + 'static>(layer: GuardLayer<G>) -> TestServer {
    let router = Router::new()
        .route("/{*path}", any(echo_sequencer))
        .layer(layer);
    TestServer::axum(router).await
}

/// A name and a raw value.
type Header<'h> = (&'h str, &'h [u8]);

async fn send(
    served: &TestServer,
    method: &str,
    headers: &[(&str, &[u8])],
) -> (u16, HeaderMap, String) {
    let request = request(method, &served.url("/accounts/1"), headers);
    read_response(plain_client().request(request).await.unwrap()).await
}

/// The headers of a sequencer.
pub(crate) fn sequencer_headers(sequencer: &Sequencer) -> Vec<(&'static str, Vec<u8>)> {
    let headers = sequencer.to_headers();
    headers
        .map(|(name, value)| (name, value.into_bytes()))
        .to_vec()
}

async fn post(served: &TestServer, sequencer: &Sequencer) -> (u16, HeaderMap, String) {
    let headers = sequencer_headers(sequencer);
    let headers: Vec<(&str, &[u8])> = headers.iter().map(|(n, v)| (*n, v.as_slice())).collect();
    send(served, "POST", &headers).await
}

#[tokio::test]
async fn the_handler_gets_what_was_admitted() {
    let served = serve(layer()).await;
    for name in ["account/1", "nächtlich, 100 %"] {
        let sent = sequencer_for("bank", name, 7);
        let (status, _, body) = post(&served, &sent).await;
        assert_eq!((status, body), (200, sent.to_string()));
    }
}

#[tokio::test]
async fn a_stale_token_is_answered_by_the_token_that_is_required() {
    let served = serve(layer()).await;
    assert_eq!(post(&served, &sequencer(9)).await.0, 200);
    let (status, headers, body) = post(&served, &sequencer(7)).await;
    assert_eq!(
        (status, headers["x-required-token"].to_str().unwrap()),
        (409, "9")
    );
    assert_eq!(headers["content-type"], "application/json");
    assert_eq!(
        body,
        r#"{"error":"stale fencing token","presented":7,"required":9}"#
    );
}

#[tokio::test]
async fn tokens_beyond_what_a_float_holds_are_written_as_strings() {
    let served = serve(layer()).await;
    assert_eq!(post(&served, &sequencer((1 << 53) + 2)).await.0, 200);
    let (status, headers, body) = post(&served, &sequencer((1 << 53) + 1)).await;
    assert_eq!(status, 409);
    assert_eq!(headers["x-required-token"], "9007199254740994");
    assert!(body.ends_with(r#""presented":"9007199254740993","required":"9007199254740994"}"#));
}

#[tokio::test]
async fn bad_headers_are_answered_by_header_and_limit_and_admit_nothing() {
    let guard = Arc::new(MemoryGuard::new(rules()));
    let served = serve(layer_of(Arc::clone(&guard))).await;
    let (token, resource, by): (_, _, (&str, &[u8])) = (
        ("x-fencing-token", &b"7"[..]),
        ("x-resource-id", &b"account/1"[..]),
        ("x-fencing-issuer", b"bank"),
    );
    let huge = "9".repeat(20_000);
    let long = "a".repeat(161);
    let cases: [(&[Header<'_>], &str); 14] = [
        (
            &[],
            "x-fencing-token is missing: this request needs a fencing token, an integer from 1 to 9223372036854775807",
        ),
        (&[resource, by], "x-fencing-token is missing"),
        (&[token, by], "x-resource-id is missing"),
        (&[token, resource], "x-fencing-issuer: issuer is missing"),
        (
            &[token, token, resource, by],
            "x-fencing-token is there more than once",
        ),
        (
            &[token, resource, resource, by],
            "x-resource-id is there more than once",
        ),
        (
            &[("x-fencing-token", b"7, 8"), resource, by],
            "x-fencing-token: token is not",
        ),
        (
            &[("x-fencing-token", b"-7"), resource, by],
            "x-fencing-token: token is not",
        ),
        (
            &[("x-fencing-token", b"0"), resource, by],
            "between 1 and 9223372036854775807",
        ),
        (
            &[("x-fencing-token", b"9223372036854775808"), resource, by],
            "9223372036854775807",
        ),
        (
            &[("x-fencing-token", huge.as_bytes()), resource, by],
            "9223372036854775807",
        ),
        (
            &[token, ("x-resource-id", long.as_bytes()), by],
            "x-resource-id: resource is too long: it may have at most 160",
        ),
        (
            &[token, ("x-resource-id", b"\xff"), by],
            "x-resource-id has bytes",
        ),
        (
            &[token, ("x-resource-id", b"a%0Ab"), by],
            "x-resource-id: resource has the control character",
        ),
    ];
    for (headers, complaint) in cases {
        let (status, answered, body) = send(&served, "POST", headers).await;
        assert_eq!(status, 400, "{body}");
        assert!(body.contains(complaint), "{complaint}: {body}");
        let read: serde_json::Value = serde_json::from_str(&body).unwrap();
        assert!(read["error"].is_string());
        assert!(!answered.contains_key("x-required-token"));
        assert!(body.len() < 400, "the response repeats the request: {body}");
    }
    let mark = guard.high_water(&"account/1".parse().unwrap()).await;
    assert_eq!(mark, Ok(None::<Mark>));
}

#[tokio::test]
async fn a_foreign_token_is_forbidden_and_not_compared() {
    let served = serve(layer()).await;
    let (status, headers, body) = post(&served, &sequencer_for("other", "account/1", 99)).await;
    assert_eq!(status, 403);
    assert!(
        body.starts_with(r#"{"error":"foreign fencing token: issued by"#),
        "{body}"
    );
    assert!(!headers.contains_key("x-required-token"));
    assert_eq!(post(&served, &sequencer(1)).await.0, 200);
}

struct Broken;

#[derive(Debug, thiserror::Error)]
#[error("the password of the database is wrong")]
struct Secret;

impl Guard for Broken {
    type Error = Secret;

    async fn admit(&self, _: &Sequencer) -> Result<(), GuardError<Secret>> {
        Err(GuardError::Failed(Secret))
    }

    async fn high_water(&self, _: &ResourceName) -> Result<Option<Mark>, Secret> {
        Err(Secret)
    }
}

#[tokio::test]
async fn a_failing_guard_rejects_requests_and_hides_its_error() {
    let served = serve(layer_of(Broken)).await;
    let (status, _, body) = post(&served, &sequencer(7)).await;
    assert_eq!(status, 503);
    assert!(body.contains("guard of this resource failed"), "{body}");
    assert!(!body.contains("password"), "{body}");
    assert_eq!(send(&served, "GET", &[]).await.0, 200);
}

#[tokio::test]
async fn head_is_answered_without_a_body_and_with_its_length() {
    let served = serve(layer()).await;
    assert_eq!(send(&served, "HEAD", &[]).await.0, 200);
    assert_eq!(post(&served, &sequencer(9)).await.0, 200);
    let headers = sequencer_headers(&sequencer(7));
    let headers: Vec<(&str, &[u8])> = headers.iter().map(|(n, v)| (*n, v.as_slice())).collect();
    let (status, answered, body) = send(&served, "HEAD", &headers).await;
    assert_eq!((status, &*body), (409, ""));
    assert_eq!(answered["x-required-token"], "9");
    let whole = r#"{"error":"stale fencing token","presented":7,"required":9}"#;
    assert_eq!(answered["content-length"], whole.len().to_string().as_str());
    // The connection can still be used for the next request.
    assert_eq!(send(&served, "GET", &headers).await.2, whole);
}

#[tokio::test]
async fn hyper_alone_is_guarded_by_both_versions_of_http() {
    let service = tower::service_fn(|request: http::Request<hyper::body::Incoming>| async move {
        let admitted = request.extensions().get::<Sequencer>().cloned();
        let mut body = echo_sequencer(admitted.map(Extension)).await;
        if request.method() == http::Method::HEAD {
            body.clear();
        }
        Ok::<_, std::convert::Infallible>(http::Response::new(body))
    });
    let served = TestServer::hyper(layer().layer(service)).await;
    for second in [false, true] {
        let client =
            hyper_util::client::legacy::Client::builder(hyper_util::rt::TokioExecutor::new())
                .http2_only(second)
                .build_http();
        for (token, wanted) in [(8, 200), (7, 409)] {
            let headers = sequencer_headers(&sequencer(token));
            let headers: Vec<(&str, &[u8])> =
                headers.iter().map(|(n, v)| (*n, v.as_slice())).collect();
            for method in ["POST", "HEAD"] {
                let request = request(method, &served.url("/"), &headers);
                let (status, _, body) = read_response(client.request(request).await.unwrap()).await;
                assert_eq!(status, wanted, "{body}");
                assert_eq!(body.is_empty(), method == "HEAD");
            }
        }
    }
}
