//! The HTTP port: `/metrics` for Prometheus, `/healthz` and `/readyz` for health checks.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::State,
    http::{StatusCode, header},
    response::IntoResponse,
    routing::{any, get},
};
use fencepost_tls::PortTls;

use crate::{
    blocking,
    port::{self, ConnectionLimit, Listener},
};

/// Provides the responses of the HTTP port.
pub trait ProbeHandler: Send + Sync + 'static {
    /// Returns all metrics in the OpenMetrics text format.
    fn metrics(&self) -> String;

    /// Whether the process works. An error says why it should be restarted.
    fn check_health(&self) -> Result<(), String>;

    /// Whether the node can serve calls. An error says why not.
    fn check_ready(&self) -> Result<(), String>;
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

const WRONG_PORT: &str = "this port serves only metrics and health checks: the JSON API is at the client port (--listen)\n";

/// Maximum duration of a request and its response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves HTTP, or HTTPS with `tls`, until the future is dropped.
pub(crate) async fn serve(
    tls: Option<PortTls>,
    listener: Listener,
    connection_limit: ConnectionLimit,
    probe: Arc<dyn ProbeHandler>,
) -> ! {
    let router = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .route("/v1/{call}", any((StatusCode::NOT_FOUND, WRONG_PORT)))
        .with_state(probe);
    port::serve_once(REQUEST_TIMEOUT, tls, listener, connection_limit, router).await
}

async fn metrics(State(probe): State<Arc<dyn ProbeHandler>>) -> impl IntoResponse {
    // The search for the oldest grants may have to pass a million others.
    let page = blocking::spawn(move || probe.metrics()).await;
    page.map(|page| ([(header::CONTENT_TYPE, OPEN_METRICS)], page))
        .map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
}

async fn healthz(State(probe): State<Arc<dyn ProbeHandler>>) -> impl IntoResponse {
    probe_response(probe.check_health())
}

async fn readyz(State(probe): State<Arc<dyn ProbeHandler>>) -> impl IntoResponse {
    probe_response(probe.check_ready())
}

fn probe_response(result: Result<(), String>) -> (StatusCode, String) {
    match result {
        Ok(()) => (StatusCode::OK, "ok\n".to_owned()),
        Err(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}
