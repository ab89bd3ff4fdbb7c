//! Only a failure of the work releases a lock within its minimum hold.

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
    let finished = node
        .renews()
        .into_iter()
        .map(|renew| renew.items[0].finished);
    assert_eq!(finished.collect::<Vec<_>>(), [false, true, true]);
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

#[tokio::test]
async fn a_panic_ends_the_minimum_unless_the_hold_keeps_it() {
    for (keeps, expected) in [(false, (0, 1)), (true, (1, 0))] {
        let node = FakeNode::start(|_, _| Action::Answer).await;
        let client = client_on(ManualClock::new(), &node);
        let hold = client.hold(&"jobs".parse().unwrap());
        let hold = hold.at_least(Ttl::from_ms(25_000).unwrap());
        let hold = if keeps {
            hold.keep_after_failure()
        } else {
            hold
        };
        let job = tokio::spawn(async {
            let _lock = hold.await.unwrap();
            tokio::task::yield_now().await;
            panic!("the job fails on purpose");
        });
        assert!(in_time(job).await.unwrap_err().is_panic());
        in_time(client.finish()).await;
        assert_eq!((node.count("renew"), node.count("release")), expected);
    }
}

#[tokio::test]
async fn work_that_fails_after_a_loss_keeps_the_minimum() {
    let node = FakeNode::start(|call, _| match call {
        "renew" => Action::Ended(fencepost_proto::v1::EndedHow::Expired),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let hold = client_on(clock.clone(), &node).hold(&"jobs".parse().unwrap());
    let lock = in_time(hold.at_least(Ttl::from_ms(25_000).unwrap())).await;
    let lock = lock.unwrap();
    clock.advance(Duration::from_secs(10));
    in_time(lock.lost()).await;
    lock.mark_failed();
    in_time(lock.release()).await.unwrap_err();
    assert_eq!(node.count("release"), 0);
}
