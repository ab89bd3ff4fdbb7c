//! A client sends a busy cluster only as many calls as it serves, and a batch still completes.

use std::sync::Arc;
use std::time::Duration;

use fencepost::grant::Ttl;
use fencepost::{Cause, Client, Environment, Error, ErrorKind, HoldError, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::LeftHow;
use fencepost_testing::{
    fake::{Action, FakeNode},
    waiting::{TIMEOUT, eventually, wait_until},
};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::hold::{ManualClock, in_time};
use crate::pipeline::use_stream;
use crate::slow_nodes::spawn_acquires;
use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant};

const SECOND: Duration = Duration::from_secs(1);

/// The most attempts of new work.
const LIMIT: usize = 512;

/// The age at which the client asks about a request without a response.
const ACCEPT_INTERVAL: Duration = Duration::from_millis(10);

/// A node that answers acquires by their number, and a client whose attempts do not time out.
async fn setup(
    action: impl Fn(usize) -> Action + Send + Sync + 'static,
) -> (FakeNode, Arc<ManualClock>, Client) {
    let node = FakeNode::start(move |call, before| match call {
        "acquire" => action(before),
        _ => Action::Answer,
    })
    .await;
    let clock = ManualClock::new();
    let environment = Environment {
        clock: clock.clone(),
        ..Environment::default()
    };
    let options = Options::default()
        .attempt_timeout(LONG_TIMEOUT)
        .timeout(LONG_TIMEOUT);
    let client = Client::connect_with(environment, [&node.address], options).unwrap();
    use_stream(&client, &node).await;
    (node, clock, client)
}

/// Waits for `count` acquires, and checks that no further one follows.
async fn expect_acquires(node: &FakeNode, count: usize) {
    wait_until("the acquires arrive", || node.count("acquire") >= count).await;
    sleep(SECOND / 5).await;
    assert_eq!(node.count("acquire"), count);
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
async fn failures_are_retried_at_the_pace_of_the_window_and_urgent_calls_pass_them() {
    let (node, _, client) = setup(|number| match number {
        0 => Action::Answer,
        _ => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
    })
    .await;
    let grant = acquire_grant(&client).await;
    let calls = spawn_acquires(&client, 10, Duration::ZERO);
    wait_until("the window is small", || node.count("acquire") > 50).await;
    let (start, before) = (Instant::now(), node.count("acquire"));
    let release = client.release(&grant.resource, &grant.holder, grant.token.value());
    in_time(release).await.unwrap();
    wait_until("they are retried", || node.count("acquire") >= before + 24).await;
    assert!(start.elapsed() >= SECOND * 4 / 10, "40 attempts a second");
    node.configure(|node| node.script = Box::new(|_, _| Action::Answer));
    assert_eq!(in_time(calls.join_all()).await, [true; 10]);
}

#[tokio::test]
async fn waiters_delay_a_free_lock_only_while_their_node_has_a_backlog() {
    let (node, clock, client) = setup(|number| match number {
        0..1_000 => Action::Wait,
        _ => Action::Answer,
    })
    .await;
    node.configure(|node| node.backlog = 100);
    let _waits = spawn_acquires(&client, 1_000, 100 * LONG_TIMEOUT);
    expect_acquires(&node, LIMIT).await;
    clock.advance(ACCEPT_INTERVAL);
    expect_acquires(&node, LIMIT).await;
    node.configure(|node| node.backlog = 0);
    expect_acquires(&node, 1_000).await;
    in_time(acquire_grant(&client)).await;
}

#[tokio::test]
async fn requests_whose_callers_have_left_count_until_their_node_has_accepted_them() {
    let (node, clock, client) = setup(|_| Action::NoAnswer).await;
    let mut calls = spawn_acquires(&client, LIMIT, Duration::ZERO);
    expect_acquires(&node, LIMIT).await;
    calls.shutdown().await;
    let _calls = spawn_acquires(&client, 10, Duration::ZERO);
    expect_acquires(&node, LIMIT).await;
    clock.advance(ACCEPT_INTERVAL);
    expect_acquires(&node, LIMIT + 10).await;
}

#[tokio::test]
async fn late_responses_shrink_the_window_only_at_a_congested_node() {
    for (is_congested, sent) in [(true, 4), (false, 100)] {
        let signal = Arc::new(Notify::new());
        let late = Arc::clone(&signal);
        let (node, clock, client) = setup(move |number| match number {
            0..20 => Action::After(Arc::clone(&late), Box::new(Action::Answer)),
            _ => Action::NoAnswer,
        })
        .await;
        node.configure(|node| node.congested = is_congested);
        let calls = spawn_acquires(&client, 20, Duration::ZERO);
        expect_acquires(&node, 20).await;
        clock.advance(SECOND * 6 / 10);
        signal.notify_waiters();
        assert_eq!(in_time(calls.join_all()).await, [true; 20]);
        let _calls = spawn_acquires(&client, 100, Duration::ZERO);
        expect_acquires(&node, 20 + sent).await;
    }
}

#[tokio::test]
async fn a_scheduled_job_passes_a_batch_but_is_not_sent_after_its_minimum() {
    let signal = Arc::new(Notify::new());
    let first = Arc::clone(&signal);
    let (node, clock, client) = setup(move |number| match number {
        0 => Action::After(Arc::clone(&first), Box::new(Action::Answer)),
        _ => Action::NoAnswer,
    })
    .await;
    let _batch = spawn_acquires(&client, 2 * LIMIT, Duration::ZERO);
    expect_acquires(&node, LIMIT).await;
    let [_early, late] = ["early", "late"].map(|name| {
        let job = client.hold(&name.parse().unwrap()).timeout(SECOND);
        tokio::spawn(
            job.at_least(Ttl::from_ms(1_200).unwrap())
                .keep_after_failure()
                .into_future(),
        )
    });
    expect_acquires(&node, LIMIT).await;
    clock.advance(SECOND / 2);
    signal.notify_one();
    expect_acquires(&node, LIMIT + 1).await;
    assert_eq!(node.acquires()[LIMIT].resource, "early");
    clock.advance(SECOND * 7 / 10);
    let Err(HoldError::Failed(error)) = in_time(late).await.unwrap() else {
        panic!("expected a failure");
    };
    assert_eq!(error.last_cause(), Some(&Cause::TooLate));
    assert!(error.is_temporary() && !error.can_have_had_effect());
    assert!(node.acquires().iter().all(|it| it.resource != "late"));
}

#[tokio::test]
async fn a_wait_ends_as_an_outage_unless_a_working_node_has_accepted_it_in_time() {
    for in_touch in [false, true] {
        let signal = Arc::new(Notify::new());
        let end = Arc::clone(&signal);
        let (node, clock, client) = setup(move |number| match number {
            0 => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
            _ => Action::After(
                Arc::clone(&end),
                Box::new(Action::LeaveQueue(LeftHow::WaitedOut)),
            ),
        })
        .await;
        node.configure(|node| node.in_touch = in_touch);
        // A longer stay at one node would itself show that the node works.
        let wait = 3 * SECOND;
        let hold = client.hold(&"jobs".parse().unwrap()).wait(wait);
        let hold = tokio::spawn(hold.into_future());
        expect_acquires(&node, 2).await;
        let before = node.count("status");
        clock.advance(ACCEPT_INTERVAL);
        wait_until("the client asks", || node.count("status") > before).await;
        sleep(SECOND / 5).await;
        clock.advance(wait);
        signal.notify_one();
        let error = in_time(hold).await.unwrap().unwrap_err();
        assert_eq!(
            matches!(error, HoldError::LeftQueue { .. }),
            in_touch,
            "{error}"
        );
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
}

#[tokio::test]
async fn a_timeout_leaves_the_window_open_if_the_node_answers_its_status_promptly() {
    // A stall of the machine can delay that answer.
    eventually("all calls are repeated together", TIMEOUT, async || {
        let node = FakeNode::start_with("acquire", || Action::NoAnswer).await;
        let client = client_of(&node, LONG_TIMEOUT).await;
        let _calls = spawn_acquires(&client, 100, Duration::ZERO);
        let repeated = wait_until("they are repeated", || node.count("acquire") >= 200);
        timeout(SHORT_TIMEOUT, repeated).await.ok()
    })
    .await;
}

#[tokio::test]
async fn a_frozen_node_gets_one_window_and_the_other_calls_fail_in_time() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = client_of(&node, SHORT_TIMEOUT).await;
    node.configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
    let errors = in_time(run_batch(&client, 1_000)).await;
    assert_eq!(errors.len(), 1_000);
    assert!(errors.iter().all(|error| error.last_cause().is_some()));
    let attempts = node.count("acquire");
    assert!(attempts <= LIMIT + 50, "{attempts}");
    let unsent = errors.iter().filter(|error| !error.can_have_had_effect());
    let unavailable = unsent.filter(|error| *error.kind() == ErrorKind::Unavailable);
    assert!(unavailable.count() >= 1_000 - LIMIT - 50);
}
