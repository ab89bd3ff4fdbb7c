//! The events of a queue: who joins it, how each waiter leaves it, and who is granted from it.

use std::time::Duration;

use fencepost_proto::v1::{self, WatchEvent, WatchEventKind as Kind};
use tokio::task::JoinHandle;

use super::{TTL, Watch, release, watch_all};
use crate::nodes::{Nodes, acquire, expect_granted, value};

/// Starts a call that waits in the queue of `r`, over a separate connection. Aborting it disconnects.
fn wait_in_queue(nodes: &Nodes, holder: &str, id: &str, wait_ms: u64) -> JoinHandle<()> {
    let mut issuer = nodes.issuer(1);
    let request = v1::AcquireRequest {
        request_id: id.as_bytes().to_vec().into(),
        wait_ms,
        ..acquire("r", holder, TTL)
    };
    tokio::spawn(async move {
        // The watch shows the outcome.
        let _ = issuer.acquire(request).await;
    })
}

/// Returns the next event, which must have this kind and this holder.
async fn expect_event(watch: &mut Watch, kind: Kind, holder: &str) -> WatchEvent {
    let mut events = watch.next_entry().await;
    let event = events.remove(0);
    assert!(events.is_empty(), "more than one: {event:?}, {events:?}");
    let actual = (event.kind(), event.holder.as_str());
    assert_eq!(actual, (kind, holder), "{event:?}");
    event
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_reports_a_queue_from_the_first_place_to_the_hand_over() {
    let nodes = Nodes::start(3).await;
    let mut issuer = nodes.issuer(0);
    let (mut watch, _) = Watch::open(nodes.issuer(2), watch_all()).await;
    let first = expect_granted(&mut issuer, acquire("r", "h", TTL)).await;
    expect_event(&mut watch, Kind::Granted, "h").await;

    let _one = wait_in_queue(&nodes, "a", "a1", TTL);
    let place = expect_event(&mut watch, Kind::Queued, "a").await;
    assert_eq!((place.position, &place.token), (1, &None));
    let _two = wait_in_queue(&nodes, "b", "b1", TTL);
    assert_eq!(
        expect_event(&mut watch, Kind::Queued, "b").await.position,
        2
    );

    // One waiter withdraws, one waits too briefly, and one disconnects.
    let withdraw = v1::WithdrawRequest {
        resource: "r".to_owned(),
        holder: "a".to_owned(),
        request_id: b"a1".to_vec().into(),
        attempt: 1,
        asked_at: None,
    };
    issuer.withdraw(withdraw).await.unwrap();
    expect_event(&mut watch, Kind::Withdrawn, "a").await;
    let _three = wait_in_queue(&nodes, "c", "c1", 100);
    assert_eq!(
        expect_event(&mut watch, Kind::Queued, "c").await.position,
        2
    );
    expect_event(&mut watch, Kind::WaitedOut, "c").await;
    let four = wait_in_queue(&nodes, "d", "d1", TTL);
    expect_event(&mut watch, Kind::Queued, "d").await;
    four.abort();
    expect_event(&mut watch, Kind::Detached, "d").await;

    // A new request of the same holder replaces its place: two events of one entry.
    let _again = wait_in_queue(&nodes, "b", "b2", TTL);
    let replaced = watch.next_entry().await;
    let kinds: Vec<(Kind, u32)> = replaced
        .iter()
        .map(|event| (event.kind(), event.position))
        .collect();
    assert_eq!(kinds, [(Kind::PlaceSuperseded, 0), (Kind::Queued, 1)]);

    // The hand-over is one entry, and so one message: the end of one grant, and the next grant.
    release(&mut issuer, "r", value(first.token.as_ref())).await;
    let handed_over = watch.next_entry().await;
    let kinds: Vec<(Kind, &str)> = handed_over
        .iter()
        .map(|event| (event.kind(), event.holder.as_str()))
        .collect();
    assert_eq!(kinds, [(Kind::Released, "h"), (Kind::Granted, "b")]);
    assert!(handed_over[1].after_wait);
    let lease = Duration::from_millis(handed_over[1].lease_ms);
    assert!(lease <= Duration::from_secs(2), "{lease:?}");
    assert!(value(handed_over[1].token.as_ref()) > value(first.token.as_ref()));
}
