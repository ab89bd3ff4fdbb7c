//! A watch returns every event once and in order, across any number of nodes, or ends with a specific error.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use fencepost::grant::{ClusterId, EndedHow};
use fencepost::{Change, Client, Cursor, Error, ErrorKind, EventBatch, Watch, WatchOptions};
use fencepost_proto::failure::{Failure, Reason};
use fencepost_proto::v1::WatchEventKind as Kind;
use fencepost_testing::{
    fake::{
        Action, FakeNode, client,
        watch::{Step, event, granted},
    },
    waiting::wait_until,
};
use tokio_stream::StreamExt;

use crate::{LONG_TIMEOUT, SHORT_TIMEOUT, acquire};

fn cursor(index: u64) -> Cursor {
    Cursor {
        cluster: ClusterId::new(1),
        index,
    }
}

fn progress(index: u64) -> Step {
    Step::Send(index, Vec::new())
}

fn fails(reason: Reason) -> Step {
    Step::Fail(Failure::new(reason, "because"))
}

/// A node whose watches follow these steps, one list for each call. Further calls get the last list.
async fn node(script: impl Fn(usize) -> Vec<Step> + Send + Sync + 'static) -> FakeNode {
    FakeNode::start(move |call, before| match call {
        "watch" => Action::Watch(script(before)),
        _ => Action::Answer,
    })
    .await
}

/// A client of two nodes. It may start at either, so both must send the same events.
fn client_of_both(one: &FakeNode, other: &FakeNode, timeout: Duration) -> Client {
    client(&[&one.address, &other.address], timeout)
}

async fn next(watch: &mut Watch) -> Result<EventBatch, Error> {
    tokio::time::timeout(LONG_TIMEOUT, watch.next())
        .await
        .expect("the watch returns in time")
        .expect("the watch has not ended")
}

/// The indexes of all batches with events, up to `last`.
async fn indexes_until(watch: &mut Watch, last: u64) -> Vec<u64> {
    let mut indexes = Vec::new();
    loop {
        let batch = next(watch).await.unwrap();
        assert_eq!(watch.cursor(), Some(batch.cursor));
        if !batch.events.is_empty() {
            indexes.push(batch.cursor.index);
        }
        if batch.cursor.index == last {
            return indexes;
        }
    }
}

fn options() -> WatchOptions {
    WatchOptions::prefix("").after(cursor(10))
}

/// Up to three grants after `after`, from a history with grants at 11 to 16; then `end`.
fn steps_after(after: u64, end: impl Fn() -> Step) -> Vec<Step> {
    let mut steps = vec![progress(after)];
    steps.extend((after + 1..=16).take(3).map(granted));
    steps.push(end());
    steps
}

/// Two nodes that share one script. Each call of a watch gets the next part of it.
async fn two_nodes(
    script: impl Fn(u64) -> Vec<Step> + Send + Sync + 'static,
) -> (FakeNode, FakeNode) {
    let number = AtomicU64::new(0);
    let steps: Arc<dyn Fn() -> Vec<Step> + Send + Sync> =
        Arc::new(move || script(number.fetch_add(1, Ordering::SeqCst)));
    let same_steps = Arc::clone(&steps);
    (
        node(move |_| steps()).await,
        node(move |_| same_steps()).await,
    )
}

/// Watches two nodes that end each watch after three batches. Returns the indexes of the events, and the
/// cursors of the requests.
async fn watch_ended_by(end: fn() -> Step) -> (Vec<u64>, Vec<u64>) {
    let (one, other) = two_nodes(move |number| steps_after((10 + 3 * number).min(16), end)).await;
    let client = client_of_both(&one, &other, LONG_TIMEOUT);
    let mut watch = client.watch(options());
    let indexes = indexes_until(&mut watch, 16).await;
    let mut cursors: Vec<u64> = [&one, &other]
        .iter()
        .flat_map(|node| node.watches())
        .map(|request| request.after.unwrap().index)
        .collect();
    cursors.sort_unstable();
    (indexes, cursors)
}

#[tokio::test]
async fn a_watch_continues_at_another_node_from_its_last_cursor() {
    for end in [
        || Step::Close,
        || fails(Reason::NoLeader),
        || fails(Reason::Stopping),
    ] {
        let (indexes, cursors) = watch_ended_by(end).await;
        assert_eq!(indexes, [11, 12, 13, 14, 15, 16]);
        assert_eq!(
            cursors[..2],
            [10, 13],
            "each watch continues where the last one ended"
        );
    }
}

#[tokio::test]
async fn a_watch_leaves_a_silent_node() {
    // The first node sends one event and then nothing, as over a half-open connection.
    let (one, other) = two_nodes(|number| match number {
        0 => vec![progress(10), granted(11)],
        _ => vec![progress(11), granted(12)],
    })
    .await;
    let client = client_of_both(&one, &other, LONG_TIMEOUT);
    let mut watch = client.watch(options());
    assert_eq!(indexes_until(&mut watch, 12).await, [11, 12]);
    assert_eq!((one.count("watch"), other.count("watch")), (1, 1));
}

#[tokio::test]
async fn a_lost_history_ends_the_watch_with_its_own_error() {
    let lost = || {
        let failure = Failure::new(Reason::HistoryLost, "moved on");
        vec![Step::Fail(
            failure.oldest(ClusterId::new(1).to_string(), 40),
        )]
    };
    for has_started in [false, true] {
        let node = node(move |_| {
            let mut steps = Vec::new();
            if has_started {
                steps.push(progress(10));
                steps.push(granted(11));
            }
            steps.extend(lost());
            steps
        })
        .await;
        let client = client(&[&node.address], LONG_TIMEOUT);
        let mut watch = client.watch(options());
        let error = loop {
            if let Err(error) = next(&mut watch).await {
                break error;
            }
        };
        let oldest = Some(Box::new(cursor(40)));
        assert_eq!(error.kind(), &ErrorKind::HistoryLost { oldest });
        assert!(!error.may_retry() && !error.can_have_had_effect());
        assert!(watch.next().await.is_none(), "the watch has ended");
        assert_eq!(node.count("watch"), 1);
    }
}

#[tokio::test]
async fn repeated_and_invalid_events_end_the_watch() {
    let unknown_kind = || Step::Send(12, vec![event(Kind::Unspecified, 12)]);
    let no_holder = || {
        let mut event = event(Kind::Granted, 12);
        event.holder = String::new();
        Step::Send(12, vec![event])
    };
    let invalid_steps: [fn() -> Step; 2] = [|| granted(11), || progress(9)];
    for invalid in [
        &invalid_steps[0] as &(dyn Fn() -> Step + Sync),
        &invalid_steps[1],
        &unknown_kind,
        &no_holder,
    ] {
        let steps = std::sync::Mutex::new(Some(vec![progress(10), granted(11), invalid()]));
        let node = node(move |_| steps.lock().unwrap().take().unwrap()).await;
        let client = client(&[&node.address], LONG_TIMEOUT);
        let mut watch = client.watch(options());
        assert_eq!(indexes_until(&mut watch, 11).await, [11]);
        let error = next(&mut watch).await.unwrap_err();
        assert_eq!(error.kind(), &ErrorKind::BadAnswer, "{error}");
        assert!(watch.next().await.is_none());
    }
}

#[tokio::test]
async fn a_watch_continues_after_an_error_that_may_be_retried() {
    let node = FakeNode::start(|call, _| match call {
        "watch" => Action::Fail(Failure::new(Reason::NoLeader, "election")),
        _ => Action::Answer,
    })
    .await;
    let client = client(&[&node.address], SHORT_TIMEOUT);
    let mut watch = client.watch(options());
    let error = next(&mut watch).await.unwrap_err();
    assert_eq!(error.kind(), &ErrorKind::Unavailable);
    assert!(error.may_retry() && !error.can_have_had_effect());
    node.configure(|node| {
        node.script = Box::new(|call, _| match call {
            "watch" => Action::Watch(vec![progress(10), granted(11)]),
            _ => Action::Answer,
        });
    });
    assert_eq!(indexes_until(&mut watch, 11).await, [11]);
}

#[tokio::test]
async fn a_watch_moves_to_another_node_if_one_is_at_its_limit() {
    let full = FakeNode::start(|call, _| match call {
        "watch" => {
            let limit = Failure::new(Reason::Limit, "1,000 watches are open");
            Action::Fail(limit.retry_after(Duration::from_secs(1)))
        }
        _ => Action::Answer,
    })
    .await;
    let free = node(|_| vec![progress(10), granted(11)]).await;
    let client = client_of_both(&full, &free, LONG_TIMEOUT);
    let mut watch = client.watch(options());
    assert_eq!(indexes_until(&mut watch, 11).await, [11]);
}

#[tokio::test]
async fn reading_a_watch_is_cancel_safe() {
    let node = node(|_| {
        let mut steps = vec![progress(10)];
        steps.extend((11..=60).map(granted));
        steps
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut watch = client.watch(options());
    let mut indexes = Vec::new();
    while indexes.last() != Some(&60) {
        let next = tokio::time::timeout(Duration::from_micros(50), watch.next());
        if let Ok(Some(batch)) = next.await {
            let batch = batch.unwrap();
            indexes.extend(batch.events.iter().map(|_| batch.cursor.index));
        }
    }
    assert_eq!(indexes, (11..=60).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_watch_is_a_stream_of_decoded_events() {
    let node = node(|_| {
        let mut revoked = event(Kind::Revoked, 11);
        revoked.reason = "why not".to_owned();
        let queued = event(Kind::Queued, 0);
        vec![progress(10), Step::Send(12, vec![revoked, queued])]
    })
    .await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let batches = client.watch(options()).take(2);
    let batches: Vec<_> = batches.map(Result::unwrap).collect().await;
    assert_eq!(batches[0].cursor, cursor(10));
    let [revoked, queued] = &batches[1].events[..] else {
        panic!("expected two events")
    };
    let Change::Ended { token, how, reason } = &revoked.change else {
        panic!("{revoked:?}")
    };
    assert_eq!((token.value().get(), *how), (11, EndedHow::Revoked));
    assert_eq!(reason.as_deref(), Some("why not"));
    assert_eq!(queued.change.as_str(), "queued");
    assert!(queued.change.token().is_none());
    // Calls still work while a watch is open.
    acquire(&client).await.unwrap();
}

#[tokio::test]
async fn wait_until_free_checks_only_after_the_end_of_a_grant() {
    let signal = std::sync::Arc::new(tokio::sync::Notify::new());
    let node = node(|_| {
        let (ended, next) = (event(Kind::Released, 11), event(Kind::Granted, 22));
        let handed_over = Step::Send(22, vec![ended, next]);
        vec![
            progress(20),
            handed_over,
            Step::Send(23, vec![event(Kind::Expired, 22)]),
        ]
    })
    .await;
    node.configure(|node| node.grants = vec![fencepost_testing::fake::grant("jobs", "me", 11)]);
    let waiting = {
        let (client, signal) = (client(&[&node.address], LONG_TIMEOUT), signal.clone());
        tokio::spawn(async move {
            signal.notified().await;
            client.wait_until_free(&"jobs".parse().unwrap()).await
        })
    };
    signal.notify_one();
    // One check at the start, and one after the lease expired, but none after the hand-over.
    wait_until("the second check", || node.count("inspect") >= 2).await;
    assert!(!waiting.is_finished());
    waiting.abort();
    assert_eq!(node.count("inspect"), 2);
    node.configure(|node| node.grants.clear());
    let client = client(&[&node.address], LONG_TIMEOUT);
    client
        .wait_until_free(&"jobs".parse().unwrap())
        .await
        .unwrap();
}

#[tokio::test]
async fn wait_until_free_reads_while_no_node_has_room_for_a_watch() {
    let limit = || Action::Fail(Failure::new(Reason::Limit, "1,000 watches are open"));
    let node = FakeNode::start_with("watch", limit).await;
    node.configure(|node| node.grants = vec![fencepost_testing::fake::grant("jobs", "ann", 11)]);
    let (client, jobs) = (
        client(&[&node.address], LONG_TIMEOUT),
        "jobs".parse().unwrap(),
    );
    let release = async {
        wait_until("the watch is refused", || node.count("watch") > 0).await;
        node.configure(|node| node.grants.clear());
    };
    let waiting = tokio::time::timeout(LONG_TIMEOUT, client.wait_until_free(&jobs));
    tokio::join!(waiting, release).0.unwrap().unwrap();
}

#[tokio::test]
async fn holders_are_read_while_no_node_has_room_for_a_watch() {
    let limit = || Action::Fail(Failure::new(Reason::Limit, "1,000 watches are open"));
    let node = FakeNode::start_with("watch", limit).await;
    let client = client(&[&node.address], LONG_TIMEOUT);
    let mut holders = client.holders(&"jobs".parse().unwrap());
    assert_eq!(holders.next().await.unwrap(), None);
    node.configure(|node| node.grants = vec![fencepost_testing::fake::grant("jobs", "ann", 11)]);
    let next = tokio::time::timeout(LONG_TIMEOUT, holders.next()).await;
    assert_eq!(next.unwrap().unwrap().unwrap().holder.as_str(), "ann");
}
