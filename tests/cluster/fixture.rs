//! What the tests of clusters share: their start, calls, and the checks of a history.

use std::{sync::atomic::Ordering, time::Duration};

use fencepost_proto::v1::{AdmitRequest, admit_response::Outcome};
use fencepost_testing::{
    checks::{CheckResult, RunHistory, RunInfo},
    history::{audit::NodeAudit, recorder::Recorder},
    http_caller::HttpCaller,
    nodes::Cluster,
    rng::Rng,
    test_client::TestClient,
    waiting::{TIMEOUT, eventually},
    workload::client::RunState,
};

/// The checks that every history must pass, regardless of the faults in the test.
pub(crate) const SAFETY_CHECKS: [&str; 10] = [
    "TOKEN-RT",
    "TOKEN-UNIQ",
    "LIN",
    "FIFO",
    "MUTEX-LEASE",
    "NO-EARLY",
    "NO-LOST-GRANT",
    "HONEST",
    "RESUMED-ONCE",
    "HASH",
];

/// Waits until all nodes have caught up, stops them, and requires that the history passes these checks.
pub(crate) async fn verify_history(cluster: &mut Cluster, recorder: &Recorder, checks: &[&str]) {
    cluster.start_and_wait().await;
    cluster.wait_until_caught_up().await;
    for node in cluster.initial_members() {
        let code = cluster.terminate(node).await;
        assert_eq!(code, 0, "exit code of node {node}");
    }
    let audits = cluster
        .initial_members()
        .map(|node| NodeAudit::read(node, &cluster.layout.audit_log(node)).unwrap());
    let history = RunHistory::new(recorder.history(), audits.collect(), RunInfo::default());
    for name in checks {
        let result = history.check(name);
        println!("{name:<16} {result}");
        assert!(matches!(result, CheckResult::Valid(_)), "{name}: {result}");
    }
}

/// A caller that tries these nodes in turn.
pub(crate) fn caller(cluster: &Cluster, recorder: &Recorder, id: u32, nodes: &[u64]) -> HttpCaller {
    let address = |node: &u64| cluster.layout.client_address(*node);
    let nodes = nodes.iter().map(address).collect();
    HttpCaller::new(id, nodes, TIMEOUT, recorder.clone(), Rng::new(id.into()))
}

pub(crate) async fn wait_for_queue(caller: &mut HttpCaller, resource: &str, length: u32) {
    eventually("the queue has all waiters", TIMEOUT, async || {
        (caller.inspect(resource).await?["queue"] == length).then_some(())
    })
    .await;
}

/// Presents a token to a node, until the node responds.
pub(crate) async fn admit(cluster: &Cluster, node: u64, resource: &str, token: u64) -> Outcome {
    let client = cluster.client(node).with_deadline(Duration::from_secs(5));
    eventually("the node responds", TIMEOUT, async || {
        let request = AdmitRequest {
            issuer: "fencepost".into(),
            resource: resource.into(),
            token,
            once: false,
        };
        client.admit(request).await.ok()?.outcome
    })
    .await
}

pub(crate) const IDENTITY: i32 = 11;

/// Starts a node that must exit. Returns its exit code and what it logged.
pub(crate) async fn run_until_exit(
    cluster: &mut Cluster,
    node: u64,
    arguments: &[String],
) -> (i32, String) {
    let before = cluster.read_log(node).len();
    cluster.start_with(node, arguments);
    let code = cluster.wait_for_exit(node).await;
    (code, cluster.read_log(node)[before..].to_owned())
}

/// A client that tries all nodes in turn, each for `deadline`.
pub(crate) fn test_client(
    cluster: &Cluster,
    recorder: &Recorder,
    id: u32,
    deadline: Duration,
) -> TestClient {
    let connect = |node| cluster.client(node).with_deadline(deadline);
    let nodes = cluster.initial_members().map(connect).collect();
    TestClient::new(id, nodes, recorder.clone(), Rng::new(id.into()))
}

pub(crate) async fn wait_for_grants(state: &RunState, more: u64) {
    let target = state.grants.load(Ordering::Relaxed) + more;
    eventually("the cluster grants", TIMEOUT, async || {
        (state.grants.load(Ordering::Relaxed) >= target).then_some(())
    })
    .await;
}
