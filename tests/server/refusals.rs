//! Reasons for which a node refuses to start. Each has a kind, which decides the exit code, and a remedy.

use fencepost_proto::v1;
use fencepost_server::node::{NodeError, NodeErrorKind};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::Code;

use crate::nodes::{Nodes, acquire, error_info, expect_token, release, renew};

fn assert_refused(result: Result<(), NodeError>, kind: NodeErrorKind, words: &[&str]) {
    let error = result.unwrap_err();
    assert_eq!(error.kind(), kind, "{error}");
    for word in words {
        assert!(error.to_string().contains(word), "{word}: {error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_busy_directory_or_port_is_refused() {
    let mut nodes = Nodes::start(1).await;
    let mut second = Nodes::prepare(1);
    let (port, dir) = (
        nodes.flag(0, "listen").to_owned(),
        nodes.flag(0, "data-dir").to_owned(),
    );
    second.set(0, "listen", &port);
    assert_refused(
        second.run(0).await,
        NodeErrorKind::AddressInUse,
        &["listen", &port, "another port"],
    );
    let mut second = Nodes::prepare(1);
    second.set(0, "data-dir", &dir);
    assert_refused(
        second.run(0).await,
        NodeErrorKind::Identity,
        &["in use", &dir],
    );
    nodes.stop(0).await;
    nodes.run(0).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_another_node_is_refused() {
    let mut nodes = Nodes::start(1).await;
    nodes.stop(0).await;
    let dir = nodes.flag(0, "data-dir").to_owned();
    let mut other = Nodes::prepare(3);
    other.set(1, "data-dir", &dir);
    assert_refused(
        other.run(1).await,
        NodeErrorKind::Identity,
        &["belongs to node 1", "node 2"],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_audit_log_that_cannot_be_written_is_refused() {
    let mut nodes = Nodes::prepare(1);
    let path = nodes
        .dir
        .path()
        .join("no/such/directory/audit")
        .display()
        .to_string();
    nodes.set(0, "audit-log", &path);
    assert_refused(
        nodes.run(0).await,
        NodeErrorKind::Configuration,
        &["audit log", &path],
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn with_little_disk_space_new_grants_are_refused_and_holders_continue() {
    let mut nodes = Nodes::start(1).await;
    let token = expect_token(&mut nodes.issuer(0), acquire("r", "a", 60_000)).await;
    nodes.stop(0).await;
    // More free space than any test machine has.
    nodes.set(0, "free-space-floor", "1TiB");
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let mut issuer = nodes.issuer(0);
    let (code, reason) = eventually("the floor is noticed", TIMEOUT, async || {
        let mut issuer = issuer.clone();
        let status = issuer.acquire(acquire("s", "a", 60_000)).await.err()?;
        let (code, reason, metadata) = error_info(&status);
        assert_eq!(metadata["effect"], "none");
        Some((code, reason))
    })
    .await;
    assert_eq!(
        (code, reason.as_str()),
        (Code::ResourceExhausted, "DISK_FULL")
    );
    let items = vec![renew("r", "a", token)];
    let renewed = issuer.renew(v1::RenewRequest { items }).await.unwrap();
    let outcome = renewed.into_inner().outcomes.remove(0).outcome;
    assert!(
        matches!(outcome, Some(v1::renew_outcome::Outcome::Renewed(_))),
        "{outcome:?}"
    );
    let released = issuer
        .release(release("r", "a", token))
        .await
        .unwrap()
        .into_inner()
        .outcome;
    assert_eq!(
        released,
        Some(v1::release_response::Outcome::Released(v1::Released {}))
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_not_added_at_a_port_that_is_not_a_peer_port() {
    let nodes = Nodes::start(1).await;
    for (port, expected) in [
        ("listen", "is not the peer port"),
        // It does not speak HTTP/2.
        ("http-listen", "no node answers"),
    ] {
        let request = v1::AddNodeRequest {
            node_id: 2,
            peer_address: nodes.flag(0, port).to_owned(),
        };
        let status = nodes.cluster(0).add_node(request).await.unwrap_err();
        let (_, reason, _) = error_info(&status);
        assert_eq!(reason, "REFUSED", "{port}: {status:?}");
        assert!(
            status.message().contains(expected),
            "{port}: {}",
            status.message()
        );
    }
}
