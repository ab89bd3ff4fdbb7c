//! One stream carries the operations of a client: out of order, within limits, and reopened after a failure.

use std::sync::Arc;

use fencepost::{Cause, Client, ErrorKind, Options};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    fake::{Action, FakeNode, client},
    waiting::{TIMEOUT, eventually, wait_until},
};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire, acquire_grant, waiting_request};

/// A client with a long timeout for each attempt, whose stream is ready.
async fn patient(node: &FakeNode) -> Client {
    let options = Options::default()
        .attempt_timeout(LONG_TIMEOUT)
        .timeout(LONG_TIMEOUT);
    let client = Client::connect([&node.address], options).unwrap();
    use_stream(&client, node).await;
    client
}

/// Repeats a read until it arrives on a stream.
pub(super) async fn use_stream(client: &Client, node: &FakeNode) {
    let before = node.stream_operations();
    eventually("the client uses a stream", TIMEOUT, async || {
        client.list("", 1, None).await.unwrap();
        (node.stream_operations() > before).then_some(())
    })
    .await;
}

#[tokio::test]
async fn all_operations_share_one_stream() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = patient(&node).await;
    let grant = acquire_grant(&client).await;
    client.renew(&[grant.renewal()]).await.unwrap();
    client.inspect(&grant.resource).await.unwrap();
    client.list("", 10, None).await.unwrap();
    let (resource, holder) = (&grant.resource, &grant.holder);
    client
        .release(resource, holder, grant.token.value())
        .await
        .unwrap();
    assert_eq!((node.streams(), node.stream_operations()), ((1, 1), 6));
}

#[tokio::test]
async fn answers_may_arrive_out_of_order() {
    let signal = Arc::new(Notify::new());
    let first = Arc::clone(&signal);
    let node = FakeNode::start(move |call, before| match (call, before) {
        ("acquire", 0) => Action::After(Arc::clone(&first), Box::new(Action::HeldByOther)),
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let first_acquire = tokio::spawn({
        let client = client.clone();
        async move { acquire(&client).await.unwrap() }
    });
    wait_until("the first acquire arrives", || node.count("acquire") == 1).await;
    acquire_grant(&client).await;
    assert!(!first_acquire.is_finished());
    signal.notify_one();
    let outcome = first_acquire.await.unwrap();
    assert!(
        matches!(outcome, fencepost::AcquireOutcome::HeldByOther(_)),
        "{outcome:?}"
    );
    assert_eq!(node.streams(), (1, 1));
}

#[tokio::test]
async fn all_operations_of_a_broken_stream_are_retried() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 0..4) => Action::NoAnswer,
        ("acquire", 4) => Action::CloseStream,
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let mut calls = JoinSet::new();
    for _ in 0..5 {
        let client = client.clone();
        calls.spawn(async move { acquire_grant(&client).await });
    }
    while let Some(call) = calls.join_next().await {
        // The start of the lease is known, because the response to the retry is not a replay.
        assert!(call.unwrap().safe_until().is_some());
    }
    use_stream(&client, &node).await;
    assert_eq!((client.resends(), node.streams()), (5, (2, 1)));
    let mut sends = node.acquires();
    sends.sort_by(|a, b| (&a.request_id, a.attempt).cmp(&(&b.request_id, b.attempt)));
    for pair in sends.chunks(2) {
        assert_eq!(pair[0].request_id, pair[1].request_id);
        assert_eq!((pair[0].attempt, pair[1].attempt), (1, 2));
    }
}

#[tokio::test]
async fn an_operation_of_a_broken_stream_has_an_unknown_outcome() {
    let node = FakeNode::start(|call, _| match call {
        "acquire" => Action::CloseStream,
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], SHORT_TIMEOUT);
    use_stream(&client, &node).await;
    let error = acquire(&client).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::UnknownOutcome);
    assert!(error.to_string().contains("the stream"), "{error}");
    use_stream(&client, &node).await;
}

#[tokio::test]
async fn a_thousand_waits_do_not_delay_a_renewal() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", 1..) => Action::Wait,
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let grant = acquire_grant(&client).await;
    let mut waits = JoinSet::new();
    for _ in 0..1_000 {
        let client = client.clone();
        waits.spawn(async move {
            let mut request = waiting_request(&client, LONG_TIMEOUT);
            client.acquire_with(&mut request).await
        });
    }
    wait_until("all requests wait in the queue", || {
        node.count("acquire") == 1_001
    })
    .await;
    client.renew(&[grant.renewal()]).await.unwrap();
    assert_eq!(
        node.streams(),
        (2, 2),
        "each stream takes 512 waits, in addition to other operations"
    );
}

#[tokio::test]
async fn renewals_are_not_delayed_by_acquires_beyond_the_limit() {
    let signal = Arc::new(Notify::new());
    let wait = Arc::clone(&signal);
    let node = FakeNode::start(move |call, before| match (call, before) {
        ("acquire", 1..=512) => Action::After(Arc::clone(&wait), Box::new(Action::Answer)),
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let grant = acquire_grant(&client).await;
    let mut calls = JoinSet::new();
    for _ in 0..700 {
        let client = client.clone();
        calls.spawn(async move { acquire_grant(&client).await });
    }
    wait_until("all slots are in use", || node.count("acquire") == 513).await;
    // The renewal is sent after every acquire that had a slot.
    client.renew(&[grant.renewal()]).await.unwrap();
    assert_eq!(
        node.count("acquire"),
        513,
        "the other acquires wait for a slot"
    );
    signal.notify_waiters();
    while let Some(call) = calls.join_next().await {
        call.unwrap();
    }
    assert_eq!((client.resends(), node.streams()), (0, (1, 1)));
}

#[tokio::test]
async fn a_stream_is_left_to_its_waits_when_its_node_is_unavailable() {
    let node = FakeNode::start(|call, before| match (call, before) {
        ("acquire", _) => Action::Wait,
        ("inspect", 0) => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let mut request = waiting_request(&client, LONG_TIMEOUT);
    let fail_once = async {
        wait_until("the request is in the queue", || node.count("acquire") == 1).await;
        client.inspect(&"jobs".parse().unwrap()).await.unwrap();
        use_stream(&client, &node).await;
        assert_eq!((node.count("acquire"), node.streams()), (1, (2, 2)));
    };
    tokio::select! {
        outcome = client.acquire_with(&mut request) => panic!("the wait has ended: {outcome:?}"),
        () = fail_once => {}
    }
    wait_until("the old stream is closed", || node.streams() == (2, 1)).await;
}

#[tokio::test]
async fn waits_keep_a_limited_number_of_retired_streams_open() {
    let node = FakeNode::start(|call, before| match (call, before % 2) {
        ("acquire", _) => Action::Wait,
        ("inspect", 0) => Action::Fail(Failure::new(Reason::NoLeader, "no leader is known")),
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let mut waits = JoinSet::new();
    for count in 1..=9 {
        let waiter = client.clone();
        let mut request = waiting_request(&client, LONG_TIMEOUT);
        waits.spawn(async move { waiter.acquire_with(&mut request).await });
        wait_until("the request waits", || node.count("acquire") == count).await;
        client.inspect(&"jobs".parse().unwrap()).await.unwrap();
        use_stream(&client, &node).await;
    }
    wait_until("the oldest wait moves", || node.count("acquire") == 10).await;
    wait_until("its stream is closed", || node.streams() == (10, 9)).await;
}

#[tokio::test]
async fn a_failed_operation_has_the_details_of_a_failed_call() {
    let node = FakeNode::start(|call, _| match call {
        "release" => {
            let failure = Failure::new(Reason::DiskFull, "the leader's disk is full");
            Action::Fail(failure.leader(Some("127.0.0.1:9".to_owned())))
        }
        _ => Action::Answer,
    })
    .await;
    let client = patient(&node).await;
    let grant = acquire_grant(&client).await;
    let (resource, holder) = (&grant.resource, &grant.holder);
    let released = client.release(resource, holder, grant.token.value());
    let error = released.await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Exhausted);
    let Some(Cause::NodeError { reason, .. }) = error.last_cause() else {
        panic!("expected an error from the node, got {error:?}")
    };
    assert_eq!(*reason, "DISK_FULL");
    assert_eq!(
        error.leader_hint().map(|leader| leader.as_str()),
        Some("127.0.0.1:9")
    );
    assert_eq!(node.streams(), (1, 1), "the stream stays open");
}

#[tokio::test]
async fn dropping_a_client_closes_its_streams() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = patient(&node).await;
    acquire_grant(&client).await;
    drop(client);
    wait_until("no stream is open", || node.streams() == (1, 0)).await;
}

#[tokio::test]
async fn an_idle_client_keeps_no_stream_open() {
    // Without an open stream the client sends no pings, which a proxy could object to (llm-d-kv-cache#359).
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let client = patient(&node).await;
    acquire_grant(&client).await;
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(9)).await;
    tokio::time::resume();
    wait_until("the idle stream is closed", || node.streams() == (1, 0)).await;
    use_stream(&client, &node).await;
    assert_eq!((client.resends(), node.streams()), (0, (2, 1)));
}
