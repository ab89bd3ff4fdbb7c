//! A rolling restart with a member behind a slow link. The member is not ready until it has caught up. Otherwise the
//! next restart could leave the leader alone with a member that lacks megabytes of log.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use fencepost::{AcquireOutcome, Client, Options};
use fencepost_core::{
    grant::Ttl,
    resource::{Holder, ResourceName},
};
use fencepost_testing::{
    nodes::{Cluster, pages},
    waiting::{TIMEOUT, eventually},
};
use tokio::{sync::watch, task::JoinSet};

const LINK_KBIT: u32 = 4_000;

/// The number of entries that the member must receive. Each has about a kilobyte, so its link needs six seconds.
const MISSED_ENTRIES: usize = 3_000;

const WORKERS: usize = 100;

/// The longest time between two grants. A leadership transfer takes a fraction of a second, but the machine may be
/// busy.
const PAUSE_MAX: Duration = Duration::from_secs(3);

async fn acquire(client: &Client, name: &str) {
    let resource = ResourceName::new(name).unwrap();
    let holder = Holder::new("\u{1d11e}".repeat(80)).unwrap();
    let outcome = client.acquire(&resource, &holder, Ttl::default()).await;
    let outcome = outcome.unwrap();
    assert!(matches!(outcome, AcquireOutcome::Granted(_)), "{outcome:?}");
}

/// Acquires resources with names of the maximum length.
async fn grow_the_log(client: &Arc<Client>) {
    let mut workers = JoinSet::new();
    for first in 0..WORKERS {
        let client = Arc::clone(client);
        workers.spawn(async move {
            for number in (first..MISSED_ENTRIES).step_by(WORKERS) {
                let name = format!("{number:08}{}", "\u{1d11e}".repeat(152));
                acquire(&client, &name).await;
            }
        });
    }
    workers.join_all().await;
}

/// Acquires one resource after the other and reports the longest time between two grants.
async fn acquire_repeatedly(client: Arc<Client>, longest: watch::Sender<Duration>) {
    let mut last = Instant::now();
    for number in 0..u64::MAX {
        acquire(&client, &format!("asked-{number}")).await;
        let pause = last.elapsed();
        last = Instant::now();
        longest.send_if_modified(|longest| {
            let longer = pause > *longest;
            *longest = pause.max(*longest);
            longer
        });
    }
}

/// Waits until a node is ready. Returns the reasons that it gave before.
async fn wait_until_ready(cluster: &Cluster, node: u64) -> Vec<String> {
    let mut reasons = BTreeMap::new();
    eventually("the node is ready", TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(node), "/readyz")
            .await
            .ok()?;
        if page.0 != 200 {
            reasons.insert(page.1, ());
        }
        (page.0 == 200).then_some(())
    })
    .await;
    reasons.into_keys().collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_waits_for_a_member_that_lags_behind() {
    let mut cluster = Cluster::with_network(3).await;
    cluster.start_and_wait().await;
    cluster.kill(3);
    cluster.wait_for_leader().await;
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    let client = Arc::new(client);
    grow_the_log(&client).await;

    let (pauses, longest) = watch::channel(Duration::ZERO);
    let acquiring = tokio::spawn(acquire_repeatedly(client, pauses));
    cluster.network().limit_bandwidth(3, LINK_KBIT);
    let start = Instant::now();
    cluster.start(3);
    let reasons = wait_until_ready(&cluster, 3).await;
    println!(
        "ready after {:?}, reasons before that: {reasons:#?}",
        start.elapsed()
    );
    let explains_lag =
        |reason: &String| reason.contains("it has applied") && reason.contains("committed");
    assert!(reasons.iter().any(explains_lag), "{reasons:?}");
    // One of them is the leader.
    for node in [1, 2] {
        assert_eq!(
            cluster.terminate(node).await,
            0,
            "{}",
            cluster.read_log(node)
        );
        cluster.start(node);
        wait_until_ready(&cluster, node).await;
    }
    assert!(
        !acquiring.is_finished(),
        "a call failed: {:?}",
        acquiring.await
    );
    acquiring.abort();
    let longest = *longest.borrow();
    println!("the longest time between two grants was {longest:?}");
    assert!(longest < PAUSE_MAX, "{longest:?}");
    cluster.network().remove_limit(3);
    cluster.wait_until_caught_up().await;
}
