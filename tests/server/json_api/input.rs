//! What a request may look like.

use fencepost_testing::json_api::request;
use serde_json::{Value, json};

use super::{connect, exchange, expect, receive};
use crate::{
    metrics::{get, wait_for_metric},
    nodes::{Nodes, acquire, expect_granted},
};

const VALID: &str = r#"{"resource": "r"}"#;

/// A call, the members of its body after a valid resource, the field that is wrong, and a part of its limit.
const MISTAKES: &[(&str, &str, &str, &str)] = &[
    ("acquire", r#""ttl": 5000"#, "ttl", "ttl_ms"),
    ("acquire", r#""holder": "ci""#, "holder", "name"),
    ("acquire", r#""resource": "s""#, "resource", "only once"),
    ("acquire", r#""ttl_ms": 0"#, "ttl_ms", "100 to 86400000"),
    ("acquire", r#""ttl_ms": "5000""#, "ttl_ms", "without quotes"),
    ("acquire", r#""ttl_ms": 500.5"#, "ttl_ms", "whole number"),
    ("acquire", r#""wait_ms": -1"#, "wait_ms", "0 to 600000"),
    ("acquire", r#""wait_ms": 600001"#, "wait_ms", "0 to 600000"),
    ("acquire", r#""name": """#, "name", "1 to 38"),
    ("acquire", r#""name": "a\nb""#, "name", "control"),
    ("acquire", r#""name": ["a"]"#, "name", "a string"),
    ("acquire", r#""request_id": """#, "request_id", "UUID"),
    ("acquire", r#""request_id": "1234""#, "request_id", "UUID"),
    (
        "acquire",
        r#""request_id": "00000000000000000000000000000000""#,
        "request_id",
        "random",
    ),
    (
        "acquire",
        r#""request_id": "+0000000000000000000000000000001""#,
        "request_id",
        "random",
    ),
    ("acquire", "", "body", "JSON object"),
    ("renew", r#""holder": "h""#, "token", "required"),
    (
        "renew",
        r#""holder": " h", "token": "1""#,
        "holder",
        "blank",
    ),
    (
        "renew",
        r#""holder": "h", "token": "1", "ttl_ms": 100"#,
        "ttl_ms",
        "not a field",
    ),
    (
        "release",
        r#""holder": "h", "token": 1.7e15"#,
        "token",
        "digits",
    ),
    (
        "release",
        r#""holder": "h", "token": "0""#,
        "token",
        "from 1",
    ),
    (
        "release",
        r#""holder": "h", "token": "1", "issuer": "other""#,
        "issuer",
        "this cluster",
    ),
    ("admit", r#""token": "1""#, "issuer", "required"),
    (
        "admit",
        r#""token": "1", "issuer": "fencepost", "once": 1"#,
        "once",
        "true or false",
    ),
];

fn assert_names(body: &Value, field: &str, limit: &str) {
    let named = [&body["reason"], &body["effect"], &body["field"]];
    assert_eq!(named, ["INVALID_FIELD", "none", field], "{body}");
    assert!(body["limit"].as_str().unwrap().contains(limit), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_names_the_field_and_the_limit_and_has_no_effect() {
    let nodes = Nodes::start(1).await;
    let mut requests: Vec<_> = MISTAKES
        .iter()
        .map(|&(call, more, field, limit)| {
            (
                request(call, format!(r#"{{"resource": "r", {more}}}"#)),
                field,
                limit,
            )
        })
        .collect();
    let acquire = |body: &str| request("acquire", body);
    let long_name = json!({"resource": "r", "name": "n".repeat(39)}).to_string();
    requests.extend([
        (acquire(""), "body", "JSON object"),
        (acquire("[]"), "body", "JSON object"),
        (acquire("{}"), "resource", "required"),
        (acquire(r#"{"resource": ""}"#), "resource", "160"),
        (acquire(&long_name), "name", "1 to 38"),
        (acquire(&format!("{VALID:4097}")), "body", "4096 bytes"),
        (acquire(&" ".repeat(500_000)), "body", "4096 bytes"),
        (
            acquire(VALID).replace("application/json", "text/plain"),
            "Content-Type",
            "--json",
        ),
        (request("acquire?ttl_ms=100", VALID), "query", "body"),
        (
            request("renew", r#"{"resource": "", "holder": "h", "token": "1"}"#),
            "resource",
            "160",
        ),
    ]);
    // The connection stays usable.
    let mut connection = connect(&nodes, 0).await;
    for (request, field, limit) in &requests {
        connection.send(request).await.unwrap();
        let response = receive(&mut connection).await;
        assert_eq!(response.status, 400, "{request:.200}: {response:?}");
        assert_names(&response.body, field, limit);
    }
    let counted = format!(
        "fencepost_failures_total{{reason=\"INVALID_FIELD\"}} {}",
        requests.len()
    );
    wait_for_metric(&nodes, 0, &counted).await;
    expect(&nodes, 0, "acquire", &json!({"resource": "r"}), 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_port_path_or_method_and_a_huge_request_are_refused() {
    let nodes = Nodes::start(1).await;
    let valid = request("acquire", VALID);
    let wrong_path = exchange(&nodes, 0, request("lock", VALID)).await;
    assert_eq!(wrong_path.status, 404);
    assert_names(&wrong_path.body, "path", "/v1/acquire");
    let (status, wrong_port) = get(&nodes, 0, "/v1/acquire").await;
    assert!(
        status == 404 && wrong_port.contains("--listen"),
        "{wrong_port}"
    );
    let wrong_method = exchange(&nodes, 0, valid.replace("POST", "PUT")).await;
    assert_eq!(wrong_method.status, 405);
    assert!(wrong_method.headers.contains(&"allow: post".to_owned()));
    let huge = exchange(&nodes, 0, valid.replace("Length: ", "Length: 9000000")).await;
    assert_names(&huge.body, "body", "4096 bytes");
    let padding = format!("Padding: {}\r\nHost", "x".repeat(8_192));
    let long_headers = exchange(&nodes, 0, &valid.replace("Host", &padding)[..8_192]).await;
    assert_eq!(long_headers.status, 431);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_work_as_programs_and_editors_write_them() {
    let nodes = Nodes::start(1).await;
    let plain = request("acquire", VALID);
    let chunks = format!(
        "Transfer-Encoding: chunked\r\n\r\n1\r\n{{\r\n10\r\n{}\r\n0\r\n\r\n",
        &VALID[1..]
    );
    for request in [
        request("acquire", "\u{feff}{\r\n\t\"resource\": \"r\"\r\n}\r\n"),
        request(
            "acquire",
            r#"{"resource": "r", "ttl_ms": 6.0e4, "name": null, "wait_ms": 0.0}"#,
        ),
        request("acquire", format!("{VALID:4096}")),
        // A ticket that was copied from a web page can have no-break spaces around it.
        request("acquire", format!("\u{a0}{VALID}\u{a0}\n")),
        plain.replace("application/json", "Application/JSON; charset=utf-8"),
        plain.replace("1.1\r\nHost: localhost", "1.0"),
        plain.replace("localhost", "[::1]:7100"),
        // Java's client offers this on the first request.
        plain.replace(
            "Host",
            "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHost",
        ),
        plain[..plain.find("Content-Length").unwrap()].to_owned() + &chunks,
    ] {
        let mut response = exchange(&nodes, 0, &request).await;
        assert_eq!(response.status, 200, "{request:.200}: {response:?}");
        let token: u64 = response.body["token"].as_str().unwrap().parse().unwrap();
        response.body["token"] = token.into();
        expect(&nodes, 0, "release", &response.body, 200).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_longest_lease_fits_into_a_request_when_all_characters_are_escaped() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "issuer", &"🔒".repeat(80));
    nodes.run_all().await;
    let longest = json!({"resource": "🔒".repeat(160), "name": "🔒".repeat(38)});
    let lease = expect(&nodes, 0, "acquire", &longest, 200).await;
    let escaped = format!("{lease:#}").replace('🔒', r"\ud83d\udd12");
    assert_eq!(
        exchange(&nodes, 0, request("renew", escaped)).await.status,
        200
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_page_cannot_call_a_node() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "advertise", "locks.example.org:7100");
    nodes.run_all().await;
    let valid = request("acquire", VALID);
    let from_page = valid.replace("Host", "Origin: http://localhost:8080\r\nHost");
    for (request, status) in [
        (valid.replace("Host", "Origin: null\r\nHost"), 403),
        (from_page.replace("POST", "OPTIONS"), 403),
        (from_page, 403),
        (
            valid.replace("localhost", "localhost.example.org:7100"),
            403,
        ),
        (
            valid.replace("application/json", "text/plain; application/json"),
            400,
        ),
        (valid.replace("POST", "GET"), 405),
    ] {
        let response = exchange(&nodes, 0, &request).await;
        assert_eq!(response.status, status, "{request}: {response:?}");
        let allows = |line: &String| line.starts_with("access-control");
        assert!(!response.headers.iter().any(allows), "{response:?}");
    }
    let advertised = valid.replace("localhost", "Locks.example.org");
    assert_eq!(exchange(&nodes, 0, advertised).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_port_that_other_machines_reach_accepts_any_host() {
    let mut nodes = Nodes::prepare(1);
    let listen = nodes.flag(0, "listen").to_owned();
    nodes.set(0, "listen", &listen.replace("127.0.0.1", "0.0.0.0"));
    nodes.set(0, "advertise", &listen);
    nodes.set(0, "insecure", "true");
    nodes.run_all().await;
    let by_name = request("acquire", VALID).replace("localhost", "balancer");
    assert_eq!(exchange(&nodes, 0, by_name).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_setting_turns_it_off() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "no-json-api", "yes");
    let error = nodes.try_config(0).unwrap_err().to_string();
    assert!(error.contains("must be true or false"), "{error}");
    nodes.set(0, "no-json-api", "true");
    nodes.run_all().await;
    let refusal = expect(&nodes, 0, "acquire", &json!({"resource": "r"}), 403).await;
    assert!(
        refusal["message"]
            .as_str()
            .unwrap()
            .contains("--no-json-api")
    );
    expect_granted(&mut nodes.issuer(0), acquire("r", "a", 60_000)).await;
}
