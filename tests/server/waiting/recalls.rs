//! After an abandoned grant, a node ends waiting calls to find out whether their callers are frozen.

use fencepost_proto::v1;
use tonic::{Code, Status};

use crate::{
    metrics::wait_for_metric,
    nodes::{Nodes, error_info},
    waiters::{PendingAcquire, acquire_and_hold, enqueue, enqueue_once, release_grant, wait},
};

/// Queues waiters of one process, and lets their turns begin. They abandon their grants after 2, 4, 6 and 6.5 s. Returns
/// them, and the request and the call of the last waiter, which is the only one that can be recalled.
async fn abandon_grants(
    nodes: &Nodes,
) -> (Vec<PendingAcquire>, v1::AcquireRequest, PendingAcquire) {
    let token = acquire_and_hold(nodes, 0, "first").await;
    let mut ahead = Vec::new();
    for (position, ttl_ms) in (1..).zip([2_000, 2_000, 2_000, 500]) {
        let request = v1::AcquireRequest {
            ttl_ms,
            ..wait(&format!("process:{position}"))
        };
        ahead.push(enqueue(nodes, 0, request, position).await);
    }
    let status = nodes.cluster(0).status(v1::StatusRequest {}).await;
    let header = status.unwrap().into_inner().header.unwrap();
    let request = v1::AcquireRequest {
        asked_at: Some(v1::AskedAt {
            cluster_id: header.cluster_id,
            applied_index: header.applied_index,
        }),
        ..wait("process:last")
    };
    let call = enqueue_once(nodes, 0, request.clone(), 5).await;
    release_grant(nodes, 0, "first", token).await;
    (ahead, request, call)
}

fn assert_is_recall(status: &Status) {
    let (code, reason, metadata) = error_info(status);
    assert_eq!(
        (code, reason.as_str()),
        (Code::Unavailable, "UNKNOWN_OUTCOME")
    );
    assert_eq!(metadata["effect"], "unknown");
    assert_eq!(metadata["retry_after_ms"], "0");
    assert!(metadata.contains_key("leader"), "older clients need it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recall_asks_for_an_immediate_retry_and_is_counted() {
    let nodes = Nodes::start(1).await;
    wait_for_metric(&nodes, 0, "fencepost_recalls_total 0").await;
    let (_ahead, _, call) = abandon_grants(&nodes).await;
    assert_is_recall(&call.result().await.unwrap_err());
    wait_for_metric(&nodes, 0, "fencepost_recalls_total 1").await;
}

/// A repeat with a higher attempt would be exempt for 5 s, and so until its grant.
#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_a_proxy_repeats_is_recalled_again() {
    let nodes = Nodes::start(1).await;
    let (_ahead, request, call) = abandon_grants(&nodes).await;
    assert_is_recall(&call.result().await.unwrap_err());
    let repeated = PendingAcquire::start_once(&nodes, 0, request);
    assert_is_recall(&repeated.result().await.unwrap_err());
}
