//! A client that passes a lock on with tickets. Several receivers resume each ticket, and the winner may pass the lock on again.
//! Meanwhile rivals wait for it, and tickets are released, are revoked or expire.
//!
//! The races last one commit, so the delays follow the time that the last renewal took.

use std::{sync::atomic::Ordering, time::Duration};

use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::client::{CALL_TIMEOUT, RunState, release};
use crate::{
    history::Outcome,
    rng::Rng,
    test_client::{LockRequest, TestClient},
};

/// Longer than the leases that a round leaves behind, unless commits are slow.
const WAIT: Duration = Duration::from_secs(2);

/// A renewal that took longer has met a fault, and says nothing about the next commit.
const ROUND_TRIP_MAX: Duration = Duration::from_millis(600);

/// A request, and the token of its grant.
type Held = (LockRequest, u64);

struct Sender {
    client: TestClient,
    state: RunState,
    resource: String,
    ttl: Duration,
    round_trip: Duration,
    /// Waiters, releases and revocations.
    others: JoinSet<()>,
}

/// Runs until [`RunState::stop`] is set.
pub async fn run(client: TestClient, state: RunState) {
    let mut sender = Sender {
        resource: format!("ticket-{}", client.id),
        client,
        state,
        ttl: Duration::ZERO,
        round_trip: Duration::ZERO,
        others: JoinSet::new(),
    };
    while !sender.state.stop.load(Ordering::Relaxed) {
        sender.round().await;
        while let Some(ended) = sender.others.try_join_next() {
            ended.unwrap();
        }
    }
    sender.others.join_all().await;
}

impl Sender {
    async fn round(&mut self) {
        self.ttl = self.client.rng.millis(200, 600) + 3 * self.round_trip;
        let Some(first) = wait_for_grant(&mut self.client, &self.resource, self.ttl).await else {
            return sleep(Duration::from_millis(50)).await;
        };
        let mut last = first.clone();
        while let Some(next) = self.pass_on(&last).await {
            last = next;
            if self.client.rng.percent(20) || self.state.stop.load(Ordering::Relaxed) {
                break;
            }
        }
        release(&mut self.client, &last.0, last.1).await;
        // A task that is delivered long after its work, and a late retry.
        let mut late = self.client.resume_request(&first.0, first.1);
        self.client.acquire(&mut late, Duration::ZERO).await;
        let _ = self.client.send(&mut last.0).await;
    }

    /// Makes a ticket of a grant. Returns the grant of the receiver, if one has learned of it.
    async fn pass_on(&mut self, (request, token): &Held) -> Option<Held> {
        // The checks take the longest TTL of a grant as promised, so it must not shrink.
        let keep = self.ttl + self.client.rng.millis(0, 200);
        let sent_at = self.client.recorder.now();
        if self.client.renew_for(request, *token, keep).await != Outcome::Renewed {
            return None;
        }
        self.round_trip = (self.client.recorder.now() - sent_at).min(ROUND_TRIP_MAX);
        let mut receivers = Vec::new();
        for _ in 0..2 + self.client.rng.below(2) {
            let mut client = self.new_client();
            let resume = client.resume_request(request, *token);
            // The withdrawal overtakes the first attempt.
            if client.rng.percent(10) {
                client.withdraw(&resume, CALL_TIMEOUT).await;
            }
            receivers.push(receive(client, resume, self.round_trip));
        }
        if self.client.rng.percent(20) {
            self.add_waiter();
        }
        match self.client.rng.percent(8) {
            true => sleep(keep.saturating_sub(self.round_trip)).await,
            false => self.state.load.pause(self.client.rng.millis(5, 40)).await,
        }
        if self.client.rng.percent(15) {
            self.end_ticket(request.clone(), *token);
        }
        let grants = JoinSet::from_iter(receivers).join_all().await;
        grants.into_iter().flatten().next()
    }

    fn add_waiter(&mut self) {
        let (mut client, resource, ttl) = (self.new_client(), self.resource.clone(), self.ttl);
        self.others.spawn(async move {
            if let Some((request, token)) = wait_for_grant(&mut client, &resource, ttl).await {
                release(&mut client, &request, token).await;
            }
        });
    }

    fn end_ticket(&mut self, request: LockRequest, token: u64) {
        let (mut client, resource) = (self.new_client(), self.resource.clone());
        self.others.spawn(async move {
            match client.rng.percent(70) {
                true => release(&mut client, &request, token).await,
                false => drop(client.revoke(&resource, token, CALL_TIMEOUT).await),
            }
        });
    }

    /// It begins at a random node.
    fn new_client(&mut self) -> TestClient {
        let TestClient {
            id,
            nodes,
            recorder,
            rng,
            ..
        } = &mut self.client;
        let mut client =
            TestClient::new(*id, nodes.clone(), recorder.clone(), Rng::new(rng.next()));
        client.prefer(1 + rng.below(nodes.len() as u64));
        client
    }
}

/// Each call has a new holder, so only a resume supersedes a grant.
async fn wait_for_grant(client: &mut TestClient, resource: &str, ttl: Duration) -> Option<Held> {
    let holder = format!("sender-{:x}", client.rng.next());
    let mut request = client.waiting_request(resource, &holder, ttl, WAIT);
    match client.acquire(&mut request, WAIT + CALL_TIMEOUT).await {
        Outcome::Granted(granted) => Some((request, granted.token)),
        _ => None,
    }
}

async fn receive(
    mut client: TestClient,
    mut request: LockRequest,
    round_trip: Duration,
) -> Option<Held> {
    let mut first_copy = request.clone();
    let mut moment = || round_trip * u32::from(client.rng.byte()) / 255;
    let (delay, patience) = (moment(), moment());
    sleep(delay).await;
    // The first attempt loses its response.
    if client.rng.percent(25) {
        let _ = timeout(patience, client.send(&mut request)).await;
    }
    let patience = match client.rng.percent(20) {
        true => patience,
        false => 2 * CALL_TIMEOUT,
    };
    let outcome = timeout(patience, client.acquire(&mut request, CALL_TIMEOUT / 2)).await;
    if outcome.is_err()
        && client.rng.percent(70)
        && let Outcome::Granted(granted) = client.withdraw(&request, CALL_TIMEOUT).await
    {
        release(&mut client, &request, granted.token).await;
    }
    // After a failure without effect, a copy would be a new operation.
    if !matches!(outcome, Ok(Outcome::Failed(_))) && client.rng.percent(15) {
        let _ = client.send(&mut first_copy).await;
    }
    match outcome {
        Ok(Outcome::Granted(granted)) => Some((request, granted.token)),
        _ => None,
    }
}
