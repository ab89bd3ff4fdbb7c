//! Which requests get an answer.

use std::fs;
use std::net::Ipv4Addr;

use fencepost_testing::fake::{Action, FakeNode, unused_address};
use fencepost_testing::running::PATIENCE;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Ui;
use crate::fencepost;

const API: [&str; 7] = [
    "/api/cluster",
    "/api/caller",
    "/api/usage",
    "/api/locks",
    "/api/lock?resource=a",
    "/api/history?resource=a",
    "/api/events",
];

fn without_cluster() -> Ui {
    Ui::start(&unused_address(), &[])
}

#[tokio::test]
async fn data_needs_the_secret_of_this_start() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let (ui, other) = (Ui::start(&node.address, &[]), without_cluster());
    assert_eq!(ui.address.ip(), Ipv4Addr::LOCALHOST);
    assert_eq!(ui.secret.len(), 32);
    let right = ui.authorization();
    for path in API {
        for header in [
            "Accept: */*",
            "Authorization: Bearer",
            &other.authorization(),
            &right[..right.len() - 1],
            &format!("{right}0"),
            &format!("Cookie: secret={}", ui.secret),
        ] {
            let request = format!("GET {path}");
            let response = ui.send(&request, &["Host: localhost", header]).await;
            assert_eq!(response.status, 401, "{path} with {header}");
        }
    }
    assert_eq!(node.count("status") + node.count("who_am_i"), 0);
    for path in API {
        assert_eq!(ui.get(path).await.status, 200, "{path}");
    }
}

#[tokio::test]
async fn the_host_must_be_loopback_with_any_port() {
    let ui = without_cluster();
    for host in ["127.0.0.1:9", "LocalHost:65535", "localhost", "[::1]:7400"] {
        let response = ui.send("GET /", &[&format!("Host: {host}")]).await;
        assert_eq!(response.status, 200, "{host}");
    }
    for hosts in [
        &["Host: example.test"][..],
        &["Host: localhost.example.test:80"],
        &["Host: 127.0.0.1.example.test"],
        &["Host: localhost:80@example.test"],
        &["Host: localhost", "Host: example.test"],
        &[],
    ] {
        for request in ["GET /", "GET /api/caller"] {
            let authorization = ui.authorization();
            let headers = [hosts, &[authorization.as_str()]].concat();
            assert_eq!(ui.send(request, &headers).await.status, 403, "{hosts:?}");
        }
    }
}

#[tokio::test]
async fn only_get_is_allowed() {
    let ui = without_cluster();
    let authorization = ui.authorization();
    let headers = [
        "Host: localhost",
        "Origin: http://example.test",
        &authorization,
    ];
    for method in ["POST", "PUT", "DELETE", "HEAD", "OPTIONS"] {
        let response = ui.send(&format!("{method} /api/locks"), &headers).await;
        assert_eq!(response.status, 405, "{method}");
        assert!(!response.head.contains("access-control"), "{method}");
    }
}

#[tokio::test]
async fn every_file_of_the_page_is_served_with_the_policy() {
    let ui = without_cluster();
    let mut served = 0;
    for file in fs::read_dir(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../src/cli/commands/ui/page"
    ))
    .unwrap()
    {
        let file = file.unwrap();
        let name = file.file_name().into_string().unwrap();
        if ["tsconfig.json", "types.d.ts"].contains(&name.as_str()) {
            continue;
        }
        let request = format!("GET /{}", name.replace("index.html", ""));
        let response = ui.send(&request, &["Host: localhost"]).await;
        let content = fs::read_to_string(file.path()).unwrap();
        assert_eq!(response.body, content, "{name}");
        for part in ["default-src 'none'", "frame-ancestors 'none'", "nosniff"] {
            assert!(response.head.contains(part), "{}", response.head);
        }
        served += 1;
    }
    assert!(served > 3);
    assert_eq!(ui.get("/../Cargo.toml").await.status, 404);
}

#[tokio::test]
async fn bad_queries_name_the_limit() {
    let ui = without_cluster();
    let long = "x".repeat(161);
    for query in ["locks?prefix", "events?prefix", "lock?resource"] {
        let response = ui.get(&format!("/api/{query}={long}")).await;
        assert_eq!(response.status, 400, "{query}");
        assert!(response.body.contains("160"), "{}", response.body);
    }
    assert_eq!(ui.get("/api/history").await.status, 400);
}

#[tokio::test]
async fn a_request_that_never_ends_is_closed_and_blocks_no_other() {
    let ui = without_cluster();
    let mut stalled = TcpStream::connect(ui.address).await.unwrap();
    stalled.write_all(b"GET / HTTP/1.1\r\nHo").await.unwrap();
    assert_eq!(ui.get("/").await.status, 200);
    let mut response = Vec::new();
    let closed = tokio::time::timeout(PATIENCE, stalled.read_to_end(&mut response)).await;
    assert!(closed.is_ok());
}

#[tokio::test]
async fn a_busy_port_is_a_usage_error_and_ctrl_c_is_none() {
    let mut ui = without_cluster();
    let port = ui.address.port().to_string();
    let run = fencepost(&["ui", "--port", &port, "--endpoints", &unused_address()]).await;
    assert_eq!(run.code, Some(2), "{}", run.stderr);
    run.assert_reports(&port);
    ui.process.signal(Signal::INT);
    assert!(ui.process.end().success());
}
