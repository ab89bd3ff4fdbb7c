//! Runs the checks on the history of a single test.

use fencepost_testing::{
    checks::{CheckResult, RunHistory, RunInfo},
    history::{audit::NodeAudit, recorder::Recorder},
    nodes::Cluster,
};

/// The checks that every history must pass, regardless of the faults in the test.
pub(crate) const SAFETY_CHECKS: [&str; 9] = [
    "TOKEN-RT",
    "TOKEN-UNIQ",
    "LIN",
    "FIFO",
    "MUTEX-LEASE",
    "NO-EARLY",
    "NO-LOST-GRANT",
    "HONEST",
    "HASH",
];

/// Waits until all nodes have caught up, stops them, and requires that the history passes these checks.
pub(crate) async fn verify_history(cluster: &mut Cluster, recorder: &Recorder, checks: &[&str]) {
    cluster.start_all();
    cluster.wait_until_ready().await;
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
