//! Nothing releases a lock within its minimum hold.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::wait_until,
};
use tokio::sync::Notify;

use super::{ManualClock, client_on, in_time};

#[tokio::test]
async fn a_renewal_that_succeeds_after_the_release_does_not_end_the_minimum() {
    let answer = Arc::new(Notify::new());
    let delayed = Arc::clone(&answer);
    let node = FakeNode::start(move |call, before| match (call, before) {
        ("renew", 0) => Action::After(Arc::clone(&delayed), Box::new(Action::Answer)),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let hold = client_on(clock.clone(), &node).hold(&"jobs".parse().unwrap());
    let hold = hold.at_least(Ttl::from_ms(25_000).unwrap());
    let lock = in_time(hold.until_held()).await.unwrap();
    clock.advance(Duration::from_secs(10));
    wait_until("a renewal is sent", || node.count("renew") == 1).await;
    let _outcome = in_time(lock.release()).await.unwrap();
    answer.notify_one();
    wait_until("the client reacts", || {
        node.renews().len() + node.count("release") == 3
    })
    .await;
    let ttls = node.renews().into_iter().map(|renew| renew.items[0].ttl_ms);
    assert_eq!(ttls.collect::<Vec<_>>(), [0, 15_000, 15_000]);
}

#[tokio::test]
async fn a_lock_is_released_after_its_minimum() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let clock = ManualClock::new();
    let hold = client_on(clock.clone(), &node).hold(&"jobs".parse().unwrap());
    let lock = in_time(hold.at_least(Ttl::from_ms(1_000).unwrap())).await;
    clock.advance(Duration::from_secs(1));
    let _outcome = in_time(lock.unwrap().release()).await.unwrap();
    assert_eq!((node.count("renew"), node.count("release")), (0, 1));
}
