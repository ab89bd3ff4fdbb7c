//! Callers that wait in a queue.

use std::time::{Duration, Instant};

use fencepost_proto::v1::{self, acquire_response::Outcome, issuer_client::IssuerClient};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tokio::task::JoinHandle;
use tonic::{Code, Status, transport::Channel};

use crate::nodes::{Nodes, expect_token, inspect, release, renew};

/// Longer than any test takes.
pub(crate) const LONG_MS: u64 = 120_000;

/// A request of `holder` that waits for the resource `r`.
pub(crate) fn wait(holder: &str) -> v1::AcquireRequest {
    wait_for("r", holder)
}

pub(crate) fn wait_for(resource: &str, holder: &str) -> v1::AcquireRequest {
    v1::AcquireRequest {
        resource: resource.to_owned(),
        holder: holder.to_owned(),
        ttl_ms: LONG_MS,
        request_id: format!("request of {holder}").into_bytes().into(),
        attempt: 1,
        asked_at: None,
        wait_ms: LONG_MS,
        accepts_uncommitted: false,
    }
}

pub(crate) fn retry(request: &v1::AcquireRequest) -> v1::AcquireRequest {
    v1::AcquireRequest {
        attempt: request.attempt + 1,
        ..request.clone()
    }
}

/// An attempt that is later than all retries.
pub(crate) fn last_attempt(request: &v1::AcquireRequest) -> v1::AcquireRequest {
    v1::AcquireRequest {
        attempt: 1_000,
        ..request.clone()
    }
}

pub(crate) fn withdraw(request: &v1::AcquireRequest) -> v1::WithdrawRequest {
    v1::WithdrawRequest {
        resource: request.resource.clone(),
        holder: request.holder.clone(),
        request_id: request.request_id.clone(),
        attempt: request.attempt,
        asked_at: None,
    }
}

/// A call in progress. Dropping it cancels the call.
pub(crate) struct PendingAcquire(pub(crate) JoinHandle<Result<v1::AcquireResponse, Status>>);

impl PendingAcquire {
    /// Sends a request over a separate connection. A node that was delayed may end the call with
    /// `UNAVAILABLE`, and the call is retried, as every client does.
    pub(crate) fn start(nodes: &Nodes, n: usize, request: v1::AcquireRequest) -> Self {
        let issuer = nodes.issuer(n);
        PendingAcquire(tokio::spawn(acquire_with_retries(vec![issuer], request)))
    }

    /// Sends a request without retries.
    pub(crate) fn start_once(nodes: &Nodes, n: usize, request: v1::AcquireRequest) -> Self {
        let mut issuer = nodes.issuer(n);
        PendingAcquire(tokio::spawn(async move {
            Ok(issuer.acquire(request).await?.into_inner())
        }))
    }

    pub(crate) async fn result(mut self) -> Result<Outcome, Status> {
        let ended = tokio::time::timeout(Duration::from_secs(30), &mut self.0).await;
        let response = ended.expect("the call ends").unwrap()?;
        Ok(response.outcome.expect("every answer has an outcome"))
    }

    pub(crate) async fn outcome(self) -> Outcome {
        self.result().await.unwrap()
    }

    pub(crate) async fn granted(self) -> v1::Granted {
        match self.outcome().await {
            Outcome::Granted(granted) => granted,
            other => panic!("not granted: {other:?}"),
        }
    }

    pub(crate) async fn left(self) -> v1::LeftHow {
        match self.outcome().await {
            Outcome::Left(left) => left.how(),
            other => panic!("it did not leave the queue: {other:?}"),
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.0.is_finished()
    }
}

impl Drop for PendingAcquire {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Behaves like a client that waits: it retries with the same request id, at one node after the other,
/// until there is a response.
pub(crate) async fn acquire_with_retries(
    mut issuers: Vec<IssuerClient<Channel>>,
    mut request: v1::AcquireRequest,
) -> Result<v1::AcquireResponse, Status> {
    loop {
        for issuer in &mut issuers {
            match issuer.acquire(request.clone()).await {
                // Only errors of the transport have a source.
                Err(status)
                    if status.code() == Code::Unavailable
                        || std::error::Error::source(&status).is_some() =>
                {
                    request = retry(&request)
                }
                answer => return Ok(answer?.into_inner()),
            }
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Returns the position of a holder in the queue of `r`, and the length of the queue.
pub(crate) async fn queue_position(nodes: &Nodes, n: usize, holder: &str) -> (u32, u32) {
    let request = v1::InspectRequest {
        holder: holder.to_owned(),
        ..inspect("r")
    };
    let issuer = nodes.issuer(n);
    let seen = eventually("a node responds", TIMEOUT, async || {
        let (mut issuer, request) = (issuer.clone(), request.clone());
        issuer.inspect(request).await.ok()
    })
    .await;
    let seen = seen.into_inner();
    (seen.position, seen.queue)
}

/// Waits until a holder has this position in the queue of `r`.
pub(crate) async fn wait_for_position(nodes: &Nodes, n: usize, holder: &str, position: u32) {
    let what = format!("{holder} has the position {position}");
    eventually(&what, TIMEOUT, async || {
        (queue_position(nodes, n, holder).await.0 == position).then_some(())
    })
    .await;
}

/// Checks for three seconds that position and length stay the same.
pub(crate) async fn assert_position_stays(nodes: &Nodes, holder: &str, expected: (u32, u32)) {
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        assert_eq!(queue_position(nodes, 0, holder).await, expected);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Sends a request to a node and waits until it has this position.
pub(crate) async fn enqueue(
    nodes: &Nodes,
    n: usize,
    request: v1::AcquireRequest,
    position: u32,
) -> PendingAcquire {
    let holder = request.holder.clone();
    let call = PendingAcquire::start(nodes, n, request);
    wait_for_position(nodes, n, &holder, position).await;
    call
}

/// The same without retries.
pub(crate) async fn enqueue_once(
    nodes: &Nodes,
    n: usize,
    request: v1::AcquireRequest,
    position: u32,
) -> PendingAcquire {
    let holder = request.holder.clone();
    let call = PendingAcquire::start_once(nodes, n, request);
    wait_for_position(nodes, n, &holder, position).await;
    call
}

/// Grants `r` to a holder that keeps it, and returns the token.
pub(crate) async fn acquire_and_hold(nodes: &Nodes, n: usize, holder: &str) -> u64 {
    let request = v1::AcquireRequest {
        wait_ms: 0,
        ..wait(holder)
    };
    expect_token(&mut nodes.issuer(n), request).await
}

pub(crate) async fn release_grant(nodes: &Nodes, n: usize, holder: &str, token: u64) {
    let issuer = nodes.issuer(n);
    let released = eventually("the release is answered", TIMEOUT, async || {
        let mut issuer = issuer.clone();
        issuer.release(release("r", holder, token)).await.ok()
    })
    .await;
    let outcome = released.into_inner().outcome.unwrap();
    assert_eq!(
        outcome,
        v1::release_response::Outcome::Released(v1::Released {})
    );
}

/// Claims a grant that came from the queue, so that it lasts. Returns its new lease.
pub(crate) async fn claim(
    issuer: &mut IssuerClient<Channel>,
    resource: &str,
    holder: &str,
    token: u64,
) -> u64 {
    let items = vec![renew(resource, holder, token)];
    let request = v1::RenewRequest { items };
    let renewed = eventually("the renewal is answered", TIMEOUT, async || {
        let (mut issuer, request) = (issuer.clone(), request.clone());
        issuer.renew(request).await.ok()
    })
    .await;
    match renewed.into_inner().outcomes[0].outcome.unwrap() {
        v1::renew_outcome::Outcome::Renewed(renewed) => renewed.lease_ms,
        other => panic!("not renewed: {other:?}"),
    }
}
