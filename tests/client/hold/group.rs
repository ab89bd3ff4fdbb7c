//! When a hold of several resources tries them at once. Its requests arrive in order, because they share a stream.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{Client, HoldAll, HoldError, Renewal};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::fake::{Action, FakeNode};
use futures_util::FutureExt as _;

use super::{ManualClock, client, client_on, in_time};
use crate::LONG_TIMEOUT;

fn hold_four(client: &Client) -> HoldAll {
    let resources = ["d", "c", "b", "a"].map(|name| name.parse().unwrap());
    client.hold_all(&resources).wait(LONG_TIMEOUT)
}

/// The requested resources, in capitals if the request may wait.
fn requested(node: &FakeNode) -> String {
    let first = node.acquires().into_iter().filter(|sent| sent.attempt == 1);
    let names = first.map(|sent| match sent.wait_ms {
        0 => sent.resource,
        _ => sent.resource.to_uppercase(),
    });
    names.collect()
}

#[tokio::test]
async fn a_take_over_and_a_hold_without_a_wait_stop_at_the_first_refusal() {
    for expected in ["AB", "ab"] {
        let node = FakeNode::start(|call, before| match (call, before) {
            ("acquire", 1) => Action::HeldByOther,
            _ => Action::Answer,
        })
        .await;
        let hold = hold_four(&client(&node));
        let hold = match expected {
            "AB" => hold.take_over(&"me".parse().unwrap()),
            _ => hold.wait(Duration::ZERO),
        };
        in_time(hold).await.unwrap_err();
        assert_eq!(requested(&node), expected);
    }
}

#[tokio::test]
async fn the_wait_outlasts_an_outage_during_a_try_or_a_release() {
    let timeout = Duration::from_secs(5);
    for failing in [("acquire", 3), ("release", 0)] {
        let clock = ManualClock::new();
        let outage = Arc::clone(&clock);
        let node = FakeNode::start(move |call, before| match (call, before) {
            ("acquire", 2) => Action::HeldByOther,
            called if called == failing => {
                outage.advance(timeout);
                Action::Fail(Failure::new(Reason::NoLeader, "no leader is known"))
            }
            _ => Action::Answer,
        })
        .await;
        let hold = hold_four(&client_on(clock, &node)).timeout(timeout);
        let _held = in_time(hold).await.unwrap();
        assert_eq!(requested(&node), "AbcdCD");
    }
}

#[tokio::test]
async fn a_try_whose_outcome_stays_unknown_ends_the_hold() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 1) => Action::HeldByOther,
        ("acquire", 3) => Action::Fail(Failure::new(Reason::UnknownOutcome, "no commit")),
        ("acquire", 4) => Action::Fail(Failure::new(Reason::Limit, "max_grants")),
        _ => Action::Answer,
    })
    .await;
    let client = client(&node);
    let error = in_time(hold_four(&client)).await.unwrap_err();
    assert!(matches!(&error, HoldError::Failed(error) if error.can_have_had_effect()));
    client.finish().await;
    assert_eq!(requested(&node), "Abcd");
    assert_eq!((node.count("release"), node.count("withdraw")), (2, 1));
}

#[tokio::test]
async fn a_group_has_the_time_of_its_shortest_lease() {
    let node = FakeNode::start_with("renew", || Action::NoAnswer).await;
    let clock = ManualClock::new();
    let client = client_on(clock.clone(), &node);
    let held = hold_four(&client).await.unwrap();
    let second = Duration::from_secs(1);
    let mut notice = std::pin::pin!(held.running_out(5 * second));
    assert_eq!(held.remaining(), 30 * second);

    let shortened = [Renewal {
        ttl: Ttl::from_ms(10_000).ok(),
        ..held.locks()[2].grant().renewal()
    }];
    assert!(client.renew(&shortened).now_or_never().is_none());
    clock.advance(4 * second);
    assert_eq!(held.remaining(), 6 * second);
    assert!(notice.as_mut().now_or_never().is_none());
    clock.advance(second);
    in_time(notice).await;
    assert!(held.check().is_ok());
}
