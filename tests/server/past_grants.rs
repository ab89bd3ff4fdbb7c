//! The grants of a resource, from the recent events of the leader.

use std::time::{SystemTime, UNIX_EPOCH};

use fencepost::{GrantHistory, GrantRecord, GrantStart, resource::ResourceName};
use fencepost_proto::v1::{self, locks_client::LocksClient};
use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};

use crate::nodes::{Nodes, acquire, expect_granted, release, value};

const LONG_MS: u64 = 600_000;

fn resource() -> ResourceName {
    "r".parse().unwrap()
}

/// Grants a resource, in a later millisecond than everything before.
async fn grant(nodes: &Nodes, resource: &str, holder: &str, ttl_ms: u64) -> v1::Granted {
    let now_ms = || {
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap()
            .as_millis()
    };
    let before = now_ms();
    wait_until("the clock advances", || now_ms() > before).await;
    expect_granted(&mut nodes.issuer(0), acquire(resource, holder, ttl_ms)).await
}

async fn end(nodes: &Nodes, holder: &str, granted: &v1::Granted) {
    let request = release("r", holder, value(granted.token.as_ref()));
    nodes.issuer(0).release(request).await.unwrap();
}

fn summary(history: &GrantHistory) -> Vec<String> {
    let line = |grant: &GrantRecord| {
        let how = grant.end.as_ref().map_or("held", |end| end.how.as_str());
        format!("{} {how}", grant.holder)
    };
    history.grants.iter().map(line).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn each_grant_has_its_start_and_its_end() {
    let nodes = Nodes::start(1).await;
    let (client, resource) = (nodes.client(0), resource());
    let anna = grant(&nodes, "r", "anna", LONG_MS).await;
    grant(&nodes, "r2", "other", LONG_MS).await;
    end(&nodes, "anna", &anna).await;
    let ben = grant(&nodes, "r", "ben", 100).await;
    eventually("the lease expires", TIMEOUT, async || {
        let grant = client.inspect(&resource).await.unwrap().grant;
        grant.is_none().then_some(())
    })
    .await;
    let cleo = grant(&nodes, "r", "cleo", LONG_MS).await;
    let again = grant(&nodes, "r", "cleo", LONG_MS).await;

    let all = client.history(&resource, 0, 4).await.unwrap();
    let expected = [
        "cleo held",
        "cleo superseded",
        "ben expired",
        "anna released",
    ];
    assert_eq!(summary(&all), expected);
    assert_eq!((all.more, all.complete_since_unix_ms), (false, None));
    for (record, granted) in all.grants.iter().zip([again, cleo, ben, anna]) {
        assert_eq!(record.from, GrantStart::At(granted.granted_at_unix_ms));
        assert_eq!(record.token.value().get(), value(granted.token.as_ref()));
    }
    let superseded = all.grants[1].end.as_ref().unwrap();
    assert_eq!(superseded.at_unix_ms, again.granted_at_unix_ms);

    let newest = client.history(&resource, 0, 3).await.unwrap();
    assert_eq!((&newest.grants[..], newest.more), (&all.grants[..3], true));
    let moment = ben.granted_at_unix_ms + 1;
    let during = client.history_during(&resource, moment..=moment, 9).await;
    assert_eq!(summary(&during.unwrap()), ["ben expired"]);

    let mut request = v1::HistoryRequest {
        resource: "r".to_owned(),
        page_size: 1,
        ..Default::default()
    };
    let mut locks = LocksClient::new(nodes.raw(0));
    for granted in [again, cleo, ben, anna] {
        let page = locks.history(request.clone()).await.unwrap().into_inner();
        let tokens: Vec<_> = page.grants.iter().map(|grant| grant.token).collect();
        assert_eq!(tokens, [granted.token]);
        request.page_token = page.next_page_token;
    }
    assert_eq!(request.page_token, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_restart_times_are_true_or_marked_as_unknown() {
    let mut nodes = Nodes::prepare(1);
    nodes.set(0, "snapshot-entries", "100");
    nodes.run_all().await;
    let anna = grant(&nodes, "r", "anna", LONG_MS).await;
    eventually("a snapshot contains the grant", TIMEOUT, async || {
        grant(&nodes, "other", "other", LONG_MS).await;
        let status = nodes.client(0).status().await.unwrap();
        (status.snapshot_index >= anna.token.unwrap().index).then_some(())
    })
    .await;
    end(&nodes, "anna", &anna).await;
    let ben = grant(&nodes, "r", "ben", LONG_MS).await;
    end(&nodes, "ben", &ben).await;
    let before = nodes.client(0).history(&resource(), 0, 9).await.unwrap();
    assert_eq!(
        before.grants[1].from,
        GrantStart::At(anna.granted_at_unix_ms)
    );

    nodes.crash(0).await;
    nodes.run(0).await.unwrap();
    nodes.leader().await;
    let after = nodes.client(0).history(&resource(), 0, 9).await.unwrap();
    assert_eq!(summary(&after), ["ben released", "anna released"]);
    assert_eq!(after.grants[0], before.grants[0]);
    assert_eq!(after.grants[1].end, before.grants[1].end);
    let possible = anna.granted_at_unix_ms..=ben.granted_at_unix_ms;
    let from = after.grants[1].from;
    assert!(
        matches!(from, GrantStart::Before(ms) if possible.contains(&ms)),
        "{from:?}"
    );
    assert!(after.complete_since_unix_ms > Some(anna.granted_at_unix_ms));
}
