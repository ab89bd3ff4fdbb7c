//! How watches end when their node cannot continue, and the limit on their number.

use std::time::Duration;

use fencepost_proto::v1::{self, watch_request::What};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::Code;

use super::{Watch, acquire_and_release, nodes_behind_a_proxy, watch_after, watch_all};
use crate::nodes::{Nodes, assert_invalid, error_info};

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_node_ends_its_watches_and_another_one_continues_without_a_gap() {
    let (nodes, proxy) = nodes_behind_a_proxy(false).await;
    let mut issuer = nodes.issuer(0);
    let (mut watch, start) = Watch::open(nodes.issuer(2), watch_all()).await;
    acquire_and_release(&mut issuer, "before").await;
    let mut events = watch.read_events(2).await;
    proxy.cut();
    let (more, cursor, status) = watch.end().await;
    let (code, reason, metadata) = error_info(&status);
    assert_eq!((code, reason.as_str()), (Code::Unavailable, "NO_LEADER"));
    assert_eq!(metadata["effect"], "none");
    events.extend(more);
    // The node refuses new watches, too.
    let refused = nodes.issuer(2).watch(watch_all()).await.unwrap_err();
    assert_eq!(error_info(&refused).1, "NO_LEADER");
    acquire_and_release(&mut issuer, "meanwhile").await;
    let cursor = if cursor.index == 0 {
        start.clone()
    } else {
        cursor
    };
    let index = cursor.index.max(events.last().unwrap().0);
    let (mut elsewhere, _) =
        Watch::open(nodes.issuer(1), watch_after(v1::Cursor { index, ..cursor })).await;
    events.extend(elsewhere.read_events(2).await);
    let (mut whole, _) = Watch::open(nodes.issuer(0), watch_after(start)).await;
    assert_eq!(events, whole.read_events(4).await);
    proxy.heal();
    eventually("the node takes watches again", TIMEOUT, async || {
        nodes.issuer(2).watch(watch_all()).await.ok().map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_node_ends_its_watches_with_an_error_and_does_not_wait() {
    let mut nodes = Nodes::start(3).await;
    let follower = nodes.follower().await;
    let (mut watch, _) = Watch::open(nodes.issuer(follower), watch_all()).await;
    let stopping = nodes.stop(follower);
    let (ended, ()) = tokio::join!(watch.end(), stopping);
    let (code, reason, _) = error_info(&ended.2);
    assert_eq!((code, reason.as_str()), (Code::Unavailable, "STOPPING"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replayed_log_fills_the_history_again() {
    let mut nodes = Nodes::start(1).await;
    let (mut before, start) = Watch::open(nodes.issuer(0), watch_all()).await;
    let mut issuer = nodes.issuer(0);
    for n in 0..10 {
        acquire_and_release(&mut issuer, &format!("r{n}")).await;
    }
    let events = before.read_events(20).await;
    nodes.crash(0).await;
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let (mut again, _) = Watch::open(nodes.issuer(0), watch_after(start)).await;
    assert_eq!(again.read_events(20).await, events);
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_are_limited_and_closing_one_allows_another() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-watchers", "2");
    nodes.run_all().await;
    let (one, _) = Watch::open(nodes.issuer(0), watch_all()).await;
    let (_two, _) = Watch::open(nodes.issuer(0), watch_all()).await;
    let refused = nodes.issuer(0).watch(watch_all()).await.unwrap_err();
    let (code, reason, _) = error_info(&refused);
    assert_eq!((code, reason.as_str()), (Code::ResourceExhausted, "LIMIT"));
    assert!(refused.message().contains("--max-watchers"), "{refused:?}");
    let (_, text) = crate::metrics::get(&nodes, 0, "/metrics").await;
    assert!(text.contains("fencepost_watchers 2"), "{text}");
    drop(one);
    eventually("another watch is allowed", TIMEOUT, async || {
        nodes.issuer(0).watch(watch_all()).await.ok().map(drop)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_with_all_watches_loses_one_to_another_client() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "max-watchers", "2");
    nodes.run_all().await;
    let greedy = nodes.issuer(0);
    let (_first, _) = Watch::open(greedy.clone(), watch_all()).await;
    let (mut second, _) = Watch::open(greedy, watch_all()).await;
    let (_other, _) = Watch::open(nodes.issuer(0), watch_all()).await;
    let (_, _, status) = second.end().await;
    assert_eq!(error_info(&status).1, "LIMIT");
}

#[tokio::test(flavor = "multi_thread")]
async fn opened_and_cancelled_watches_leave_nothing_behind() {
    let nodes = Nodes::start(1).await;
    for _ in 0..200 {
        let request = v1::WatchRequest {
            what: Some(What::Resource("nobody".to_owned())),
            ..v1::WatchRequest::default()
        };
        let mut issuer = nodes.issuer(0);
        // Some are cancelled while they open, and some afterwards.
        let opening = tokio::time::timeout(Duration::from_millis(2), issuer.watch(request));
        drop(opening.await);
    }
    eventually("no watch is left", TIMEOUT, async || {
        let (_, text) = crate::metrics::get(&nodes, 0, "/metrics").await;
        text.contains("fencepost_watchers 0").then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn odd_requests_are_refused_by_field() {
    let nodes = Nodes::start(1).await;
    let odd = [
        (v1::WatchRequest::default(), "resource"),
        (
            v1::WatchRequest {
                progress_ms: 99,
                ..watch_all()
            },
            "progress_ms",
        ),
    ];
    for (request, field) in odd {
        let refused = nodes.issuer(0).watch(request).await.unwrap_err();
        assert_invalid(&error_info(&refused), field);
    }
}
