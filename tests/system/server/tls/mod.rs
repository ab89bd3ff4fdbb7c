//! TLS on all ports: who is accepted, what errors say, and certificates that change while nodes run.

mod reload;

use std::{
    net::TcpStream,
    time::{Duration, Instant},
};

use fencepost::{Client, HoldError, Options, resource::ResourceName};
use fencepost_testing::{
    binary,
    waiting::{TIMEOUT, eventually},
};

use crate::{
    nodes::Nodes,
    tls_files::{Authority, CLIENT, Files, client_addresses, text},
};

/// Acquires and releases a lock.
async fn use_lock(client: &Client, name: &str) -> Result<(), HoldError> {
    let resource: ResourceName = name.parse().unwrap();
    client.hold(&resource).await?.release().await?;
    Ok(())
}

/// Calls `address` with these options. Returns the error, which must come without the retries of a failed node.
async fn refusal(address: impl ToString, options: Options) -> String {
    let client = Client::connect([address.to_string()], options).unwrap();
    let started = Instant::now();
    let error = client.status().await.expect_err("the call is refused");
    assert!(started.elapsed() < Duration::from_secs(2), "{error}");
    assert!(
        !error.may_retry() && !error.can_have_had_effect(),
        "{error}"
    );
    error.to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_needs_a_certificate_or_an_access_token() {
    let files = Files::new(&Authority::new("ca"));
    let nodes = files.start_nodes(3).await;
    use_lock(&files.client(&nodes, "client"), "a")
        .await
        .unwrap();
    let without = Options::default().ca(files.path("ca.pem"));
    let client = Client::connect(client_addresses(&nodes), without).unwrap();
    let refused = use_lock(&client, "b").await.unwrap_err().to_string();
    let expected = "neither a client certificate nor an access token";
    assert!(refused.contains(expected), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn each_wrong_setting_of_a_client_has_its_own_message_at_once() {
    let (ours, theirs) = (Authority::new("ours"), Authority::new("theirs"));
    let files = Files::new(&ours);
    let nodes = files.start_nodes(1).await;
    let address = nodes.node(0).addresses().client;
    let other_files = Files::new(&theirs);
    files.issue_until(&ours, "expired", &CLIENT, 2021);
    files.issue(&theirs, "stranger", &CLIENT);
    let plain = Nodes::start(1).await;
    let plain_address = plain.node(0).addresses().client;
    for (address, options, expected) in [
        (address, Options::default(), "requires TLS"),
        (address, other_files.options("client"), "from an unknown CA"),
        (address, files.options("expired"), "because it has expired"),
        (address, files.options("stranger"), "does not know its CA"),
        (plain_address, files.options("client"), "does not use TLS"),
    ] {
        let message = refusal(address, options).await;
        assert!(message.contains(expected), "{expected}: {message}");
    }
    // The certificate names 127.0.0.1 only.
    let message = refusal(
        format!("localhost:{}", address.port()),
        files.options("client"),
    )
    .await;
    assert!(
        message.contains("for other names (node.fencepost.internal"),
        "{message}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_connect_with_tls() {
    let files = Files::new(&Authority::new("ca"));
    let nodes = files.start_nodes(1).await;
    let endpoint = nodes.node(0).addresses().client.to_string();
    let [ca, cert, key] = ["ca.pem", "client.pem", "client-key.pem"].map(|name| files.path(name));
    let all = [
        "--ca",
        text(&ca),
        "--cert",
        text(&cert),
        "--key",
        text(&key),
    ];
    for (options, code, expected) in [
        (&all[..], 0, "127.0.0.1"),
        (
            &all[..2],
            3,
            "neither a client certificate nor an access token",
        ),
        (&[], 2, "requires TLS"),
        (&all[..4], 2, "--cert and --key need each other"),
        (&all[2..], 2, "needs the CA file"),
        (&["--ca", "nowhere.pem"], 2, "cannot read nowhere.pem"),
    ] {
        let status = binary::fencepost(&["status", "--endpoints", &endpoint]);
        let mut command = tokio::process::Command::from(status);
        let output = command.args(options).output().await.unwrap();
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8(printed).unwrap();
        assert_eq!(output.status.code(), Some(code), "{options:?}: {printed}");
        assert!(printed.contains(expected), "{expected}: {printed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "has a deadline; `.ci/run timed` runs it alone"]
async fn the_peer_port_accepts_only_certificates_with_the_peer_name() {
    let authority = Authority::new("ca");
    let files = Files::new(&authority);
    let nodes = files.start_nodes(1).await;
    let peer = nodes.node(0).addresses().peer;
    files.issue(
        &authority,
        "wildcard",
        &["*.fencepost.internal", "127.0.0.1"],
    );
    for refused in ["client", "wildcard"] {
        let message = refusal(peer, files.options(refused)).await;
        assert!(message.contains("refuses the connection"), "{message}");
    }
    // A node's certificate reaches the service, which is not that of the client port.
    let message = refusal(peer, files.options("node")).await;
    assert!(message.contains("is not a client port"), "{message}");
    files.issue(&authority, "node", &["127.0.0.1"]);
    let error = files
        .prepare_nodes(1)
        .try_config(0)
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("lacks the DNS name node.fencepost.internal"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn sessions_are_never_resumed() {
    let files = Files::new(&Authority::new("ca"));
    let nodes = files.start_nodes(1).await;
    let session = files.path("session");
    let ports = nodes.node(0).addresses();
    for address in [ports.client, ports.http] {
        let request = "GET /healthz HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n";
        let save = ["-sess_out", text(&session)];
        files.s_client(address, request, &save).await;
        // A server that sends no tickets leaves nothing to resume.
        if session.exists() {
            let resume = ["-sess_in", text(&session)];
            let output = files.s_client(address, request, &resume).await;
            let printed = String::from_utf8_lossy(&output.stdout).into_owned();
            assert!(printed.contains("New, TLSv1.3"), "{printed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_without_a_handshake_do_not_fill_a_port() {
    let files = Files::new(&Authority::new("ca"));
    let mut nodes = files.prepare_nodes(1);
    nodes.set(0, "max-connections", "16");
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let address = nodes.node(0).addresses().client;
    let client = files.client(&nodes, "client");
    use_lock(&client, "before").await.unwrap();
    let silent: Vec<_> = (0..200)
        .map(|_| TcpStream::connect(address).unwrap())
        .collect();
    use_lock(&files.client(&nodes, "client"), "among")
        .await
        .unwrap();
    // The node gives up on each of them, long before a client without TLS would time out.
    eventually("the silent connections have ended", TIMEOUT, async || {
        let status = client.status().await.ok()?;
        (status.connections <= 2).then_some(())
    })
    .await;
    drop(silent);
}
