//! TLS, access rules, limits of callers and the audit log apply as to gRPC.

use std::{fs, future::poll_fn};

use fencepost_testing::{http2::framed, https, waiting::wait_until};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use tonic::{codegen::Service, transport::Channel};

use crate::{
    access::{channel, files},
    nodes::acquire,
};

/// What the access file has for a token.
pub(super) fn token_entry(token: &str) -> String {
    let digits = hex::encode(Sha256::digest(token));
    format!("sha256:{digits}")
}

/// Sends a request with HTTP/2.
async fn send(
    channel: &Channel,
    request: http::request::Builder,
    body: impl Into<axum::body::Body>,
) -> (u16, Value) {
    let request = request.body(tonic::body::Body::new(body.into())).unwrap();
    let mut channel = channel.clone();
    poll_fn(|context| channel.poll_ready(context))
        .await
        .unwrap();
    let (head, body) = channel.call(request).await.unwrap().into_parts();
    let body = axum::body::to_bytes(axum::body::Body::new(body), 4_096).await;
    (
        head.status.as_u16(),
        serde_json::from_slice(&body.unwrap()).unwrap_or_default(),
    )
}

async fn call(channel: &Channel, call: &str, body: &Value) -> (u16, Value) {
    let request =
        http::Request::post(format!("/v1/{call}")).header("content-type", "application/json");
    send(channel, request, body.to_string()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_with_a_certificate_has_its_rights_and_limits() {
    let files = files();
    let rules = "[billing]\ncertificates = ['billing.internal']\nhold = ['orders/']\nmax_grants = 1\nmax_ttl = '1h'\n\
                 [ops]\ncertificates = ['ops.internal']\nhold = ['*']";
    files.write("access.toml", rules);
    let mut nodes = files.prepare_nodes(3);
    let audit_log = files.path("audit.log");
    nodes.set(0, "audit-log", audit_log.to_str().unwrap());
    for n in 0..3 {
        nodes.run(n).await.unwrap();
    }
    let follower = nodes.follower().await;
    let billing = channel(&files, &nodes, follower, Some("client"));
    let job = json!({"resource": "orders/1", "name": "job", "ttl_ms": 600_000});
    let (status, lease) = call(&billing, "acquire", &job).await;
    assert_eq!(status, 200, "{lease}");
    let holder = lease["holder"].as_str().unwrap();
    assert!(holder.starts_with("billing/job:"), "{holder}");
    for (job, status, reason) in [
        (json!({"resource": "orders/2"}), 429, "LIMIT"),
        (
            json!({"resource": "orders/2", "ttl_ms": 3_600_001}),
            400,
            "INVALID_FIELD",
        ),
        (json!({"resource": "other"}), 403, "PERMISSION_DENIED"),
    ] {
        let refusal = call(&billing, "acquire", &job).await;
        assert_eq!(
            (refusal.0, refusal.1["reason"].as_str()),
            (status, Some(reason))
        );
    }
    for (prefix, status) in [("orders/", 200), ("order", 403), ("", 403)] {
        let page = call(&billing, "list", &json!({"prefix": prefix})).await;
        assert_eq!(page.0, status, "{}", page.1);
    }
    for (certificate, status) in [(Some("ops"), 409), (Some("stranger"), 401), (None, 401)] {
        let other = channel(&files, &nodes, 0, certificate);
        assert_eq!(call(&other, "release", &lease).await.0, status);
    }
    assert_eq!(call(&billing, "renew", &lease).await.0, 200);
    let is_logged = |part| fs::read_to_string(&audit_log).unwrap().contains(part);
    wait_until("the audit log has the grant and a refusal", || {
        is_logged(holder) && is_logged("stranger")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_with_an_access_token_needs_only_http1_and_tls() {
    let files = files();
    let entry = token_entry("secret");
    files.write(
        "access.toml",
        &format!("[nightly]\ntokens = ['{entry}']\nhold = ['*']"),
    );
    let nodes = files.start_nodes(1).await;
    let agent = https::agent(&files.path("ca.pem"));
    let url = format!("https://{}/v1/acquire", nodes.node(0).addresses().client);
    let post = |token: &str| {
        let request = agent
            .post(&url)
            .header("authorization", format!("Bearer {token}"));
        let request = request.content_type("application/json");
        tokio::task::block_in_place(|| request.send(r#"{"resource": "r"}"#)).unwrap()
    };
    let without_tls = super::expect(&nodes, 0, "acquire", &json!({"resource": "r"}), 400).await;
    assert_eq!(without_tls["limit"], "must be https");
    let refused = post("wrong");
    assert_eq!(refused.status(), 401);
    assert_eq!(refused.headers()["www-authenticate"], "Bearer");
    let lease = post("secret").body_mut().read_to_string().unwrap();
    assert!(lease.contains(r#""holder":"nightly/http:"#), "{lease}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_path_is_no_success_with_http2() {
    let files = files();
    let nodes = files.start_nodes(1).await;
    let curl = channel(&files, &nodes, 0, Some("client"));
    for path in ["//v1/acquire", "/acquire", "/fencepost.v1.Issuer/Acquire"] {
        for kind in ["application/json", "application/x-www-form-urlencoded"] {
            let request =
                http::Request::post(format!("http://localhost{path}")).header("content-type", kind);
            let (status, _) = send(&curl, request, r#"{"resource": "orders/1"}"#).await;
            assert_eq!(status, 404, "{path} as {kind}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_page_cannot_call_grpc_with_the_certificate_of_its_browser() {
    let files = files();
    let nodes = files.start_nodes(1).await;
    let browser = channel(&files, &nodes, 0, Some("client"));
    let from_page = |kind| {
        let request = http::Request::post("/fencepost.v1.Issuer/Acquire");
        request
            .header("origin", "https://example.org")
            .header("content-type", kind)
    };
    let message = |resource| framed(&acquire(resource, "page", 60_000));
    assert_eq!(
        send(&browser, from_page("text/plain"), message("orders/1"))
            .await
            .0,
        403
    );
    // A proxy for gRPC-Web passes the origin on.
    assert_eq!(
        send(&browser, from_page("application/grpc"), message("orders/2"))
            .await
            .0,
        200
    );
    for (resource, status) in [("orders/1", 200), ("orders/2", 409)] {
        let job = json!({"resource": resource});
        assert_eq!(call(&browser, "acquire", &job).await.0, status);
    }
}
