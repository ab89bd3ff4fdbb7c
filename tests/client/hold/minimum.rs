//! Only a failure of the work releases a lock within its minimum hold.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{Client, Hold, grant::Ttl};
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
    let hold = hold
        .at_least(Ttl::from_ms(25_000).unwrap())
        .release_on_mark_failed();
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
    let lock = in_time(
        hold.at_least(Ttl::from_ms(1_000).unwrap())
            .keep_after_failure(),
    )
    .await;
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
            hold.release_on_mark_failed()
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

fn job(client: &Client) -> Hold {
    let hold = client.hold(&"jobs".parse().unwrap());
    hold.at_least(Ttl::default()).release_on_mark_failed()
}

#[tokio::test]
async fn a_dropped_handle_keeps_the_minimum_unless_it_is_marked() {
    for (is_marked, expected) in [(false, (1, 0)), (true, (0, 1))] {
        let node = FakeNode::start(|_, _| Action::Answer).await;
        let client = client_on(ManualClock::new(), &node);
        let lock = in_time(job(&client)).await.unwrap();
        if is_marked {
            lock.mark_failed();
        }
        drop(lock);
        in_time(client.finish()).await;
        assert_eq!((node.count("renew"), node.count("release")), expected);
    }
}

/// The lease counts as lost 100 ms before the minimum ends.
#[tokio::test]
async fn a_lease_that_has_run_out_keeps_its_minimum_only_until_the_work_stops() {
    for is_dropped in [false, true] {
        let node = FakeNode::start(|_, _| Action::Answer).await;
        let clock = ManualClock::new();
        let client = client_on(clock.clone(), &node);
        let lock = in_time(job(&client)).await.unwrap();
        clock.advance(Duration::from_millis(29_950));
        wait_until("the last renewal is sent", || node.count("renew") == 1).await;
        assert_eq!(node.count("release"), 0);
        match is_dropped {
            true => drop(lock),
            false => drop(in_time(lock.release()).await.unwrap_err()),
        }
        in_time(client.finish()).await;
        assert_eq!(node.count("release"), 1);
    }
}

#[tokio::test]
async fn dropped_locks_keep_no_minimum_if_one_of_them_is_lost() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client_on(ManualClock::new(), &node);
    let (resources, me) = (
        ["a", "b"].map(|it| it.parse().unwrap()),
        "me".parse().unwrap(),
    );
    let hold = client.hold_all(&resources).take_over(&me);
    let held = in_time(hold.at_least(Ttl::default()).release_on_mark_failed()).await;
    let _successor = in_time(client.hold(&resources[0]).take_over(&me)).await;
    drop(held.unwrap());
    in_time(client.finish()).await;
    assert_eq!(node.count("renew"), 0);
    assert_eq!(node.releases()[0].resource, "b");
}
