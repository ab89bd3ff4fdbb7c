//! A client that acquires with and without waiting, renews, releases, repeats requests, or
//! lets its lease expire.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use super::{guards::GrantedTokens, queueing};
use crate::{
    history::Outcome,
    rng::Rng,
    test_client::{LockRequest, TestClient},
};

/// The time limit of one operation, over all attempts.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// How much the clients do.
#[derive(Clone, Copy, Debug)]
pub struct Load {
    /// The number of resources.
    pub resources: u64,
    /// Multiplies the pauses between operations.
    pub slowdown: u32,
}

impl Default for Load {
    fn default() -> Self {
        Self {
            resources: 40,
            slowdown: 1,
        }
    }
}

impl Load {
    pub fn resource_names(self) -> Vec<String> {
        (0..self.resources).map(resource_name).collect()
    }

    /// Half of the requests go to a tenth of the resources, so that many are refused.
    pub(super) fn random_resource(self, rng: &mut Rng) -> String {
        let count = match rng.percent(50) {
            true => self.resources.div_ceil(10),
            false => self.resources,
        };
        resource_name(rng.below(count))
    }

    /// The resource that one client holds most of the time.
    pub(super) fn contended_resource(self) -> String {
        resource_name(self.resources - 1)
    }

    pub(super) async fn pause(self, time: Duration) {
        tokio::time::sleep(time * self.slowdown).await;
    }
}

#[derive(Clone, Default)]
pub struct RunState {
    pub load: Load,
    /// The clients finish their current operation and stop.
    pub stop: Arc<AtomicBool>,
    /// Readers and guards send nothing while this is set.
    pub are_reads_paused: Arc<AtomicBool>,
    /// The number of replayed responses to known request ids.
    pub replays: Arc<AtomicU64>,
    /// Requests that got two different responses.
    pub contradictions: Arc<Mutex<Vec<String>>>,
    /// Granted tokens, for the guards.
    pub tokens: Arc<GrantedTokens>,
    pub grants: Arc<AtomicU64>,
    /// The number of waiters that reconnected with the same request id and were then granted.
    pub resumed_waits: Arc<AtomicU64>,
    /// The number of callers of the JSON API that repeated an acquire and were then granted.
    pub http_repeats: Arc<AtomicU64>,
    /// The number of leases that the client library reported as lost.
    pub lost_leases: Arc<AtomicU64>,
    /// The last index of the run, once it is known. Watchers stop when they have reached it.
    pub last_index: Arc<AtomicU64>,
}

pub fn resource_name(number: u64) -> String {
    format!("resource-{number}")
}

/// Acquires a resource as a new holder. The RECOVERY check reports it if that fails until `deadline`.
pub async fn probe(client: &mut TestClient, resource: &str, deadline: Instant) {
    while Instant::now() < deadline {
        let mut request = client.request(resource, "probe", Duration::from_secs(60));
        match client.acquire(&mut request, Duration::from_secs(2)).await {
            Outcome::Granted(_) => return,
            // One attempt at a node that is cut off may have taken all the time.
            Outcome::Failed(_) | Outcome::Unknown(_) => client.switch_node().await,
            _ => {}
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Runs until [`RunState::stop`] is set.
pub async fn run(mut client: TestClient, state: RunState) {
    let holder = format!("client-{}", client.id);
    while !state.stop.load(Ordering::Relaxed) {
        state.load.pause(client.rng.millis(5, 45)).await;
        let resource = state.load.random_resource(&mut client.rng);
        let ttl = client.rng.millis(300, 1_500);
        if client.rng.percent(40) {
            queueing::acquire_with_wait(&mut client, &resource, &holder, &state).await;
            continue;
        }
        let mut request = client.request(&resource, &holder, ttl);
        let Some(token) = acquire(&mut client, &mut request, &state).await else {
            continue;
        };
        state.tokens.add(&resource, token);
        match client.rng.below(100) {
            0..40 => release(&mut client, &request, token).await,
            40..70 => renew_then_release(&mut client, &request, token, ttl).await,
            // Acquires the resource again. The new grant supersedes the first one.
            70..80 => {
                let mut second = client.request(&resource, &holder, ttl);
                if let Some(token) = acquire(&mut client, &mut second, &state).await {
                    release(&mut client, &second, token).await;
                }
            }
            // Releases after a revocation. That must not affect the next holder.
            80..83 => {
                client.revoke(&resource, token, CALL_TIMEOUT).await;
                release(&mut client, &request, token).await;
            }
            83..90 => repeat_request(&mut client, &mut request, token, &state).await,
            // Lets the lease expire.
            _ => {}
        }
    }
}

async fn acquire(
    client: &mut TestClient,
    request: &mut LockRequest,
    state: &RunState,
) -> Option<u64> {
    match client.acquire(request, CALL_TIMEOUT).await {
        Outcome::Granted(granted) => {
            state.grants.fetch_add(1, Ordering::Relaxed);
            state
                .replays
                .fetch_add(u64::from(granted.start_unknown), Ordering::Relaxed);
            Some(granted.token)
        }
        _ => None,
    }
}

/// Renews immediately and up to three more times, and then releases. Stops if the grant has ended.
pub(super) async fn renew_then_release(
    client: &mut TestClient,
    request: &LockRequest,
    token: u64,
    ttl: Duration,
) {
    for round in 0..1 + client.rng.below(4) {
        if round > 0 {
            tokio::time::sleep(ttl / 3).await;
        }
        let mut outcome = client.renew(request, token).await;
        // Repeats a failed renewal immediately, as a separate operation.
        if matches!(outcome, Outcome::Unknown(_) | Outcome::Failed(_)) {
            outcome = client.renew(request, token).await;
        }
        if matches!(outcome, Outcome::Refused(_)) {
            return;
        }
    }
    release(client, request, token).await;
}

pub(super) async fn release(client: &mut TestClient, request: &LockRequest, token: u64) {
    client.release(request, token, CALL_TIMEOUT).await;
}

/// Repeats an answered request. The response must be the same.
async fn repeat_request(
    client: &mut TestClient,
    request: &mut LockRequest,
    token: u64,
    state: &RunState,
) {
    match client.send(request).await {
        Ok(Outcome::Granted(granted)) if granted.token == token && granted.start_unknown => {
            state.replays.fetch_add(1, Ordering::Relaxed);
        }
        Ok(other) => {
            let what = format!("{request:?} was granted as token {token}; sent again: {other:?}");
            state.contradictions.lock().unwrap().push(what);
        }
        // Without a response there is nothing to compare.
        Err(_) => {}
    }
}
