//! When events are no longer available, the watch ends with an error. It never skips events silently.

use fencepost_proto::v1::{self, issuer_client::IssuerClient, watch_request::What};
use fencepost_testing::waiting::{TIMEOUT, eventually};
use tonic::{Code, Status, transport::Channel};

use super::{Watch, acquire_and_release, applied, nodes_behind_a_proxy, watch_after, watch_all};
use crate::nodes::{Nodes, error_info};

/// Checks that the history is lost, and returns the oldest cursor that works.
fn oldest_cursor(status: &Status, cluster_id: &str) -> u64 {
    let (code, reason, metadata) = error_info(status);
    assert_eq!((code, reason.as_str()), (Code::OutOfRange, "HISTORY_LOST"));
    assert_eq!(metadata["effect"], "none");
    assert_eq!(metadata["cluster_id"], cluster_id);
    metadata["oldest_index"].parse().unwrap()
}

/// One of the longest names, so that few events fill a history.
fn long_name(n: usize) -> String {
    format!("{n:04}{}", "🦀".repeat(156))
}

/// Acquires and releases `count` resources, with eight callers at once.
async fn acquire_and_release_many(nodes: &Nodes, count: usize) {
    let mut callers = tokio::task::JoinSet::new();
    for caller in 0..8 {
        let mut issuer = nodes.issuer(0);
        callers.spawn(async move {
            for n in (caller..count).step_by(8) {
                acquire_and_release(&mut issuer, &long_name(n)).await;
            }
        });
    }
    callers.join_all().await;
}

/// A client with small flow-control windows: what it does not read stays at the node.
fn client_with_small_windows(nodes: &Nodes) -> IssuerClient<Channel> {
    let address = nodes.node(0).addresses().client;
    let channel = Channel::from_shared(format!("http://{address}")).unwrap();
    let channel = channel
        .initial_stream_window_size(65_535)
        .initial_connection_window_size(65_535);
    IssuerClient::new(channel.connect_lazy())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_gets_an_error_and_no_gap() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "history-size", "1MiB");
    nodes.run_all().await;
    let (mut slow, start) = Watch::open(client_with_small_windows(&nodes), watch_all()).await;
    // A watch that keeps up shows which events there were.
    let (mut quick, _) = Watch::open(nodes.issuer(0), watch_after(start.clone())).await;
    let count = 1_200;
    let reading = tokio::spawn(async move { quick.read_events(2 * count).await });
    acquire_and_release_many(&nodes, count).await;
    let all = reading.await.unwrap();
    let (events, cursor, status) = slow.end().await;
    assert!(events.len() < all.len(), "it was not slow enough");
    assert_eq!(events, all[..events.len()], "a gap");
    let oldest = oldest_cursor(&status, &start.cluster_id);
    assert!(oldest > cursor.index);
    // The cursor in the error works.
    let offered = v1::Cursor {
        index: oldest,
        ..cursor
    };
    let (mut again, _) = Watch::open(nodes.issuer(0), watch_after(offered)).await;
    let rest: Vec<_> = all.iter().filter(|event| event.0 > oldest).collect();
    assert!(!rest.is_empty());
    let found = again.read_events(rest.len()).await;
    assert!(found.iter().eq(rest));
    let (_, text) = crate::metrics::get(&nodes, 0, "/metrics").await;
    assert!(text.contains("fencepost_watches_lost_total 1"), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_watch_outlasts_the_events_of_other_resources() {
    let _cpu = crate::cpu::reserve().await;
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "history-size", "1MiB");
    nodes.run_all().await;
    let request = v1::WatchRequest {
        what: Some(What::Resource("quiet".to_owned())),
        progress_ms: 60_000,
        ..v1::WatchRequest::default()
    };
    let (mut idle, start) = Watch::open(nodes.issuer(0), request).await;
    acquire_and_release_many(&nodes, 600).await;
    let refused = nodes.issuer(0).watch(watch_after(start.clone())).await;
    oldest_cursor(&refused.unwrap_err(), &start.cluster_id);
    let token = acquire_and_release(&mut nodes.issuer(0), "quiet").await;
    let events = idle.read_events(2).await;
    assert!(events.iter().all(|event| event.3 == token), "{events:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unusable_cursor_is_refused_at_once() {
    let nodes = Nodes::start(3).await;
    let mut issuer = nodes.issuer(nodes.follower().await);
    let (_, now) = Watch::open(issuer.clone(), watch_all()).await;
    let foreign = v1::Cursor {
        cluster_id: "0".repeat(32),
        index: 1,
    };
    let refused = issuer.watch(watch_after(foreign)).await.unwrap_err();
    let oldest = oldest_cursor(&refused, &now.cluster_id);
    assert!(oldest <= now.index);
    // Ahead of everything that the cluster has reported, as if the history were lost.
    for index in [now.index + 1_000_000, u64::MAX] {
        let ahead = v1::Cursor {
            index,
            ..now.clone()
        };
        let refused = issuer.watch(watch_after(ahead)).await.unwrap_err();
        oldest_cursor(&refused, &now.cluster_id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_skips_events_ends_an_open_watch() {
    let (nodes, proxy) = nodes_behind_a_proxy(true).await;
    let mut issuer = nodes.issuer(0);
    acquire_and_release(&mut issuer, "before").await;
    let (mut watch, start) = Watch::open(nodes.issuer(2), watch_all()).await;
    acquire_and_release(&mut issuer, "seen").await;
    let seen = watch.read_events(2).await;
    proxy.cut();
    for n in 0..200 {
        acquire_and_release(&mut issuer, &format!("missed-{n}")).await;
    }
    let purged = || {
        nodes
            .node(0)
            .raft()
            .status()
            .purged
            .map_or(0, |at| at.index)
    };
    eventually(
        "the log that the node would need is gone",
        TIMEOUT,
        async || (purged() > applied(&nodes, 2)).then_some(()),
    )
    .await;
    proxy.heal();
    let (events, _, status) = watch.end().await;
    let oldest = oldest_cursor(&status, &start.cluster_id);
    assert!(oldest > seen.last().unwrap().0);
    assert!(events.iter().all(|event| event.0 < oldest), "{events:?}");
    assert!(events.is_sorted_by(|a, b| a.0 <= b.0));
    // A watch cannot start there from an older cursor either, though other nodes may still have the events.
    let refused = nodes.issuer(2).watch(watch_after(start.clone())).await;
    oldest_cursor(&refused.unwrap_err(), &start.cluster_id);
    let (mut whole, _) = Watch::open(nodes.issuer(0), watch_after(start)).await;
    assert_eq!(whole.read_events(402).await.len(), 402);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_behind_waits_until_it_reaches_the_cursor() {
    let (nodes, proxy) = nodes_behind_a_proxy(true).await;
    proxy.cut();
    let mut issuer = nodes.issuer(0);
    acquire_and_release(&mut issuer, "ahead").await;
    let (_, now) = Watch::open(nodes.issuer(0), watch_all()).await;
    assert!(applied(&nodes, 2) < now.index);
    let (mut watch, start) = Watch::open(nodes.issuer(2), watch_after(now.clone())).await;
    assert_eq!(start, now);
    proxy.heal();
    let token = acquire_and_release(&mut issuer, "next").await;
    let events = watch.read_events(2).await;
    assert!(
        events.iter().all(|event| event.3 == token),
        "nothing from before the cursor: {events:?}"
    );
}
