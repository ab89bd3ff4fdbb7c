//! Basic guarantees: tokens increase across restarts and failovers, a live lease survives them, and a guard
//! rejects older tokens.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use fencepost_core::{
    guard::{
        GuardError, Refusal, Rules,
        memory::{MemoryGuard, TooManyResources},
    },
    resource::{IssuerName, ResourceName},
    sequencer::Sequencer,
    token::TokenValue,
};
use fencepost_testing::{
    history::{Outcome, recorder::Recorder},
    nodes::Cluster,
    test_client::{LockRequest, TestClient},
    waiting::{TIMEOUT, eventually},
};

use crate::fixture;

const RESOURCE: &str = "ledger";
const SHORT_TTL: Duration = Duration::from_millis(200);

/// A client whose deadline is longer than an election.
fn test_client(cluster: &Cluster, id: u32) -> TestClient {
    fixture::test_client(cluster, &Recorder::new(), id, Duration::from_secs(5))
}

async fn acquire(client: &mut TestClient, holder: &str, ttl: Duration) -> (LockRequest, u64) {
    let mut request = client.request(RESOURCE, holder, ttl);
    match client.acquire(&mut request, TIMEOUT).await {
        Outcome::Granted(granted) => (request, granted.token),
        other => panic!("{holder} was not granted a free resource: {other:?}"),
    }
}

/// Retries with new request ids until the lease of the current holder has expired. Returns the token and the
/// number of refusals.
async fn acquire_after_expiry(
    client: &mut TestClient,
    holder: &str,
    ttl: Duration,
) -> (u64, usize) {
    let deadline = Instant::now() + TIMEOUT;
    let mut refusals = 0;
    while Instant::now() < deadline {
        let mut request = client.request(RESOURCE, holder, ttl);
        match client.acquire(&mut request, TIMEOUT).await {
            Outcome::Granted(granted) => return (granted.token, refusals),
            Outcome::HeldByOther(_) | Outcome::Refused(_) => refusals += 1,
            other => panic!("{holder} got no definite response: {other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("{holder} was never granted");
}

/// Returns the token of each holder. No holder releases the resource, so each lease must expire.
async fn tokens_with_expiries(cluster: &Cluster, holders: Range<u32>) -> Vec<u64> {
    let mut tokens = Vec::new();
    for number in holders {
        let mut client = test_client(cluster, number);
        tokens.push(
            acquire_after_expiry(&mut client, &format!("holder-{number}"), SHORT_TTL)
                .await
                .0,
        );
    }
    tokens
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn twenty_grants_with_a_forced_expiry_between_each_are_strictly_increasing() {
    let cluster = Cluster::start_patient().await;
    let tokens = tokens_with_expiries(&cluster, 0..20).await;
    assert_eq!(tokens.len(), 20);
    assert!(
        tokens.is_sorted_by(|before, after| before < after),
        "{tokens:?}"
    );
}

/// Presents a token to a guard that accepts the cluster's issuer.
fn admit(guard: &MemoryGuard, token: u64) -> Result<(), GuardError<TooManyResources>> {
    let sequencer = Sequencer {
        issuer: IssuerName::new("fencepost").unwrap(),
        resource: ResourceName::new(RESOURCE).unwrap(),
        token: TokenValue::new(token).unwrap(),
    };
    guard.admit_now(&sequencer)
}

fn guard() -> MemoryGuard {
    MemoryGuard::new(Rules::issued_by(IssuerName::new("fencepost").unwrap()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejects_a_lower_token_after_a_higher_one_is_accepted() {
    let cluster = Cluster::start_patient().await;
    let tokens = tokens_with_expiries(&cluster, 0..2).await;
    let guard = guard();
    assert_eq!(admit(&guard, tokens[1]), Ok(()));
    let (presented, required) = (
        TokenValue::new(tokens[0]).unwrap(),
        TokenValue::new(tokens[1]).unwrap(),
    );
    assert_eq!(
        admit(&guard, tokens[0]),
        Err(GuardError::Refused(Refusal::Stale {
            presented,
            required
        }))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepts_repeated_writes_with_the_same_token() {
    let cluster = Cluster::start_patient().await;
    let tokens = tokens_with_expiries(&cluster, 0..1).await;
    let guard = guard();
    for _ in 0..3 {
        assert_eq!(admit(&guard, tokens[0]), Ok(()));
    }
}

/// A holds the resource during a fault. B is refused while A's lease is live, and is granted a higher token
/// after it has expired.
async fn check_lease_survives(cause_fault: impl AsyncFnOnce(&mut Cluster)) {
    let mut cluster = Cluster::start_patient().await;
    let mut a = test_client(&cluster, 1);
    let (request, first) = acquire(&mut a, "A", 2 * TIMEOUT).await;

    cause_fault(&mut cluster).await;

    let mut b = test_client(&cluster, 2);
    let mut second_request = b.request(RESOURCE, "B", SHORT_TTL);
    let refusal = b.acquire(&mut second_request, TIMEOUT).await;
    // If an attempt fails, the next one may get a replayed refusal, which has no token.
    assert!(
        refusal == Outcome::HeldByOther(first) || matches!(refusal, Outcome::Refused(_)),
        "A's lease is live: {refusal:?}"
    );

    // A renews for the last time, with a short TTL.
    let (remaining, renewed) = (Duration::from_secs(5), Instant::now());
    eventually("A renews", TIMEOUT, async || {
        match a.renew_for(&request, first, remaining).await {
            Outcome::Renewed => Some(()),
            Outcome::Refused(why) => panic!("A lost its lease: {why}"),
            // The client tried the dead leader. Its next attempt goes to another node.
            _ => None,
        }
    })
    .await;
    let (second, refusals) = acquire_after_expiry(&mut b, "B", SHORT_TTL).await;
    assert!(
        renewed.elapsed() >= remaining,
        "B was granted before A's lease ended"
    );
    assert!(refusals > 0, "B was granted while A's lease was live");
    assert!(second > first, "{second} after {first}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn monotonic_across_an_issuer_restart() {
    check_lease_survives(async |cluster| {
        cluster.kill_all();
        cluster.start_and_wait().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn monotonic_across_a_failover() {
    check_lease_survives(async |cluster| {
        let leader = cluster.wait_until_ready().await;
        cluster.kill(leader);
        assert_ne!(cluster.wait_for_leader().await, leader);
    })
    .await;
}
