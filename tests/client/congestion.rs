//! A client sends a busy cluster only as many calls as it serves, and a batch still completes.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{AcquiredGrant, Client, Error, ErrorKind, Options};
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::{TIMEOUT, eventually, wait_until},
};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::hold::in_time;
use crate::pipeline::use_stream;
use crate::slow_nodes::Setup;
use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

const SECOND: Duration = Duration::from_secs(1);

/// The smallest window, after it has grown by one completed call.
const WINDOW: usize = 5;

/// A client whose window has just collapsed, and a grant. Both nodes then perform `action` for each acquire.
async fn collapsed(action: fn() -> Action) -> (Setup, AcquiredGrant) {
    let setup = Setup::new().await;
    setup.script("acquire", 1, Duration::ZERO, || Action::NoAnswer);
    let grant = acquire_grant(&setup.client).await;
    let script = move |call, _| match call {
        "acquire" => action(),
        _ => Action::Answer,
    };
    for node in [&setup.leader, &setup.follower] {
        node.configure(|node| node.script = Box::new(script));
    }
    (setup, grant)
}

/// The acquires since the collapse.
fn acquires(setup: &Setup) -> usize {
    let (leader, follower) = setup.counts("acquire");
    leader + follower - 2
}

/// A client with the real clock and the usual timeout of an attempt, whose stream is ready.
async fn client_of(node: &FakeNode, timeout: Duration) -> Client {
    let client = Client::connect([&node.address], Options::default().timeout(timeout)).unwrap();
    use_stream(&client, node).await;
    client
}

/// Makes `count` acquires at once, and returns their errors.
async fn run_batch(client: &Client, count: usize) -> Vec<Error> {
    let call = |_| {
        let client = client.clone();
        async move { acquire(&client).await.err() }
    };
    let calls: JoinSet<_> = (0..count).map(call).collect();
    let results = timeout(2 * TIMEOUT, calls.join_all()).await.unwrap();
    results.into_iter().flatten().collect()
}

#[tokio::test]
async fn after_a_timeout_new_work_waits_in_the_client_and_urgent_calls_pass_it() {
    let (setup, grant) = collapsed(|| Action::NoAnswer).await;
    let _calls = setup.spawn_acquires(1_000, Duration::ZERO);
    wait_until("the window is full", || acquires(&setup) >= WINDOW).await;
    let client = &setup.client;
    client.renew(&[grant.renewal()]).await.unwrap();
    let release = client.release(&grant.resource, &grant.holder, grant.token.value());
    in_time(release).await.unwrap();
    assert_eq!(acquires(&setup), WINDOW);
}

#[tokio::test]
async fn waiters_count_until_their_node_has_accepted_them() {
    let (setup, _) = collapsed(|| Action::Wait).await;
    let _waits = setup.spawn_acquires(1_000, 100 * LONG_TIMEOUT);
    wait_until("the window is full", || acquires(&setup) >= WINDOW).await;
    // While the clock stands still, no `Status` is later than the requests. Each then counts for 2 s.
    sleep(SECOND).await;
    assert!(acquires(&setup) <= 3 * WINDOW, "{}", acquires(&setup));
    // At that rate, they would need minutes.
    wait_until("all requests wait", || {
        setup.clock.advance(SECOND / 1_000);
        acquires(&setup) >= 1_000
    })
    .await;
}

#[tokio::test]
async fn requests_whose_callers_have_left_still_count() {
    let (setup, _) = collapsed(|| Action::NoAnswer).await;
    for _ in 0..100 {
        assert!(timeout(SECOND / 100, acquire(&setup.client)).await.is_err());
    }
    assert!(acquires(&setup) <= 4 * WINDOW, "{}", acquires(&setup));
    setup
        .follower
        .configure(|node| node.script = Box::new(|_, _| Action::Answer));
    in_time(acquire_grant(&setup.client)).await;
}

#[tokio::test]
async fn late_responses_shrink_the_window_only_at_a_congested_node() {
    for (status_delay, is_congested) in [(SECOND / 5, true), (Duration::ZERO, false)] {
        let setup = Setup::new().await;
        let clock = Arc::clone(&setup.clock);
        let script = move |call, before| match (call, before) {
            ("status", _) => {
                clock.advance(status_delay);
                Action::Answer
            }
            ("acquire", 0) => Action::Slow(SECOND / 2, Box::new(Action::Answer)),
            ("acquire", 1..20) => Action::Slow(SECOND * 3 / 2, Box::new(Action::Answer)),
            ("acquire", _) => Action::NoAnswer,
            _ => Action::Answer,
        };
        setup
            .leader
            .configure(|node| node.script = Box::new(script));
        let calls = setup.spawn_acquires(20, Duration::ZERO);
        wait_until("they arrive", || setup.leader.count("acquire") == 20).await;
        setup.clock.advance(SECOND * 6 / 10);
        assert_eq!(in_time(calls.join_all()).await, [true; 20]);
        let _calls = setup.spawn_acquires(100, Duration::ZERO);
        wait_until("more arrive", || setup.leader.count("acquire") > 20).await;
        sleep(SECOND).await;
        let sent = setup.leader.count("acquire") - 20;
        assert_eq!(sent < 20, is_congested, "{sent} were sent");
    }
}

#[tokio::test]
async fn no_request_is_repeated_while_its_node_works_through_a_queue() {
    // A stall of the machine can be a real silence.
    eventually("each request is sent once", TIMEOUT, async || {
        let node = FakeNode::start(|call, before| match call {
            "acquire" => {
                let delay = SECOND * u32::try_from(before % 100).unwrap() / 40;
                Action::Slow(delay, Box::new(Action::Answer))
            }
            _ => Action::Answer,
        })
        .await;
        let client = client_of(&node, LONG_TIMEOUT).await;
        assert!(run_batch(&client, 100).await.is_empty());
        (node.count("acquire") == 100).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_batch_completes_on_disks_that_are_slower_than_the_first_timeout() {
    let commit = || Action::Slow(SECOND * 12 / 10, Box::new(Action::Answer));
    let node = FakeNode::start_with("acquire", commit).await;
    let client = client_of(&node, 8 * SECOND).await;
    let errors = run_batch(&client, 600).await;
    assert!(errors.is_empty(), "{} times {}", errors.len(), errors[0]);
    // Only the first window times out.
    let attempts = node.count("acquire");
    assert!(attempts <= 600 + 512 + 50, "{attempts}");
}

#[tokio::test]
async fn a_frozen_node_gets_one_window_and_the_other_calls_fail_in_time() {
    let node = FakeNode::start_with("acquire", || Action::NoAnswer).await;
    let client = client_of(&node, SHORT_TIMEOUT).await;
    let errors = in_time(run_batch(&client, 1_000)).await;
    assert_eq!(errors.len(), 1_000);
    assert!(errors.iter().all(|error| error.last_cause().is_some()));
    let attempts = node.count("acquire");
    assert!(attempts <= 512 + 50, "{attempts}");
    let unsent = errors.iter().filter(|error| !error.can_have_had_effect());
    let unavailable = unsent.filter(|error| *error.kind() == ErrorKind::Unavailable);
    assert!(unavailable.count() >= 1_000 - 512 - 50);
}
