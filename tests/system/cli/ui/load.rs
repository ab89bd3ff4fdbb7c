//! What a page costs the cluster.

use std::time::{Duration, Instant};

use fencepost_testing::fake::watch::{Step, granted};
use fencepost_testing::fake::{Action, FakeNode};
use fencepost_testing::{running::PATIENCE, waiting::eventually};
use futures_util::future::join_all;
use serde_json::json;

use super::{Ui, column};
use crate::stable_cluster;

#[tokio::test]
async fn tabs_share_their_calls() {
    let node = FakeNode::start(|_, _| Action::Answer).await;
    let ui = Ui::start(&node.address, &[]);
    let started = Instant::now();
    for _ in 0..10 {
        join_all((0..20).map(|_| ui.data("/api/caller", |_| true))).await;
    }
    let calls = u64::try_from(node.count("who_am_i")).unwrap();
    assert!(calls <= 1 + started.elapsed().as_secs(), "{calls} calls");
}

#[tokio::test]
async fn tabs_share_a_watch_which_ends_without_them() {
    let cluster = stable_cluster().await;
    let ui = Ui::start(&cluster.endpoints(), &[]);
    let watches = async || {
        let mut sum = 0;
        for node in cluster.initial_members() {
            sum += cluster.status(node).await?.watchers;
        }
        Some(sum)
    };
    eventually("there is one watch", PATIENCE, async || {
        join_all((0..5).map(|_| ui.data("/api/events", |_| true))).await;
        (watches().await? == 1).then_some(())
    })
    .await;
    eventually("the watch ends", PATIENCE, async || {
        (watches().await? == 0).then_some(())
    })
    .await;
}

/// The first watch finds the start, index 10. The second has `count` events, and each later one has one.
async fn node_with_burst(count: u64) -> FakeNode {
    FakeNode::start(move |call, earlier| match (call, earlier) {
        ("watch", 0) => Action::Watch(vec![Step::Send(10, Vec::new())]),
        ("watch", 1) => Action::Watch((11..11 + count).map(granted).collect()),
        ("watch", _) => Action::Watch(vec![granted(1_000_000)]),
        _ => Action::Answer,
    })
    .await
}

#[tokio::test]
async fn a_short_burst_of_events_is_read_completely() {
    let node = node_with_burst(400).await;
    let ui = Ui::start(&node.address, &[]);
    let feed = ui.data("/api/events", |feed| feed["events"][0]["token"] == "410");
    let feed = feed.await;
    let gaps = column(&feed["events"], "follows_gap");
    assert_eq!(gaps, json!(vec![false; 100]));
    assert_eq!(feed["is_sampled"], false);
}

#[tokio::test]
async fn too_many_events_close_the_watch_and_the_gap_is_marked() {
    // The node must make the burst before the client's attempt times out, also on a busy machine.
    let node = node_with_burst(2_000).await;
    let ui = Ui::start(&node.address, &[]);
    let started = Instant::now();
    let feed = ui.data("/api/events", |feed| {
        feed["events"][0]["token"] == "1000000"
    });
    let feed = feed.await;
    assert!(started.elapsed() >= Duration::from_secs(2));
    assert_eq!(feed["is_sampled"], true);
    assert_eq!(feed["events"][0]["follows_gap"], true);
    let last_read = feed["events"][1]["token"].as_str().unwrap();
    assert!(last_read.parse::<u64>().unwrap() < 1_500, "{last_read}");
    assert_eq!(node.watches()[2].after, None);
}
