//! Services that do not answer: the probe gives no verdict, exits with code 4, and explains the reason.

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    thread,
    time::Duration,
};

use fencepost_testing::ports;

use crate::probe_run::{ProbeRun, probe, probe_url};
use crate::service::{Service, modified_service};

/// For answers that never arrive.
const SHORT_TIMEOUT: [&str; 2] = ["--timeout", "300ms"];
/// For tests in which something else must happen first.
const LONG_TIMEOUT: [&str; 2] = ["--timeout", "2s"];

/// The service must be unreachable from the start, for this reason.
fn assert_unreachable(url: &str, options: &[&str], reason: &str) -> ProbeRun {
    let report = probe_url(url, options);
    assert_eq!(report.code, Some(4), "{}", report.printed);
    for part in [
        "fencepost: the service does not answer: ",
        reason,
        "There is no verdict.",
        "0 held, 0 broken",
    ] {
        assert!(report.printed.contains(part), "{part}: {}", report.printed);
    }
    report
}

/// Starts a server that calls `handle` for each connection. Returns its URL.
fn listen(handle: fn(TcpStream)) -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        let mut kept = Vec::new();
        for stream in listener.incoming().map(Result::unwrap) {
            kept.push(stream.try_clone().unwrap());
            thread::spawn(move || handle(stream));
        }
    });
    format!("http://{address}/{{resource}}")
}

/// Reads the head of a request. Unread data would reset the connection when it is closed.
fn read_head(stream: &mut TcpStream) {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") && stream.read(&mut byte).unwrap_or(0) > 0 {
        head.push(byte[0]);
    }
}

#[test]
fn connection_refused() {
    let url = format!("http://127.0.0.1:{}/x", ports::free());
    assert_unreachable(
        &url,
        &[],
        "connection refused: no process listens at this address",
    );
}

#[test]
fn unknown_host() {
    // RFC 2606 reserves this domain. Without a DNS server, the request times out instead.
    assert_unreachable("http://nobody.invalid/x", &LONG_TIMEOUT, ": the host name ");
}

#[tokio::test]
async fn dropped_packets() {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let listener = socket.listen(1).unwrap();
    let address = listener.local_addr().unwrap();
    // The backlog is full when a connection attempt times out.
    let connect =
        |address: SocketAddr| TcpStream::connect_timeout(&address, Duration::from_millis(300)).ok();
    let waiting: Vec<TcpStream> = std::iter::from_fn(|| connect(address)).take(64).collect();
    assert!(waiting.len() < 64, "the backlog is never full");
    let url = format!("http://{address}/x");
    let report = tokio::task::spawn_blocking(move || {
        assert_unreachable(&url, &SHORT_TIMEOUT, "no connection within 300ms")
    });
    report.await.unwrap();
}

#[test]
fn no_response() {
    let url = listen(|stream| {
        let _ = stream.take_error();
    });
    // The listener keeps every connection open.
    assert_unreachable(
        &url,
        &LONG_TIMEOUT,
        "the service accepted the connection, but sent no complete response within 2s",
    );
}

#[test]
fn incomplete_head() {
    let url = listen(|mut stream| {
        read_head(&mut stream);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Le").unwrap();
    });
    assert_unreachable(
        &url,
        &LONG_TIMEOUT,
        "the service accepted the connection, but sent no complete response within 2s",
    );
}

#[test]
fn incomplete_body() {
    let url = listen(|mut stream| {
        read_head(&mut stream);
        let begun = b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf";
        stream.write_all(begun).unwrap();
    });
    assert_unreachable(
        &url,
        &LONG_TIMEOUT,
        "the response was still incomplete after 2s",
    );
}

#[test]
fn incomplete_head_and_close() {
    let url = listen(|mut stream| {
        read_head(&mut stream);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Le").unwrap();
        stream.shutdown(std::net::Shutdown::Both).unwrap();
    });
    assert_unreachable(
        &url,
        &[],
        "the service closed the connection before it sent a complete response",
    );
}

#[test]
fn immediate_close() {
    let url = listen(|stream| stream.shutdown(std::net::Shutdown::Both).unwrap());
    assert_unreachable(
        &url,
        &[],
        "the service closed the connection before it sent a complete response",
    );
}

#[test]
fn response_without_http() {
    let url = listen(|mut stream| {
        read_head(&mut stream);
        stream.write_all(b"SSH-2.0-OpenSSH_9.2\r\n\r\n").unwrap();
    });
    assert_unreachable(&url, &[], "the response is not valid HTTP/1.1");
}

#[test]
fn plain_http_behind_https() {
    let url = listen(|mut stream| {
        let mut hello = [0; 5];
        stream.read_exact(&mut hello).unwrap();
        let _ = stream.write_all(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n");
    });
    let url = url.replace("http:", "https:");
    let report = assert_unreachable(&url, &[], "the TLS handshake failed: ");
    assert!(
        report.printed.contains("the service may expect plain http"),
        "{}",
        report.printed
    );
}

#[test]
fn aborted_tls_handshake() {
    let url = listen(|stream| stream.shutdown(std::net::Shutdown::Both).unwrap());
    let reason = "the connection was closed during the TLS handshake";
    assert_unreachable(&url.replace("http:", "https:"), &[], reason);
}

#[test]
fn hanging_tls_handshake() {
    let url = listen(|stream| {
        let _ = stream.take_error();
    });
    let reason = "no TLS connection within 300ms";
    assert_unreachable(&url.replace("http:", "https:"), &SHORT_TIMEOUT, reason);
}

#[test]
fn json_report_of_an_unreachable_service() {
    let url = format!("http://127.0.0.1:{}/x", ports::free());
    let report = probe_url(&url, &["--output", "json"]);
    assert_eq!(report.code, Some(4), "{}", report.printed);
    let json = report.json();
    assert_eq!(json["outcome"], "stopped");
    let because = json["stopped_because"].as_str().unwrap();
    assert!(because.contains("connection refused"), "{because}");
    assert_eq!(json["summary"]["held"], 0);
}

/// The line of the service that refuses a malformed token.
const MALFORMED_TOKEN: &str = "raise Refused(400, {\"error\": f\"X-Fencing-Token is no";

#[test]
fn closing_the_connection_on_malformed_requests_is_a_mistake() {
    let hangs_up = MALFORMED_TOKEN.replace("Refused(", "SystemExit(");
    let service = Service::start(&modified_service(&[(MALFORMED_TOKEN, &hangs_up)]), None);
    let report = probe(&service, &["--rounds", "2", "--output", "json"]);
    assert_eq!(report.code, Some(3), "{}", report.printed);
    assert_eq!(report.checks_with("broken"), ["malformed-token"]);
    let no_answer = report.findings()[0]["no_answer"].clone();
    let reason = "the service closed the connection before it sent a complete response";
    assert_eq!(no_answer, reason, "{}", report.printed);
}

#[test]
fn the_report_names_the_request_that_crashed_the_service() {
    let dies = format!("__import__(\"os\")._exit(1)\n        {MALFORMED_TOKEN}");
    let service = Service::start(&modified_service(&[(MALFORMED_TOKEN, &dies)]), None);
    let report = probe(&service, &["--rounds", "2"]);
    assert_eq!(report.code, Some(4), "{}", report.printed);
    for part in [
        "held       missing-token",
        "not tried  malformed-token           interrupted: ",
        "the last unanswered write was PUT http://",
        "The run ended early.",
        "fencepost: the service does not answer: ",
    ] {
        assert!(report.printed.contains(part), "{part}: {}", report.printed);
    }
    let held = report.printed.matches("\nheld ").count();
    assert!(
        held > 5,
        "earlier results must be reported: {}",
        report.printed
    );
}

#[test]
fn earlier_mistakes_count_if_the_service_stops_answering() {
    let dies = format!("__import__(\"os\")._exit(1)\n        {MALFORMED_TOKEN}");
    let off_by_one = ("SELECT token FROM", "SELECT token + 1 FROM");
    let service = Service::start(
        &modified_service(&[(MALFORMED_TOKEN, &dies), off_by_one]),
        None,
    );
    let report = probe(&service, &["--rounds", "2", "--output", "json"]);
    assert_eq!(report.code, Some(3), "{}", report.printed);
    assert_eq!(report.checks_with("broken"), ["required-token"]);
    assert_eq!(report.json()["outcome"], "broken");
    assert!(report.json()["stopped_because"].is_string());
}

#[test]
fn a_service_that_hangs_after_a_request_gets_no_verdict() {
    // The service has one thread, which blocks forever. All later requests wait for it.
    let hangs = format!("__import__(\"threading\").Event().wait()\n        {MALFORMED_TOKEN}");
    let changes = [
        (MALFORMED_TOKEN, &hangs[..]),
        (
            "class Server(ThreadingHTTPServer)",
            "class Server(HTTPServer)",
        ),
        (
            "import BaseHTTPRequestHandler, ThreadingHTTPServer",
            "import BaseHTTPRequestHandler, HTTPServer",
        ),
        (
            "protocol_version = \"HTTP/1.1\"",
            "protocol_version = \"HTTP/1.0\"",
        ),
    ];
    let service = Service::start(&modified_service(&changes), None);
    let few = [
        "--only",
        "malformed-token,resources-apart",
        "--timeout",
        "500ms",
        "--output",
        "json",
    ];
    let report = probe(&service, &few);
    assert_eq!(report.code, Some(4), "{}", report.printed);
    assert_eq!(report.checks_with("broken"), [""; 0]);
    assert_eq!(report.json()["outcome"], "stopped");
}
