//! Single calls replace a stream that a proxy refuses, buffers or breaks.

use std::sync::Arc;
use std::time::Duration;

use fencepost::{Client, Environment, ErrorKind, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::Member;
use fencepost_testing::{
    fake::{Action, FakeNode},
    stream_proxy::{StreamFault, StreamPolicy, StreamProxy},
    waiting::{TIMEOUT, eventually, wait_until},
};
use tokio::task::JoinSet;
use tonic::{Code, Status};

use crate::hold::{ManualClock, hold, in_time};
use crate::pipeline::use_stream;
use crate::{LONG_TIMEOUT, acquire, acquire_grant, waiting_request};

const SECOND: Duration = Duration::from_secs(1);

/// A client that reaches its node only through the proxy. Its attempts do not time out.
struct Setup {
    node: FakeNode,
    proxy: StreamProxy,
    clock: Arc<ManualClock>,
    client: Client,
}

impl Setup {
    async fn new(node: FakeNode, policy: StreamPolicy, options: Options) -> Self {
        let proxy = StreamProxy::start(&node.address).await;
        proxy.set_policy(policy);
        let address = proxy.address().to_string();
        node.configure(|node| node.leader.clone_from(&address));
        let clock = ManualClock::new();
        let environment = Environment {
            clock: clock.clone(),
            ..Environment::default()
        };
        let options = options.attempt_timeout(LONG_TIMEOUT).timeout(LONG_TIMEOUT);
        let client = Client::connect_with(environment, [address], options).unwrap();
        Self {
            node,
            proxy,
            clock,
            client,
        }
    }

    async fn with_policy(policy: StreamPolicy) -> Self {
        let node = FakeNode::start(|_, _| Action::Answer).await;
        Self::new(node, policy, Options::default()).await
    }

    /// Makes calls until the client has seen the refusal of its stream number `count`, and has opened no other.
    async fn expect_refusal(&self, count: usize) {
        eventually("the client tries a stream", TIMEOUT, async || {
            acquire_grant(&self.client).await;
            (self.proxy.traffic().streams >= count).then_some(())
        })
        .await;
        // These follow the refusal on the same connection.
        for _ in 0..3 {
            acquire_grant(&self.client).await;
        }
        assert_eq!(self.proxy.traffic().streams, count);
    }
}

#[tokio::test]
async fn no_attempt_fails_behind_a_proxy_without_streams() {
    for policy in [
        StreamPolicy::Refuse(Code::Unimplemented),
        StreamPolicy::Refuse(Code::PermissionDenied),
        StreamPolicy::HttpError(403),
        StreamPolicy::HttpError(502),
        StreamPolicy::Reset,
        StreamPolicy::BufferRequests,
        StreamPolicy::BufferResponses,
    ] {
        let setup = Setup::with_policy(policy).await;
        let client = &setup.client;
        let mut request = waiting_request(client, LONG_TIMEOUT);
        assert!(client.acquire_with(&mut request).await.is_ok());
        let grant = acquire_grant(client).await;
        let (resource, holder) = (&grant.resource, &grant.holder);
        client.renew(&[grant.renewal()]).await.unwrap();
        client.inspect(resource).await.unwrap();
        client.list("", 10, None).await.unwrap();
        let released = client.release(resource, holder, grant.token.value());
        assert!(released.await.is_ok());
        let traffic = setup.proxy.traffic();
        let counts = (traffic.single_calls, traffic.streams, traffic.operations);
        assert_eq!((counts, client.resends()), ((6, 1, 0), 0), "{policy:?}");
        assert!(setup.node.timeouts().iter().all(Option::is_some));
    }
}

#[tokio::test]
async fn a_node_without_pipeline_support_gets_single_calls() {
    let setup = Setup::with_policy(StreamPolicy::Forward).await;
    setup.node.configure(|node| node.lacks_pipeline = true);
    setup.expect_refusal(1).await;
    assert_eq!(setup.client.resends(), 0);
}

#[tokio::test]
async fn the_pause_between_streams_doubles_up_to_a_minute() {
    let setup = Setup::with_policy(StreamPolicy::Reset).await;
    for (count, pause) in (1..).zip([1, 2, 4, 8, 16, 32, 60, 60]) {
        setup.expect_refusal(count).await;
        setup.clock.advance(pause * SECOND - SECOND / 10);
        setup.expect_refusal(count).await;
        setup.clock.advance(SECOND / 10);
    }
    setup.proxy.set_policy(StreamPolicy::Forward);
    use_stream(&setup.client, &setup.node).await;
}

#[tokio::test]
async fn a_buffered_stream_is_given_up_and_another_one_tried() {
    let setup = Setup::with_policy(StreamPolicy::BufferResponses).await;
    acquire_grant(&setup.client).await;
    wait_until("the stream is open", || setup.node.streams() == (1, 1)).await;
    wait_until("it is closed", || setup.node.streams() == (1, 0)).await;
    setup.expect_refusal(1).await;
    setup.proxy.set_policy(StreamPolicy::Forward);
    setup.clock.advance(SECOND);
    use_stream(&setup.client, &setup.node).await;
}

#[tokio::test]
async fn a_node_that_was_down_gets_a_stream_without_a_pause() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("inspect", 0) => Action::ProxyStatus(Status::unavailable("the node is down")),
        _ => Action::Answer,
    })
    .await;
    let setup = Setup::new(node, StreamPolicy::HttpError(503), Options::default()).await;
    setup.expect_refusal(1).await;
    setup.proxy.set_policy(StreamPolicy::Forward);
    let inspection = setup.client.inspect(&"jobs".parse().unwrap()).await;
    assert!(inspection.is_ok());
    use_stream(&setup.client, &setup.node).await;
}

#[tokio::test]
async fn the_status_of_a_stream_is_not_that_of_its_operations() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => Action::NoAnswer,
        ("acquire", _) => Action::Fail(Failure::new(Reason::Refused, "no")),
        _ => Action::Answer,
    })
    .await;
    let setup = Setup::new(node, StreamPolicy::Forward, Options::default()).await;
    use_stream(&setup.client, &setup.node).await;
    let stop = async {
        wait_until("the acquire arrives", || setup.node.count("acquire") == 1).await;
        let status = Failure::new(Reason::Stopping, "the node stops").into_status();
        setup.proxy.inject(StreamFault::End(status));
    };
    let error = tokio::join!(acquire(&setup.client), stop).0.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Refused);
    assert!(error.can_have_had_effect(), "{error}");
}

#[tokio::test]
async fn an_operation_of_a_cut_stream_is_retried_at_the_same_node() {
    for fault in [
        StreamFault::Reset,
        StreamFault::End(Status::unavailable("too old")),
    ] {
        let other = FakeNode::start(|_, _| Action::Answer).await;
        let node = FakeNode::start(|call, before| match (call, before) {
            ("acquire", 0) => Action::NoAnswer,
            _ => Action::Answer,
        })
        .await;
        let member = Member {
            client_address: other.address.clone(),
            ..Member::default()
        };
        node.configure(|node| node.members = vec![member]);
        let setup = Setup::new(node, StreamPolicy::Forward, Options::default()).await;
        use_stream(&setup.client, &setup.node).await;
        let cut = async {
            wait_until("the acquire arrives", || setup.node.count("acquire") == 1).await;
            setup.proxy.inject(fault);
        };
        tokio::join!(acquire_grant(&setup.client), cut);
        assert_eq!(
            (setup.node.count("acquire"), other.count("acquire")),
            (2, 0)
        );
        assert_eq!(
            setup.proxy.traffic().streams,
            1,
            "the retry is a single call"
        );
    }
}

#[tokio::test]
async fn a_pause_is_over_when_the_next_call_comes_much_later() {
    let setup = Setup::with_policy(StreamPolicy::BufferResponses).await;
    acquire_grant(&setup.client).await;
    wait_until("the stream is open", || setup.node.streams() == (1, 1)).await;
    setup.proxy.set_policy(StreamPolicy::Forward);
    setup.proxy.inject(StreamFault::Reset);
    wait_until("it is closed", || setup.node.streams() == (1, 0)).await;
    // This is no operation, and its response follows the reset.
    setup.client.status().await.unwrap();
    setup.clock.advance(60 * SECOND);
    use_stream(&setup.client, &setup.node).await;
}

fn spawn_waits(client: &Client, count: usize) -> JoinSet<bool> {
    let wait = |_| {
        let client = client.clone();
        let mut request = waiting_request(&client, LONG_TIMEOUT);
        async move { client.acquire_with(&mut request).await.is_ok() }
    };
    (0..count).map(wait).collect()
}

#[tokio::test]
async fn waits_become_single_calls_if_a_second_stream_is_refused() {
    let node = FakeNode::start_with("acquire", || Action::Wait).await;
    let setup = Setup::new(node, StreamPolicy::Forward, Options::default()).await;
    use_stream(&setup.client, &setup.node).await;
    setup
        .proxy
        .set_policy(StreamPolicy::Refuse(Code::Unavailable));
    let _waits = spawn_waits(&setup.client, 513);
    wait_until("the stream is full", || setup.node.count("acquire") == 512).await;
    // The client then asks whether the node has accepted them.
    setup.clock.advance(SECOND / 100);
    wait_until("all requests wait", || setup.node.count("acquire") >= 513).await;
    assert!(setup.proxy.traffic().single_calls > 0);
}

#[tokio::test]
async fn single_waits_leave_a_silent_node_behind_a_proxy() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..3) | ("status", 1) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let options = Options::default().single_calls(true);
    let setup = Setup::new(node, StreamPolicy::Forward, options).await;
    let waits = spawn_waits(&setup.client, 3);
    assert_eq!(in_time(waits.join_all()).await, [true; 3]);
    assert_eq!(setup.client.resends(), 3);
}

#[tokio::test]
async fn renewals_pass_those_that_are_stuck_on_one_extra_connection() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("renew", 0..24) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let options = Options::default().single_calls(true);
    let setup = Setup::new(node, StreamPolicy::Forward, options).await;
    let renewals = [acquire_grant(&setup.client).await.renewal()];
    let renew = |_| {
        let (client, renewals) = (setup.client.clone(), renewals.clone());
        async move { client.renew(&renewals).await.is_ok() }
    };
    let mut stuck: JoinSet<_> = (0..24).map(renew).collect();
    wait_until("the renewals are stuck", || setup.node.count("renew") == 24).await;
    for number in 0..3 {
        assert!(renew(number).await);
    }
    assert!(stuck.try_join_next().is_none());
    assert_eq!(setup.proxy.traffic().connections, 2);
}

#[tokio::test]
async fn a_renewal_leaves_a_stalled_stream() {
    let setup = Setup::with_policy(StreamPolicy::Forward).await;
    use_stream(&setup.client, &setup.node).await;
    let _lock = hold(&setup.client, "jobs", 90_000).await;
    setup.proxy.inject(StreamFault::Stall);
    setup.clock.advance(30 * SECOND);
    wait_until("a renewal is overdue", || setup.client.leader().is_none()).await;
    setup.clock.advance(SECOND);
    wait_until("the next one arrives", || setup.node.count("renew") == 1).await;
    wait_until("both streams are open", || setup.node.streams() == (2, 2)).await;
}

#[tokio::test]
async fn a_waiter_leaves_a_stalled_stream() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0) => Action::Wait,
        _ => Action::GrantFromQueue,
    })
    .await;
    let setup = Setup::new(node, StreamPolicy::Forward, Options::default()).await;
    use_stream(&setup.client, &setup.node).await;
    let stall = async {
        wait_until("the request waits", || setup.node.count("acquire") == 1).await;
        setup.proxy.inject(StreamFault::Stall);
    };
    let mut request = waiting_request(&setup.client, LONG_TIMEOUT);
    let (outcome, ()) = tokio::join!(in_time(setup.client.acquire_with(&mut request)), stall);
    assert!(outcome.is_ok(), "{outcome:?}");
    assert_eq!(setup.client.resends(), 1);
}

#[tokio::test]
async fn single_calls_leave_room_for_a_renewal() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 1..) | ("inspect", _) => Action::NoAnswer,
        _ => Action::Answer,
    })
    .await;
    let options = Options::default().single_calls(true);
    let setup = Setup::new(node, StreamPolicy::Forward, options).await;
    let grant = acquire_grant(&setup.client).await;
    let mut calls = JoinSet::new();
    // Each kind alone is more than the proxy allows on a connection.
    for _ in 0..150 {
        let (waiter, reader) = (setup.client.clone(), setup.client.clone());
        let mut request = waiting_request(&waiter, LONG_TIMEOUT);
        calls.spawn(async move { waiter.acquire_with(&mut request).await.is_ok() });
        calls.spawn(async move { reader.inspect(&"jobs".parse().unwrap()).await.is_ok() });
    }
    wait_until("all requests wait", || setup.node.count("acquire") == 151).await;
    let renewed = in_time(setup.client.renew(&[grant.renewal()])).await;
    assert!(renewed.is_ok());
    let streams = setup.proxy.traffic().streams;
    assert_eq!((setup.client.resends(), streams), (0, 0));
}

#[tokio::test]
async fn an_old_stream_stays_in_use_until_its_successor_works() {
    let setup = Setup::with_policy(StreamPolicy::Forward).await;
    let call_until = async |what, is_done: &dyn Fn() -> bool| {
        eventually(what, TIMEOUT, async || {
            acquire_grant(&setup.client).await;
            tokio::time::sleep(SECOND / 10).await;
            is_done().then_some(())
        })
        .await;
    };
    let traffic = || setup.proxy.traffic();
    call_until("a stream works", &|| traffic().operations > 0).await;
    let single_calls = traffic().single_calls;
    setup.proxy.set_policy(StreamPolicy::Reset);
    call_until("it is old", &|| traffic().streams == 2).await;
    setup.expect_refusal(2).await;
    setup.proxy.set_policy(StreamPolicy::Forward);
    setup.clock.advance(SECOND);
    call_until("it is replaced", &|| setup.node.streams() == (2, 1)).await;
    assert_eq!(traffic().single_calls, single_calls);
}
