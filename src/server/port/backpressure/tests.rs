use std::{future::poll_fn, task::Waker};

use super::{load::BACKLOG_MAX, *};

const HOUR: Duration = Duration::from_secs(3_600);

/// A connection of a port that has used up its allowance.
fn connection(is_delayed: bool) -> ReadGate {
    let overload = OverloadDetector::new();
    if is_delayed {
        overload.record_delayed(clock::now() + HOUR);
    }
    let mut reads = ReadGate::new(Backpressure::new(overload), Arc::default());
    assert_eq!(try_read(&mut reads), Poll::Ready(None));
    reads.record_read(ALLOWANCE_BYTES.cast_unsigned());
    reads
}

fn has_data(_: &mut Context<'_>) -> Poll<()> {
    Poll::Ready(())
}

fn try_read(reads: &mut ReadGate) -> Poll<Option<usize>> {
    reads.poll_read_limit(&mut Context::from_waker(Waker::noop()), has_data)
}

async fn read_limit(reads: &mut ReadGate) -> Option<usize> {
    let limit = poll_fn(|context| reads.poll_read_limit(context, has_data));
    let limit = tokio::time::timeout(fencepost_testing::waiting::TIMEOUT, limit);
    limit.await.expect("the connection gets a read")
}

#[tokio::test]
async fn a_connection_is_held_back_until_it_is_read() {
    let mut reads = connection(true);
    assert!(!reads.load.is_held_back());
    assert_eq!(try_read(&mut reads), Poll::Pending);
    assert!(reads.load.is_held_back());
    read_limit(&mut reads).await;
    assert!(!reads.load.is_held_back());
}

#[tokio::test]
async fn a_node_on_time_renews_its_allowance() {
    let mut reads = connection(false);
    assert_eq!(read_limit(&mut reads).await, Some(READ_BYTES));
    reads.record_read(READ_BYTES);
    assert_eq!(try_read(&mut reads), Poll::Ready(None));
}

#[tokio::test]
async fn a_delayed_node_limits_each_read() {
    let mut reads = connection(true);
    for _ in 0..3 {
        assert_eq!(try_read(&mut reads), Poll::Pending);
        assert_eq!(read_limit(&mut reads).await, Some(READ_BYTES));
        reads.record_read(100);
        assert_eq!(try_read(&mut reads), Poll::Ready(Some(READ_BYTES - 100)));
        reads.record_read(0);
    }
}

#[tokio::test]
async fn a_connection_without_data_asks_for_no_read() {
    let mut reads = connection(true);
    let mut context = Context::from_waker(Waker::noop());
    let limit = reads.poll_read_limit(&mut context, |_| Poll::Pending);
    assert!(limit.is_pending() && reads.port.lock().is_none());
}

#[tokio::test]
async fn each_step_of_a_handshake_takes_a_read() {
    let mut reads = connection(true);
    let mut context = Context::from_waker(Waker::noop());
    for group in [Group::NewHandshakes, Group::BegunHandshakes] {
        assert_eq!(reads.handshake_group, group);
        assert!(reads.poll_handshake_step(&mut context).is_pending());
        poll_fn(|context| reads.poll_handshake_step(context)).await;
    }
}

#[tokio::test]
async fn a_node_that_is_never_idle_still_reads() {
    tokio::spawn(async {
        loop {
            let until = clock::now() + 2 * IDLE_YIELD_MAX;
            while clock::now() < until {}
            tokio::task::yield_now().await;
        }
    });
    assert_eq!(read_limit(&mut connection(true)).await, Some(READ_BYTES));
}

#[tokio::test]
async fn an_overloaded_node_does_not_read_behind_the_backlog_of_one_caller() {
    for (is_overloaded, callers, is_read) in [(true, 1, false), (true, 2, true), (false, 1, true)] {
        let mut reads = connection(true);
        if is_overloaded {
            reads.port.0.overload.record_overloaded(clock::now() + HOUR);
        }
        let load = Arc::clone(&reads.load);
        (0..callers).for_each(|caller| load.record_caller(100 + caller));
        let mut backlog: Vec<_> = (0..BACKLOG_MAX).map(|_| load.queue_call(false)).collect();
        assert_eq!(try_read(&mut reads), Poll::Pending);
        assert_eq!(reads.requested.is_some(), is_read);
        // The reader is in another task, so that only the end of a call can wake it.
        let reader = tokio::spawn(async move { read_limit(&mut reads).await });
        tokio::task::yield_now().await;
        backlog.pop();
        assert_eq!(reader.await.unwrap(), Some(READ_BYTES));
    }
}
