//! Serves the client port: the gRPC and JSON APIs, health checks and reflection.

use std::time::Duration;

use fencepost_core::limits::{
    CALLER_CHARS_MAX, CHAR_BYTES_MAX, CLIENTS_BYTES_MAX, HOLDER_CHARS_MAX, LIST_PAGE_MAX,
    REASON_CHARS_MAX, RENEWALS_PER_COMMAND_MAX, RESOURCE_NAME_CHARS_MAX,
};
use fencepost_proto::{
    V1_DESCRIPTORS,
    v1::{
        callers_server::CallersServer, cluster_server::ClusterServer, guard_server::GuardServer,
        issuer_server::IssuerServer, locks_server::LocksServer,
        membership_server::MembershipServer, tickets_server::TicketsServer,
    },
};
use fencepost_tls::PortTls;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;
use tonic_health::{pb::health_server, server::HealthService};

use crate::port::{
    self, Backpressure, BudgetLimits, ConnectionTimeouts, Http2Settings, Listener, Router,
};

use super::{
    Api, JsonPolicy, json,
    malformed::{REQUEST_BYTES_MAX, RejectMalformed},
};

/// The largest response, and gRPC's default. A page of 1,000 grants with the longest names takes more than
/// 1 MiB.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// The limits of the client port. Their totals are in docs/limits.md, "Memory".
pub(crate) const HTTP2: Http2Settings = Http2Settings {
    // The HTTP/2 preface and an empty SETTINGS frame must arrive in time, or as much of an HTTP/1 request. Afterwards,
    // pings or the idle timeout detect dead clients.
    timeouts: ConnectionTimeouts::Handshake {
        bytes: 24 + 9,
        timeout: Duration::from_secs(10),
        // Holders renew their leases more often than this.
        idle_max: Duration::from_secs(30),
    },
    streams_max: 4_096,
    streaming_methods: &["Pipeline", "ServerReflectionInfo"],
    // A proxy, or a process with many clients, may cancel many calls together, and must not lose the others.
    pending_resets_max: 1_024,
    // An unread stream must not block the others. h2 closes a connection with very many small unread frames: its
    // budget is half of the connection's window, and a frame of 20 bytes takes 236 of it. Flow control acts
    // first, because a whole stream of such frames takes less than 1 MiB.
    stream_window_bytes: 64 << 10,
    connection_window_bytes: 4 << 20,
    // Our own headers take a few hundred bytes. The rest is for authorization. This is gRPC's default.
    headers_bytes_max: 8 << 10,
    // The node answers pings of its callers at any rate.
    ping_interval: Duration::from_secs(20),
    ping_timeout: Duration::from_secs(10),
    budget: BudgetLimits {
        shared_bytes: 256 << 20,
        // Enough for a pipeline with some operations, or for two calls. 10,000 connections have 320 MiB.
        connection_bytes: 32 << 10,
        // Longer than any pause of a healthy caller, and enough for a megabyte on a slow link.
        stall_timeout: Duration::from_secs(30),
        stall_timeout_when_low: Duration::from_secs(2),
    },
};

const _: () = {
    const ITEM_BYTES_MAX: usize =
        (RESOURCE_NAME_CHARS_MAX + HOLDER_CHARS_MAX) * CHAR_BYTES_MAX + 128;
    assert!(RENEWALS_PER_COMMAND_MAX * ITEM_BYTES_MAX <= REQUEST_BYTES_MAX);
    const REVOCATION_BYTES_MAX: usize = (REASON_CHARS_MAX + CALLER_CHARS_MAX) * CHAR_BYTES_MAX + 16;
    assert!(LIST_PAGE_MAX * (ITEM_BYTES_MAX + REVOCATION_BYTES_MAX) <= RESPONSE_BYTES_MAX);
    // With the default number of connections. Each takes about 20 KiB besides its budget.
    const CONNECTION_BYTES: usize = HTTP2.budget.connection_bytes + (20 << 10);
    assert!((HTTP2.budget.shared_bytes + 10_000 * CONNECTION_BYTES) as u64 <= CLIENTS_BYTES_MAX);
    // The unread data of one connection must not use up the shared bytes.
    assert!(HTTP2.connection_window_bytes as usize * 16 <= HTTP2.budget.shared_bytes);
};

/// Serves clients until `shutdown`, then waits for the calls in progress.
pub(crate) async fn serve(
    tls: Option<PortTls>,
    listener: Listener,
    api: Api,
    policy: JsonPolicy,
    health: HealthService,
    shutdown: CancellationToken,
) {
    let connection_limit = api.connection_limit.clone();
    let backpressure = Some(Backpressure::new(api.node.raft().overload().clone()));
    let mut router = router(api.clone(), health);
    if let Some(access) = api.admission.access_control().cloned() {
        router = router.with_token_check(Box::new(move |headers| access.check_token(headers)));
    }
    let router = router.with_json(json::service(api, policy));
    port::serve(
        HTTP2,
        tls,
        listener,
        connection_limit,
        backpressure,
        router,
        shutdown,
    )
    .await;
}

fn router(api: Api, health: HealthService) -> Router {
    let issuer = IssuerServer::new(api.clone())
        .max_decoding_message_size(REQUEST_BYTES_MAX)
        .max_encoding_message_size(RESPONSE_BYTES_MAX);
    let mut routes = RoutesBuilder::default();
    routes
        .add_service(RejectMalformed(
            ClusterServer::new(api.clone())
                .max_decoding_message_size(REQUEST_BYTES_MAX)
                .max_encoding_message_size(RESPONSE_BYTES_MAX),
        ))
        .add_service(RejectMalformed(
            MembershipServer::new(api.clone())
                .max_decoding_message_size(REQUEST_BYTES_MAX)
                .max_encoding_message_size(RESPONSE_BYTES_MAX),
        ))
        .add_service(RejectMalformed(
            TicketsServer::new(api.clone())
                .max_decoding_message_size(REQUEST_BYTES_MAX)
                .max_encoding_message_size(RESPONSE_BYTES_MAX),
        ))
        .add_service(RejectMalformed(
            LocksServer::new(api.clone())
                .max_decoding_message_size(REQUEST_BYTES_MAX)
                .max_encoding_message_size(RESPONSE_BYTES_MAX),
        ))
        .add_service(RejectMalformed(
            CallersServer::new(api.clone())
                .max_decoding_message_size(REQUEST_BYTES_MAX)
                .max_encoding_message_size(RESPONSE_BYTES_MAX),
        ))
        .add_service(RejectMalformed(
            GuardServer::new(api)
                .max_decoding_message_size(REQUEST_BYTES_MAX)
                .max_encoding_message_size(RESPONSE_BYTES_MAX),
        ))
        .add_service(health_server::HealthServer::new(health));
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(V1_DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let valid = "the generated descriptors are valid";
    routes
        .add_service(reflection().build_v1().expect(valid))
        .add_service(reflection().build_v1alpha().expect(valid));
    Router::new(routes.routes()).with_direct(RejectMalformed(issuer))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_methods_with_a_stream_of_requests_are_listed() {
        let reflection = tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET;
        let health = tonic_health::pb::FILE_DESCRIPTOR_SET;
        HTTP2.assert_lists_streaming_methods(&[V1_DESCRIPTORS, health, reflection]);
    }
}
