//! A holder relies only on the shortest TTL that it has sent, because a copy of that renewal may still arrive.
//! The node of these tests has not applied it: it acknowledges 30 s.

use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{AcquiredGrant, Client, RenewOutcome, Renewal};
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};

use crate::acquire_grant;

use super::{ManualClock, client_on, hold, in_time};

const SHORT: Duration = Duration::from_secs(3);
const LONG: Duration = Duration::from_secs(30);

fn renewal(grant: &AcquiredGrant, ttl: Duration) -> Renewal {
    let ttl = Some(Ttl::try_from(ttl).unwrap());
    Renewal {
        ttl,
        ..grant.renewal()
    }
}

async fn node_that_delays_the_first_renewal() -> FakeNode {
    FakeNode::start(|call, before| match (call, before) {
        ("renew", 0) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await
}

/// Sends a renewal with the short TTL, and does not wait for its response.
async fn send_short_ttl(client: &Client, node: &FakeNode, grant: &AcquiredGrant) {
    let renewals = [renewal(grant, SHORT)];
    tokio::select! {
        _ = client.renew(&renewals) => {}
        () = wait_until("the lease is renewed", || node.count("renew") > 0) => {}
    }
}

#[tokio::test]
async fn a_renewal_is_safe_only_for_the_shortest_ttl_that_was_sent() {
    let node = node_that_delays_the_first_renewal().await;
    let client = client_on(ManualClock::new(), &node);
    let grant = acquire_grant(&client).await;
    send_short_ttl(&client.clone(), &node, &grant).await;
    let token = "987654321".parse().unwrap();
    let other_grant = Renewal {
        token,
        ..grant.renewal()
    };
    let renewals = [renewal(&grant, LONG), grant.renewal(), other_grant];
    let expected = [SHORT, SHORT, LONG].map(|safe| RenewOutcome::Renewed {
        lease: LONG,
        safe_until: client.now().plus(safe),
    });
    assert_eq!(client.renew(&renewals).await.unwrap(), expected);
}

#[tokio::test]
async fn a_held_lock_follows_a_shorter_ttl_from_the_moment_it_is_sent() {
    let node = node_that_delays_the_first_renewal().await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let lock = hold(&client, "jobs", 30_000).await;
    send_short_ttl(&client, &node, lock.grant()).await;
    for _ in 0..4 {
        assert_eq!(lock.remaining(), SHORT);
        let known = lock.safe_until();
        clock.advance(SHORT / 3);
        in_time(lock.safe_until_changed(known)).await;
    }
    let in_background = node.renews().pop().unwrap();
    assert_eq!(in_background.items[0].ttl_ms, 0);
}

#[tokio::test]
async fn a_grant_that_is_kept_alive_later_follows_it_too() {
    let node = node_that_delays_the_first_renewal().await;
    let client = client_on(ManualClock::new(), &node);
    let grant = acquire_grant(&client).await;
    send_short_ttl(&client, &node, &grant).await;
    let lock = client.keep_alive(grant);
    in_time(lock.claimed()).await.unwrap();
    assert_eq!(lock.remaining(), SHORT);
}
