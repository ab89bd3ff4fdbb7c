//! Many waiters on one stream.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use fencepost_proto::v1::{
    self, LeftHow, acquire_response::Outcome as Acquired, pipeline_request::Operation,
    pipeline_response::Answer, withdraw_response::Outcome as Withdrawn,
};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::Code;

use crate::{
    nodes::{Nodes, renew},
    stream::Stream,
    waiters::{
        LONG_MS, acquire_and_hold, claim, last_attempt, queue_position, release_grant, retry, wait,
        withdraw,
    },
};

const MANY: u32 = 1_000;

fn waiter(n: u32) -> v1::AcquireRequest {
    wait(&format!("waiter {n}"))
}

/// Returns the outcome of a call after as many retries as it needs.
async fn outcome(stream: &mut Stream, n: u32) -> Acquired {
    let mut request = last_attempt(&waiter(n));
    loop {
        match stream.answer(n.into()).await {
            Answer::Acquire(acquired) => return acquired.outcome.unwrap(),
            Answer::Failure(failure) if failure.code == i32::from(Code::Unavailable) => {
                request = retry(&request);
                stream.send(n.into(), Operation::Acquire(request.clone()));
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Opens a stream at one node, with all waiters in the queue of `r`, in any order. A node that was delayed
/// may end calls; these are retried, as every client does.
async fn fill_queue(nodes: &Nodes, at: usize) -> Stream {
    let mut stream = Stream::open(nodes.issuer(at)).await;
    let mut attempts = BTreeMap::new();
    for n in 1..=MANY {
        stream.send(n.into(), Operation::Acquire(waiter(n)));
        attempts.insert(u64::from(n), waiter(n));
    }
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        assert!(
            Instant::now() < deadline,
            "not all of them are in the queue"
        );
        let next = tokio::time::timeout(Duration::from_millis(50), stream.next());
        // Ask only if there is nothing to retry: a thousand calls may end at the same time.
        let Ok(answer) = next.await else {
            match queue_position(nodes, at, "nobody").await.1 {
                MANY.. => return stream,
                _ => continue,
            }
        };
        match answer.unwrap().unwrap() {
            (n, Answer::Failure(failure)) if failure.code == i32::from(Code::Unavailable) => {
                let request = attempts.get_mut(&n).unwrap();
                *request = retry(request);
                stream.send(n, Operation::Acquire(request.clone()));
            }
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_waiters_on_one_stream_do_not_block_its_other_operations() {
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(3).await;
    let at = nodes.follower().await;
    let token = acquire_and_hold(&nodes, at, "first").await;
    let mut stream = fill_queue(&nodes, at).await;
    // A renewal and a withdrawal overtake all of them (hyper#3559).
    let items = vec![renew("r", "first", token)];
    let renewed = stream.ask(5_000, Operation::Renew(v1::RenewRequest { items }));
    let Answer::Renew(renewed) = renewed.await else {
        panic!("another answer");
    };
    let expected = v1::renew_outcome::Outcome::Renewed(v1::Renewed { lease_ms: LONG_MS });
    assert_eq!(renewed.outcomes[0].outcome, Some(expected));
    let gone = MANY / 2;
    let left = stream.ask(
        5_001,
        Operation::Withdraw(withdraw(&last_attempt(&waiter(gone)))),
    );
    let Answer::Withdraw(left) = left.await else {
        panic!("another answer");
    };
    assert!(matches!(left.outcome, Some(Withdrawn::Left(_))), "{left:?}");
    match outcome(&mut stream, gone).await {
        Acquired::Left(left) => assert_eq!(left.how(), LeftHow::Withdrawn),
        other => panic!("{other:?}"),
    }
    // The first request on the stream may have been proposed later than others, so find the head of the
    // queue.
    let mut head = None;
    for n in 1..=MANY {
        if queue_position(&nodes, at, &format!("waiter {n}")).await.0 == 1 {
            head = Some(n);
            break;
        }
    }
    release_grant(&nodes, at, "first", token).await;
    match outcome(&mut stream, head.unwrap()).await {
        Acquired::Granted(granted) => assert!(granted.after_wait),
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_stream_gives_up_all_places_and_no_lease() {
    let _cpu = crate::cpu::reserve().await;
    let nodes = Nodes::start(3).await;
    let at = nodes.follower().await;
    let token = acquire_and_hold(&nodes, at, "first").await;
    let stream = fill_queue(&nodes, at).await;
    drop(stream);
    eventually("all places are given up", TIMEOUT, async || {
        (queue_position(&nodes, at, "nobody").await.1 == 0).then_some(())
    })
    .await;
    let status = nodes.cluster(at).status(v1::StatusRequest {}).await;
    assert_eq!(status.unwrap().into_inner().waiting_calls, 0);
    let lease = claim(&mut nodes.issuer(at), "r", "first", token).await;
    assert_eq!(lease, LONG_MS);
}
