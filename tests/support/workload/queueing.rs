//! Clients that wait in the queue. Some reconnect to another node with the same request id, some withdraw, and
//! some disappear.

use std::{sync::atomic::Ordering, time::Duration};

use super::client::{CALL_TIMEOUT, RunState, release, renew_then_release};
use crate::{
    history::Outcome,
    test_client::{LockRequest, TestClient},
};

/// Longer than a run keeps any place in the queue.
const LONG_WAIT: Duration = Duration::from_secs(60);

/// Acquires with a wait, in one of several ways.
pub(super) async fn acquire_with_wait(
    client: &mut TestClient,
    resource: &str,
    holder: &str,
    state: &RunState,
) {
    let (ttl, wait) = (client.rng.millis(300, 1_500), client.rng.millis(100, 2_500));
    let mut request = client.waiting_request(resource, holder, ttl, wait);
    // Longer than the wait, so that the cluster ends it.
    let timeout = wait + CALL_TIMEOUT;
    match client.rng.below(100) {
        // Waits for the whole time. Half of these clients keep one call open, the others reconnect.
        0..70 => {
            client.attempt_timeout = client.rng.percent(50).then_some(timeout);
            let outcome = client.acquire(&mut request, timeout).await;
            client.attempt_timeout = None;
            use_grant(client, &request, ttl, outcome, state).await;
        }
        // Gives up early and withdraws.
        70..86 => {
            let outcome = acquire_briefly(client, &mut request).await;
            if let Some(outcome) = outcome {
                use_grant(client, &request, ttl, outcome, state).await;
            } else if let Outcome::Granted(granted) = client.withdraw(&request, CALL_TIMEOUT).await
            {
                release(client, &request, granted.token).await;
            }
        }
        // Gives up early without withdrawing, like a killed client. The cluster must remove its place. The
        // resource has a long holder, so the client is not granted before that.
        _ => {
            request =
                client.waiting_request(&state.load.contended_resource(), holder, ttl, LONG_WAIT);
            if let Some(outcome) = acquire_briefly(client, &mut request).await {
                use_grant(client, &request, ttl, outcome, state).await;
            }
        }
    }
}

/// Holds one resource for seconds at a time, until [`RunState::stop`] is set.
pub async fn hold_repeatedly(mut client: TestClient, state: RunState) {
    let ttl = Duration::from_millis(1_500);
    while !state.stop.load(Ordering::Relaxed) {
        let mut request = client.waiting_request(
            &state.load.contended_resource(),
            "long-holder",
            ttl,
            CALL_TIMEOUT,
        );
        let outcome = client.acquire(&mut request, 2 * CALL_TIMEOUT).await;
        let Outcome::Granted(granted) = outcome else {
            continue;
        };
        for _ in 0..12 {
            if state.stop.load(Ordering::Relaxed) {
                break;
            }
            client.renew(&request, granted.token).await;
            tokio::time::sleep(ttl / 4).await;
        }
        release(&mut client, &request, granted.token).await;
    }
}

/// Waits for a short time. Returns `None` if there was no response.
async fn acquire_briefly(client: &mut TestClient, request: &mut LockRequest) -> Option<Outcome> {
    let wait = client.rng.millis(20, 400);
    client.attempt_timeout = Some(2 * CALL_TIMEOUT);
    let outcome = tokio::time::timeout(wait, client.acquire(request, CALL_TIMEOUT)).await;
    client.attempt_timeout = None;
    outcome.ok()
}

/// Releases a grant immediately, after some renewals, or not at all.
async fn use_grant(
    client: &mut TestClient,
    request: &LockRequest,
    ttl: Duration,
    outcome: Outcome,
    state: &RunState,
) {
    let Outcome::Granted(granted) = outcome else {
        return;
    };
    state.grants.fetch_add(1, Ordering::Relaxed);
    if granted.after_wait && request.attempts() > 1 {
        state.resumed_waits.fetch_add(1, Ordering::Relaxed);
    }
    // The initial lease of a grant from the queue is at most two seconds.
    match client.rng.below(100) {
        0..50 => release(client, request, granted.token).await,
        50..90 => renew_then_release(client, request, granted.token, ttl).await,
        _ => {}
    }
}
