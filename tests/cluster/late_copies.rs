//! A delayed copy of an acquire arrives after the operation has completed. It must have no effect, and its response
//! must report the outcome of the original request.
//!
//! A [`Proxy`] delays the copy. The checks verify that no request took effect twice (NO-LOST-GRANT), and that no
//! refused request took effect (HONEST). `tests/issuer/late_copies.rs` tries every outcome on the state machine alone.

use std::{
    net::SocketAddr,
    time::{Duration, Instant},
};

use fencepost_proto::v1::{
    AcquireRequest, PipelineRequest, issuer_client::IssuerClient, pipeline_request::Operation,
    pipeline_response::Answer,
};
use fencepost_testing::{
    history::{GrantResponse, Outcome, recorder::Recorder},
    nodes::{Cluster, client::NodeClient},
    proxy::Proxy,
    test_client::{LockRequest, SendResult, TestClient},
    waiting::TIMEOUT,
};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;

use crate::fixture::{SAFETY_CHECKS, test_client, verify_history};

const RESOURCE: &str = "ledger";
const TTL: Duration = Duration::from_secs(60);

/// A cluster, its client, and a proxy that delays copies of requests.
struct LateCopyTest {
    cluster: Cluster,
    recorder: Recorder,
    client: TestClient,
    proxy: Proxy,
    /// The node behind the proxy.
    node: u64,
}

impl LateCopyTest {
    async fn new(cluster: Cluster) -> Self {
        let recorder = Recorder::new();
        let client = test_client(&cluster, &recorder, 1, Duration::from_secs(5));
        // A follower, which forwards the copy to the leader.
        let leader = cluster.wait_until_ready().await;
        let follower = cluster.initial_members().find(|node| *node != leader);
        let node = follower.unwrap_or(leader);
        let proxy = Proxy::start(cluster.layout.client_address(node));
        proxy.pause();
        let mut test = Self {
            cluster,
            recorder,
            client,
            proxy,
            node,
        };
        // Later requests contain the applied index from this response.
        test.inspect().await;
        test
    }

    async fn start_three() -> Self {
        Self::new(Cluster::start_patient().await).await
    }

    /// Sends a copy that the proxy delays. Returns the task that waits for the response.
    async fn send_late(&mut self, request: &mut LockRequest) -> JoinHandle<SendResult> {
        let calls = NodeClient::new(self.proxy.address(), 4 * TIMEOUT);
        let late = self.client.spawn_send(request, calls);
        self.proxy.wait_for_request(RESOURCE.as_bytes()).await;
        late
    }

    async fn acquire(&mut self, request: &mut LockRequest) -> u64 {
        match self.client.acquire(request, TIMEOUT).await {
            Outcome::Granted(granted) => granted.token,
            other => panic!("the request was not granted: {other:?}"),
        }
    }

    async fn release(&mut self, request: &LockRequest, token: u64) {
        let outcome = self.client.release(request, token, TIMEOUT).await;
        assert_eq!(outcome, Outcome::Released);
    }

    /// Forwards the delayed copy and returns its response.
    async fn deliver(&self, late: JoinHandle<SendResult>) -> SendResult {
        self.proxy.resume();
        late.await.unwrap()
    }

    /// Reads the current grant. The client retries at other nodes, because the first one may be dead.
    async fn inspect(&mut self) -> Outcome {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let seen = self.client.inspect(RESOURCE).await;
            if matches!(seen, Outcome::Inspected(_)) || Instant::now() >= deadline {
                return seen;
            }
        }
    }

    async fn finish(mut self, expected_token: Option<u64>) {
        let seen = self.inspect().await;
        assert_eq!(seen, Outcome::Inspected(expected_token));
        let names: &[&str] = match self.cluster.initial_members().count() {
            // The last check compares nodes, so it needs more than one.
            1 => &SAFETY_CHECKS[..SAFETY_CHECKS.len() - 1],
            _ => &SAFETY_CHECKS,
        };
        verify_history(&mut self.cluster, &self.recorder, names).await;
    }
}

/// Checks that the response reports this grant, live or ended.
fn assert_reports(token: u64, sent: SendResult) {
    match sent {
        Ok(Outcome::Granted(GrantResponse {
            token: reported,
            start_unknown: true,
            ..
        })) => assert_eq!(reported, token),
        other => panic!("the response does not report token {token}: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_copy_after_the_release_disturbs_no_successor() {
    let mut test = LateCopyTest::start_three().await;
    let mut request = test.client.request(RESOURCE, "A", TTL);
    let late = test.send_late(&mut request).await;
    let token = test.acquire(&mut request).await;
    test.release(&request, token).await;
    let mut next = test.client.request(RESOURCE, "B", TTL);
    let successor = test.acquire(&mut next).await;
    assert_reports(token, test.deliver(late).await);
    test.finish(Some(successor)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_copy_after_a_refusal_is_refused_although_the_resource_is_free() {
    let mut test = LateCopyTest::start_three().await;
    let mut first = test.client.request(RESOURCE, "B", TTL);
    let token = test.acquire(&mut first).await;
    let mut request = test.client.request(RESOURCE, "A", TTL);
    let late = test.send_late(&mut request).await;
    let refusals = test.client.acquire(&mut request, TIMEOUT).await;
    assert_eq!(refusals, Outcome::HeldByOther(token));
    test.release(&first, token).await;
    let outcome = test.deliver(late).await;
    assert!(matches!(outcome, Ok(Outcome::Refused(_))), "{outcome:?}");
    test.finish(None).await;
}

/// CurvineIO/curvine#676 and similar: the known request ids must survive snapshots, restarts and failovers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_copy_after_snapshots_restarts_and_a_failover_grants_nothing() {
    let mut cluster = Cluster::patient().await;
    cluster.set_flag("snapshot-entries", "100");
    cluster.start_all();
    let mut test = LateCopyTest::new(cluster).await;
    let mut request = test.client.request(RESOURCE, "A", TTL);
    let late = test.send_late(&mut request).await;
    let token = test.acquire(&mut request).await;
    test.release(&request, token).await;

    // Enough entries that the nodes purge the first ones behind a snapshot.
    for number in 0..130 {
        let mut other = test.client.request(&format!("other-{number}"), "A", TTL);
        let token = test.acquire(&mut other).await;
        test.release(&other, token).await;
    }
    test.cluster.kill_all();
    let leader = test.cluster.start_and_wait().await;
    if leader != test.node {
        // Another node must know the request id from its own snapshot.
        test.cluster.kill(leader);
        assert_ne!(test.cluster.wait_until_ready().await, leader);
    }
    assert_reports(token, test.deliver(late).await);
    test.finish(None).await;
}

/// Nodes remember a completed request id until 131,072 later ones have completed. They must not take a later copy for
/// a new request. The copy contains the applied index at which it was first sent, so they can refuse it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "makes 132,000 calls; `.ci/run tests_full` runs it"]
async fn a_late_copy_after_the_window_of_known_ids_fails_and_grants_nothing() {
    // One node, because this test only needs a fast state machine.
    let mut cluster = Cluster::new(1).await;
    cluster.start_all();
    let mut test = LateCopyTest::new(cluster).await;
    let mut request = test.client.request(RESOURCE, "A", TTL);
    let late = test.send_late(&mut request).await;
    let token = test.acquire(&mut request).await;
    test.release(&request, token).await;

    // A refusal completes a request id immediately.
    let mut other = test.client.request("other", "A", 10 * TTL);
    test.acquire(&mut other).await;
    let start = Instant::now();
    let refusals = settle_request_ids(
        test.cluster.layout.client_address(1),
        REMEMBERED_IDS + 1_000,
    )
    .await;
    println!("{refusals} request ids completed in {:?}", start.elapsed());
    let outcome = test.deliver(late).await.unwrap_err();
    assert_eq!(outcome.code(), tonic::Code::Aborted, "{outcome:?}");
    test.finish(None).await;
}

/// The number of later request ids after which a node forgets a completed one.
const REMEMBERED_IDS: u64 = 1 << 17;

/// Sends acquires of `other` on one stream. All of them are refused. Returns their number.
async fn settle_request_ids(node: SocketAddr, ids: u64) -> u64 {
    const IN_FLIGHT: usize = 200;
    let mut issuer = IssuerClient::connect(format!("http://{node}"))
        .await
        .unwrap();
    let (requests, receiver) = tokio::sync::mpsc::channel(IN_FLIGHT);
    let stream = issuer
        .pipeline(ReceiverStream::new(receiver))
        .await
        .unwrap();
    let mut responses = stream.into_inner();
    let mut next = (0..ids).map(|id| PipelineRequest {
        id,
        timeout_ms: 60_000,
        operation: Some(Operation::Acquire(AcquireRequest {
            resource: "other".into(),
            holder: "B".into(),
            ttl_ms: 60_000,
            request_id: id.to_be_bytes().to_vec().into(),
            ..AcquireRequest::default()
        })),
    });
    for request in next.by_ref().take(IN_FLIGHT) {
        requests.send(request).await.unwrap();
    }
    let mut refusals = 0;
    while refusals < ids {
        let response = responses
            .message()
            .await
            .unwrap()
            .expect("the stream stays open");
        match response.answer {
            Some(Answer::Acquire(_)) => refusals += 1,
            other => panic!("{} after {refusals} refusals: {other:?}", response.id),
        }
        if let Some(request) = next.next() {
            requests.send(request).await.unwrap();
        }
    }
    refusals
}
