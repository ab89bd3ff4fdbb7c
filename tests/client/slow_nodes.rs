//! A slow node is not a dead one, and a recall is no failure.
//!
//! Only the tests advance the client's clock, so a delay of the machine does not end an excuse.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{Client, Environment, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode},
    proxy::{Direction, Proxy},
    waiting::{TIMEOUT, eventually, wait_until},
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::hold::{ManualClock, hold};
use crate::pipeline::use_stream;
use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire_grant, waiting_request};

const SECOND: Duration = Duration::from_secs(1);

/// A client of a leader and a follower, which both answer all calls at first.
struct Setup {
    leader: FakeNode,
    follower: FakeNode,
    clock: Arc<ManualClock>,
    client: Client,
}

impl Setup {
    async fn new() -> Self {
        let setup = Self::with_options(Options::default()).await;
        use_stream(&setup.client, &setup.leader).await;
        setup
    }

    async fn with_options(options: Options) -> Self {
        let leader = FakeNode::start(|_, _| Action::Answer).await;
        let follower = FakeNode::start(|_, _| Action::Answer).await;
        follower.configure(|node| node.leader.clone_from(&leader.address));
        let clock = ManualClock::new();
        let environment = Environment {
            clock: clock.clone(),
            ..Environment::default()
        };
        let options = options.attempt_timeout(SHORT_TIMEOUT).timeout(LONG_TIMEOUT);
        let endpoints = [&leader.address, &follower.address];
        let client = Client::connect_with(environment, endpoints, options).unwrap();
        Self {
            leader,
            follower,
            clock,
            client,
        }
    }

    /// The first `count` calls with this name take `duration` on the client's clock, and the leader then performs the action.
    fn script(&self, name: &'static str, count: usize, duration: Duration, action: fn() -> Action) {
        let clock = Arc::clone(&self.clock);
        let script = move |call, before| {
            if call != name || before >= count {
                return Action::Answer;
            }
            clock.advance(duration);
            action()
        };
        self.leader.configure(|node| node.script = Box::new(script));
    }

    /// Lets the leader complete another call, after `call` has arrived there.
    async fn complete_after(&self, call: &str) {
        wait_until("the call arrives", || self.leader.count(call) > 0).await;
        self.clock.advance(SECOND / 100);
        self.client.list("", 1, None).await.unwrap();
    }

    /// The attempts at the leader and at the follower.
    fn counts(&self, call: &str) -> (usize, usize) {
        (self.leader.count(call), self.follower.count(call))
    }

    fn knows_leader(&self) -> bool {
        let leader = self.client.leader();
        leader.is_some_and(|leader| leader.as_str() == self.leader.address)
    }
}

pub(super) fn spawn_acquires(client: &Client, count: usize, wait: Duration) -> JoinSet<bool> {
    let acquire = |_| {
        let (client, mut request) = (client.clone(), waiting_request(client, wait));
        async move { client.acquire_with(&mut request).await.is_ok() }
    };
    (0..count).map(acquire).collect()
}

fn overloaded() -> Action {
    Action::Fail(Failure::new(Reason::Overloaded, "too much").retry_after(SECOND / 100))
}

fn recall() -> Action {
    Action::Fail(Failure::new(Reason::UnknownOutcome, "recalled").retry_after(Duration::ZERO))
}

#[tokio::test]
async fn new_work_keeps_its_node_and_stream_while_other_calls_complete() {
    let reported = || {
        Action::Slow(
            SHORT_TIMEOUT * 9 / 10,
            Box::new(Action::Fail(Failure::deadline("late"))),
        )
    };
    for timeout in [|| Action::NoAnswer, reported] {
        let setup = Setup::new().await;
        setup.script("acquire", 1, Duration::ZERO, timeout);
        tokio::join!(
            acquire_grant(&setup.client),
            setup.complete_after("acquire")
        );
        assert_eq!(
            (setup.counts("acquire"), setup.leader.streams()),
            ((2, 0), (1, 1))
        );
    }
}

#[tokio::test]
async fn a_response_to_status_excuses_no_timeout() {
    let setup = Setup::new().await;
    setup.script("acquire", 1, SECOND / 100, || Action::NoAnswer);
    let status = async {
        wait_until("the call arrives", || setup.leader.count("acquire") > 0).await;
        setup.client.status().await.unwrap();
    };
    tokio::join!(acquire_grant(&setup.client), status);
    assert_eq!(setup.counts("acquire"), (1, 1));
}

#[tokio::test]
async fn a_release_tries_the_next_node_and_moves_no_other_calls() {
    let setup = Setup::new().await;
    let grant = acquire_grant(&setup.client).await;
    setup.script("release", 1, Duration::ZERO, || Action::NoAnswer);
    let release = setup
        .client
        .release(&grant.resource, &grant.holder, grant.token.value());
    assert!(
        tokio::join!(release, setup.complete_after("release"))
            .0
            .is_ok()
    );
    assert_eq!(setup.counts("release"), (1, 1));
    assert!(setup.knows_leader());
}

#[tokio::test]
async fn a_late_renewal_tries_the_next_node_and_moves_no_other_calls() {
    // The other call has a second to complete, which a busy machine may miss.
    eventually("the renewal is excused", TIMEOUT, async || {
        let setup = Setup::new().await;
        setup.script("renew", usize::MAX, Duration::ZERO, || Action::NoAnswer);
        let lock = hold(&setup.client, "jobs", 90_000).await;
        setup.clock.advance(30 * SECOND);
        setup.complete_after("renew").await;
        wait_until("the renewal is overdue", || lock.renewal_error().is_some()).await;
        setup.clock.advance(SECOND);
        wait_until("the next one arrives", || setup.counts("renew") == (1, 1)).await;
        (setup.knows_leader() && setup.leader.streams() == (1, 1)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn calls_return_to_a_leader_that_answers_its_status_late() {
    let setup = Setup::new().await;
    let clock = Arc::clone(&setup.clock);
    let script = move |call, before| match (call, before) {
        ("acquire", 0) => Action::NoAnswer,
        ("status", _) => {
            clock.advance(SECOND / 2);
            Action::Answer
        }
        _ => Action::Answer,
    };
    setup
        .leader
        .configure(|node| node.script = Box::new(script));
    acquire_grant(&setup.client).await;
    // On the client's clock, the time for which it avoids a failed node does not end.
    eventually("the leader gets a call again", TIMEOUT, async || {
        acquire_grant(&setup.client).await;
        (setup.leader.count("acquire") > 1).then_some(())
    })
    .await;
}

#[tokio::test]
async fn after_overload_the_client_stays_at_the_leader_and_leaves_a_follower() {
    let setup = Setup::new().await;
    setup.script("acquire", 2, Duration::ZERO, overloaded);
    acquire_grant(&setup.client).await;
    assert_eq!(setup.counts("acquire"), (3, 0));

    let setup = Setup::with_options(Options::default()).await;
    for node in [&setup.leader, &setup.follower] {
        node.configure(|node| {
            node.leader.clear();
            node.script = Box::new(|call, before| match (call, before) {
                ("acquire", 0) => overloaded(),
                _ => Action::Answer,
            });
        });
    }
    acquire_grant(&setup.client).await;
    assert!(matches!(setup.counts("acquire"), (2, 1) | (1, 2)));
}

#[tokio::test]
async fn a_release_leaves_an_overloaded_leader_that_completes_nothing() {
    for (since_completion, counts) in [(Duration::ZERO, (2, 0)), (SECOND, (1, 1))] {
        let setup = Setup::new().await;
        let grant = acquire_grant(&setup.client).await;
        setup.script("release", 1, since_completion, overloaded);
        let release = setup
            .client
            .release(&grant.resource, &grant.holder, grant.token.value());
        release.await.unwrap();
        assert_eq!(setup.counts("release"), counts);
    }
}

#[tokio::test]
async fn a_late_probe_cancels_no_waiter_while_calls_complete() {
    let setup =
        Setup::with_options(Options::default().single_calls(true).follow_members(false)).await;
    setup.client.list("", 1, None).await.unwrap();
    setup
        .leader
        .configure(|node| node.script = Box::new(|_, _| Action::NoAnswer));
    let (_wait, before) = (
        spawn_acquires(&setup.client, 1, LONG_TIMEOUT),
        setup.leader.count("status"),
    );
    wait_until("two probes time out", || {
        setup.leader.count("status") >= before + 3
    })
    .await;
    assert_eq!(setup.counts("acquire"), (1, 0));
}

#[tokio::test]
async fn a_connection_stays_open_while_its_ping_waits_behind_requests() {
    // A stall of the machine can be a real silence.
    eventually("the connection stays open", TIMEOUT, async || {
        let node = FakeNode::start(|call, before| match call {
            "acquire" => {
                let delay = SECOND * (8 + 2 * u32::try_from(before % 10).unwrap()) / 10;
                Action::Slow(delay, Box::new(Action::Answer))
            }
            _ => Action::Answer,
        })
        .await;
        node.configure(|node| node.leader.clear());
        let proxy = Proxy::start(&node.address);
        let options = Options::default()
            .attempt_timeout(LONG_TIMEOUT)
            .timeout(LONG_TIMEOUT);
        let client = Client::connect([proxy.address().to_string()], options).unwrap();
        use_stream(&client, &node).await;
        let stop_reading = async {
            wait_until("the calls arrive", || node.count("acquire") >= 10).await;
            proxy.hold(Direction::Requests);
            sleep(3 * SECOND).await;
            proxy.release(Direction::Requests);
        };
        let calls = futures_util::future::join_all((0..10).map(|_| acquire_grant(&client)));
        tokio::join!(calls, stop_reading);
        ((proxy.connections(), client.resends()) == (1, 0)).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_recalled_waiter_repeats_its_request_on_the_same_stream() {
    let setup = Setup::new().await;
    // The waiter stays even if the recall names another leader.
    let (clock, other) = (Arc::clone(&setup.clock), setup.follower.address.clone());
    let script = move |call, before| match (call, before, recall()) {
        ("acquire", 0..3, Action::Fail(failure)) => {
            clock.advance(SECOND);
            Action::Fail(failure.leader(Some(other.clone())))
        }
        _ => Action::Answer,
    };
    setup
        .leader
        .configure(|node| node.script = Box::new(script));
    assert_eq!(
        spawn_acquires(&setup.client, 1, LONG_TIMEOUT)
            .join_all()
            .await,
        [true]
    );
    let attempts = setup.leader.acquires().into_iter().map(|it| it.attempt);
    assert_eq!(attempts.collect::<Vec<_>>(), [1, 2, 3, 4]);
    assert_eq!(
        (setup.counts("acquire"), setup.leader.streams()),
        ((4, 0), (1, 1))
    );
}

#[tokio::test]
async fn a_waiter_stays_after_an_early_recall_and_leaves_after_an_unmarked_one() {
    let unmarked: fn() -> Action =
        || Action::Fail(Failure::new(Reason::UnknownOutcome, "recalled"));
    for (age, action, counts) in [(SECOND, unmarked, (1, 1)), (Duration::ZERO, recall, (2, 0))] {
        let setup = Setup::new().await;
        setup.script("acquire", 1, age, action);
        let waiter = spawn_acquires(&setup.client, 1, LONG_TIMEOUT);
        assert_eq!(waiter.join_all().await, [true]);
        assert_eq!(setup.counts("acquire"), counts);
    }
}
