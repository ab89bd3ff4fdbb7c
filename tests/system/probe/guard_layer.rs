//! The HTTP guard layer of `fencepost-guards` follows the header contract.

use std::net::Ipv4Addr;

use axum::{Router, routing::put};
use fencepost_core::guard::{EqualTokens, Rules, memory::MemoryGuard};
use fencepost_core::resource::{IssuerName, ResourceName};
use fencepost_guards::http::GuardLayer;
use fencepost_testing::size::short_or_full;

use crate::probe_run::{ProbeRun, probe_url};

/// Probes a service that has only the layer and stores nothing.
async fn probe_layer(equal: EqualTokens, options: &'static [&'static str]) -> ProbeRun {
    let issuer = IssuerName::new("prod").unwrap();
    let rules = Rules::issued_by(issuer.clone()).equal_tokens(equal);
    let layer = GuardLayer::new(MemoryGuard::new(rules), issuer).bound_to(|request| {
        let name = request.uri.path().strip_prefix("/notes/")?;
        ResourceName::from_percent_encoded(name).ok()
    });
    let router = Router::new()
        .route("/{*path}", put(|| async { "written" }))
        .layer(layer);
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .unwrap();
    let url = format!(
        "http://{}/notes/{{resource}}",
        listener.local_addr().unwrap()
    );
    let serving = tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
    let rounds = short_or_full("5", "50");
    let all = [
        &["--issuer", "prod", "--output", "json", "--rounds", rounds][..],
        &["--idle", "10ms"],
        options,
    ]
    .concat();
    let report = tokio::task::spawn_blocking(move || probe_url(&url, &all));
    let report = report.await.unwrap();
    serving.abort();
    report
}

/// These checks need a service that stores values.
const UNTRIED: [&str; 5] = [
    "written-value",
    "stale-writes-nothing",
    "malformed-writes-nothing",
    "concurrent-values",
    "restart",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_guard_layer_passes() {
    for (equal, options) in [
        (EqualTokens::MayWriteAgain, &[][..]),
        (EqualTokens::Once, &["--equal-tokens", "once"][..]),
    ] {
        let report = probe_layer(equal, options).await;
        assert_eq!(
            report.checks_with("broken"),
            [""; 0],
            "{:#?}",
            report.findings()
        );
        assert_eq!(report.checks_with("not tried"), UNTRIED);
        assert_eq!(report.code, Some(0), "{}", report.printed);
    }
}
