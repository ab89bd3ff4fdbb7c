//! Health, reflection, metrics and readiness, as the tools of operators see them.

use std::{net::Ipv4Addr, time::Duration};

use fencepost_server::telemetry::{METRICS, Metric, MetricKind};
use fencepost_testing::{
    http2::{Connection, WINDOW},
    waiting::{TIMEOUT, eventually},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tonic_reflection::pb::{v1, v1alpha};

use crate::{
    metrics::get,
    nodes::{Nodes, acquire, expect_granted},
};

async fn serving(nodes: &Nodes, n: usize, service: &str) -> ServingStatus {
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    let answer = HealthClient::new(nodes.raw(n))
        .check(request)
        .await
        .unwrap();
    answer.into_inner().status()
}

#[tokio::test(flavor = "multi_thread")]
async fn health_and_readiness_follow_the_leader() {
    let mut nodes = Nodes::start(3).await;
    for n in 0..3 {
        assert_eq!(get(&nodes, n, "/readyz").await.0, 200);
        assert_eq!(get(&nodes, n, "/healthz").await.0, 200);
        for service in [
            "",
            "fencepost.v1.Issuer",
            "fencepost.v1.Cluster",
            "fencepost.v1.Guard",
            "fencepost.v1.Locks",
            "fencepost.v1.Callers",
            "fencepost.v1.Membership",
            "fencepost.v1.Tickets",
        ] {
            eventually(
                "the health check reports that the service is serving",
                TIMEOUT,
                async || {
                    (serving(&nodes, n, service).await == ServingStatus::Serving).then_some(())
                },
            )
            .await;
        }
    }
    nodes.crash(1).await;
    nodes.crash(2).await;
    eventually("an isolated node is not ready", TIMEOUT, async || {
        let (code, why) = get(&nodes, 0, "/readyz").await;
        assert_eq!(get(&nodes, 0, "/healthz").await.0, 200);
        (code == 503 && why.contains("leader")).then_some(())
    })
    .await;
    eventually(
        "the gRPC health check reports it too",
        TIMEOUT,
        async || (serving(&nodes, 0, "").await == ServingStatus::NotServing).then_some(()),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reflection_supports_both_versions() {
    let nodes = Nodes::start(1).await;
    let wanted = [
        "fencepost.v1.Issuer",
        "fencepost.v1.Cluster",
        "fencepost.v1.Guard",
        "grpc.health.v1.Health",
    ];

    use v1::server_reflection_request::MessageRequest;
    use v1::server_reflection_response::MessageResponse;
    let request = v1::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut client = v1::server_reflection_client::ServerReflectionClient::new(nodes.raw(0));
    let stream = client
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .unwrap();
    let answer = stream.into_inner().message().await.unwrap().unwrap();
    let Some(MessageResponse::ListServicesResponse(list)) = answer.message_response else {
        panic!("no list");
    };
    for name in wanted {
        assert!(
            list.service.iter().any(|service| service.name == name),
            "{name}"
        );
    }

    use v1alpha::server_reflection_request::MessageRequest as OldRequest;
    use v1alpha::server_reflection_response::MessageResponse as OldResponse;
    let request = v1alpha::ServerReflectionRequest {
        host: String::new(),
        message_request: Some(OldRequest::FileContainingSymbol(wanted[0].to_owned())),
    };
    let mut client = v1alpha::server_reflection_client::ServerReflectionClient::new(nodes.raw(0));
    let stream = client
        .server_reflection_info(tokio_stream::iter([request]))
        .await
        .unwrap();
    let answer = stream.into_inner().message().await.unwrap().unwrap();
    assert!(matches!(
        answer.message_response,
        Some(OldResponse::FileDescriptorResponse(file)) if !file.file_descriptor_proto.is_empty()
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scrape_shows_what_happened() {
    let nodes = Nodes::start(1).await;
    let mut issuer = nodes.issuer(0);
    expect_granted(&mut issuer, acquire("r", "a", 60_000)).await;
    issuer.acquire(acquire("r", "b", 60_000)).await.unwrap();
    issuer.acquire(acquire("", "b", 60_000)).await.unwrap_err();
    let (code, text) = get(&nodes, 0, "/metrics").await;
    assert_eq!(code, 200);
    for line in [
        "fencepost_grants_total 1",
        "fencepost_live_leases 1",
        "fencepost_role{role=\"leader\"} 1",
        "fencepost_leader_id 1",
        "fencepost_voters 1",
        "fencepost_refusals_total{reason=\"held\"} 1",
        "fencepost_failures_total{reason=\"INVALID_FIELD\"} 1",
        "fencepost_proposals_total{command=\"acquire\"} 2",
        "fencepost_commit_seconds_count 2",
    ] {
        assert!(text.lines().any(|found| found == line), "{line}\n{text}");
    }
    let number = |name: &str| -> f64 {
        let line = text
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{name} ")));
        line.unwrap_or_else(|| panic!("{name}\n{text}"))
            .parse()
            .unwrap()
    };
    for name in [
        "fencepost_process_resident_bytes",
        "fencepost_process_cpu_seconds_total",
        "fencepost_fsync_seconds_count",
        "fencepost_applied_index",
        "fencepost_last_token",
    ] {
        assert!(number(name) > 0.0, "{name}");
    }
    let family = |row: &Metric| match row.kind {
        MetricKind::Counter => row.name.trim_end_matches("_total"),
        _ => row.name,
    };
    // The others appear with the first value of their label.
    for row in METRICS.iter().filter(|row| row.labels.is_empty()) {
        let help = format!("# HELP {} {}\n", family(row), row.help);
        let value = format!("\n{}", row.name);
        assert!(text.contains(&help) && text.contains(&value), "{help}");
    }
    for line in text.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
        let name = line.split(' ').next().unwrap();
        assert!(METRICS.iter().any(|row| family(row) == name), "{name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_watch_reports_the_stop_of_its_node_despite_many_pings() {
    let mut nodes = Nodes::start(1).await;
    let address = nodes.node(0).addresses().client;
    // Many servers close a connection after this many pings.
    let channel = tonic::transport::Endpoint::from_shared(format!("http://{address}"))
        .unwrap()
        .http2_keep_alive_interval(Duration::from_millis(5))
        .keep_alive_while_idle(true)
        .connect_lazy();
    let request = HealthCheckRequest {
        service: "fencepost.v1.Issuer".to_owned(),
    };
    let watch = HealthClient::new(channel).watch(request).await.unwrap();
    let mut watch = watch.into_inner();
    let mut last = watch.message().await.unwrap().unwrap().status();
    eventually("hundreds of pings went by", TIMEOUT, async || {
        let text = get(&nodes, 0, "/metrics").await.1;
        let uptime = text
            .lines()
            .find_map(|line| line.strip_prefix("fencepost_process_uptime_seconds_total "));
        (uptime?.parse::<f64>().unwrap() > 2.0).then_some(())
    })
    .await;
    nodes.stop(0).await;
    while let Some(update) = watch.message().await.unwrap() {
        last = update.status();
    }
    assert_eq!(last, ServingStatus::NotServing);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_probe_is_answered_despite_many_new_connections() {
    let nodes = Nodes::start(1).await;
    let address = nodes.node(0).addresses().http;
    for path in ["/healthz", "/readyz", "/metrics"] {
        let mut others = Vec::new();
        for number in 1..=70 {
            let socket = TcpSocket::new_v4().unwrap();
            socket
                .bind((Ipv4Addr::new(127, 0, 1, number), 0).into())
                .unwrap();
            others.push(socket.connect(address).await.unwrap());
        }
        // The other connections time out after five seconds.
        let answer = tokio::time::timeout(Duration::from_secs(4), get(&nodes, 0, path)).await;
        assert_eq!(answer.expect("a probe is answered at once").0, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_to_the_http_port_gets_one_response() {
    let nodes = Nodes::start(1).await;
    let address = nodes.node(0).addresses().http;
    let mut scraper = TcpStream::connect(address).await.unwrap();
    let requests = "GET /metrics HTTP/1.1\r\nHost: node\r\n\r\n".repeat(100);
    scraper.write_all(requests.as_bytes()).await.unwrap();
    let mut answers = String::new();
    scraper.read_to_string(&mut answers).await.unwrap();
    assert_eq!(answers.matches("HTTP/1.1 200 OK").count(), 1);

    // Over HTTP/2 a caller could ask for any number of responses.
    let mut connection = Connection::open(address, WINDOW).await.unwrap();
    if let Ok(call) = connection.call("/metrics").await {
        call.response.await.unwrap_err();
    }
}
