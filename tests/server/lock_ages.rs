//! The metrics show the age of the oldest grant and wait of each configured prefix.

use std::time::{Duration, SystemTime};

use fencepost_testing::waiting::{TIMEOUT, eventually};

use crate::{
    metrics::get,
    nodes::{Nodes, acquire, expect_granted, release, value},
    revocations::{finish, send_renewals},
    waiters::{LONG_MS, acquire_and_hold, enqueue, release_grant, wait},
};

async fn start(prefixes: &str) -> Nodes {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "age-prefixes", prefixes);
    nodes.run_all().await;
    nodes
}

async fn age(nodes: &Nodes, of: &str, prefix: &str) -> Duration {
    let page = get(nodes, 0, "/metrics").await.1;
    let series = format!("fencepost_oldest_{of}_age_seconds{{prefix={prefix:?}}} ");
    let seconds = page.lines().find_map(|line| line.strip_prefix(&series));
    Duration::from_secs_f64(seconds.expect(&series).parse().unwrap())
}

async fn wait_for_age(nodes: &Nodes, of: &str, prefix: &str, least: Duration) {
    eventually("the age increases", TIMEOUT, async || {
        (age(nodes, of, prefix).await >= least).then_some(())
    })
    .await;
}

async fn assert_oldest_grant(nodes: &Nodes, prefix: &str, granted_at_unix_ms: u64) {
    let granted = SystemTime::UNIX_EPOCH + Duration::from_millis(granted_at_unix_ms);
    let least = granted
        .elapsed()
        .unwrap()
        .saturating_sub(Duration::from_millis(1));
    let age = age(nodes, "grant", prefix).await;
    assert!(
        (least..=granted.elapsed().unwrap()).contains(&age),
        "{prefix}: {age:?}, not {least:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grant_counts_for_its_longest_prefix_until_it_ends() {
    let nodes = start(r#"jobs/,jobs/slow/,a"b\"#).await;
    let grant =
        async |name: &str| expect_granted(&mut nodes.issuer(0), acquire(name, "a", LONG_MS)).await;
    let slow = grant("jobs/slow/backup").await;
    wait_for_age(&nodes, "grant", "jobs/slow/", Duration::from_millis(100)).await;
    for prefix in ["jobs/", "", r#"a"b\"#] {
        assert_eq!(age(&nodes, "grant", prefix).await, Duration::ZERO);
    }

    let (leader, first) = (grant("leader").await, grant("jobs/z").await);
    // More than one block of the state lies between the two jobs.
    for number in 0..150 {
        grant(&format!("other/{number}")).await;
    }
    let second = grant("jobs/a").await;
    for (name, job) in [("jobs/z", first), ("jobs/a", second)] {
        for (prefix, oldest) in [("jobs/", job), ("", leader), ("jobs/slow/", slow)] {
            assert_oldest_grant(&nodes, prefix, oldest.granted_at_unix_ms).await;
        }
        let request = release(name, "a", value(job.token.as_ref()));
        nodes.issuer(0).release(request).await.unwrap();
    }
    assert_eq!(age(&nodes, "grant", "jobs/").await, Duration::ZERO);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minimum_hold_does_not_count() {
    let nodes = start("r").await;
    let token = acquire_and_hold(&nodes, 0, "job").await;
    wait_for_age(&nodes, "grant", "r", Duration::from_millis(1)).await;
    send_renewals(nodes.raw(0), vec![finish("r", "job", token)]).await;
    assert_eq!(age(&nodes, "grant", "r").await, Duration::ZERO);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_waiter_counts_until_it_gets_the_lock() {
    let nodes = start("r").await;
    let token = acquire_and_hold(&nodes, 0, "holder").await;
    assert_eq!(age(&nodes, "wait", "r").await, Duration::ZERO);
    let first = enqueue(&nodes, 0, wait("first"), 1).await;
    let lead = Duration::from_millis(300);
    wait_for_age(&nodes, "wait", "r", lead).await;
    let before_second = SystemTime::now() - Duration::from_millis(1);
    let _second = enqueue(&nodes, 0, wait("second"), 2).await;
    assert!(age(&nodes, "wait", "r").await >= lead);
    assert_eq!(age(&nodes, "wait", "").await, Duration::ZERO);

    release_grant(&nodes, 0, "holder", token).await;
    first.granted().await;
    assert!(age(&nodes, "wait", "r").await <= before_second.elapsed().unwrap());
}
