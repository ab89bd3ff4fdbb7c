//! Lost responses, broken connections and a slow link between a client and one node.

use std::time::Duration;

use fencepost_testing::{
    nodes::Cluster,
    proxy::{Direction, Proxy},
    stream_proxy::StreamProxy,
    waiting::{TIMEOUT, eventually},
};
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, token},
    fixture::Fixture,
    language::Language,
    streams::use_stream,
    trials::meets_deadline,
};

/// Longer than the 2 s for which the cluster keeps a waiter without a call.
const OBSERVATION: Duration = Duration::from_millis(2_500);

pub(super) async fn bad_network(language: Language) {
    let mut cluster = Cluster::new(1).await;
    let streams = StreamProxy::start(cluster.layout.client_address(1)).await;
    let proxy = Proxy::start(streams.address());
    let address = proxy.address().to_string();
    cluster.set_flag("advertise", &address);
    let fixture = Fixture::new(language, &address, cluster).await;
    // After a broken connection, a client would make single calls for a while.
    let hold_responses = async || {
        if language.uses_streams() {
            use_stream(&fixture.driver, &streams).await;
            proxy.hold(Direction::Responses);
        } else {
            hold_responses(&fixture, &proxy).await;
        }
    };
    a_lost_grant_is_replayed(&fixture, &proxy, &hold_responses).await;
    a_cancelled_request_releases_its_lost_grant(&fixture, &proxy, &hold_responses).await;
    a_repeated_release_is_no_loss(&fixture, &proxy, &hold_responses).await;
    waiting_writes_no_log_entries(&fixture).await;
    a_detached_waiter_joins_the_queue_again(&fixture, &proxy).await;
    a_waiter_keeps_its_position_on_a_slow_link(&fixture, &proxy).await;
}

/// Holds the responses of a connection that is known to work.
pub(super) async fn hold_responses(fixture: &Fixture, proxy: &Proxy) {
    fixture.driver.inspect("connected").await;
    proxy.hold(Direction::Responses);
}

async fn a_lost_grant_is_replayed(
    fixture: &Fixture,
    proxy: &Proxy,
    hold_responses: impl AsyncFn(),
) {
    hold_responses().await;
    fixture.driver.request("replayed", LONG, NO_WAIT);
    let issued = fixture.wait_for_token("replayed").await;
    proxy.heal();
    let held = fixture.driver.expect("replayed", "held").await;
    assert_eq!(token(&held), issued, "the retry had a new request id");
    let renewals = fixture.wait_for_grant("replayed").await.renewals;
    assert!(renewals > 0, "a replayed grant is held without a renewal");
}

async fn a_cancelled_request_releases_its_lost_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
    hold_responses: impl AsyncFn(),
) {
    hold_responses().await;
    driver.request("cancelled", LONG, NO_WAIT);
    fixture.wait_for_grant("cancelled").await;
    driver.send("cancel", "cancelled");
    proxy.heal();
    driver.expect_cancelled("cancelled").await;
    fixture.wait_until_free("cancelled").await;
}

async fn a_repeated_release_is_no_loss(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
    hold_responses: impl AsyncFn(),
) {
    driver.hold("released", LONG).await;
    hold_responses().await;
    driver.send("release", "released");
    fixture.wait_until_free("released").await;
    proxy.heal();
    assert_eq!(driver.expect("released", "released").await["lost"], false);
}

/// A client that repeats its Acquire to stay in the queue is never quiet for this long.
async fn waiting_writes_no_log_entries(fixture: &Fixture) {
    let resource = fixture.enqueue("quiet").await;
    eventually("a waiter writes no log entries", TIMEOUT, async || {
        let before = fixture.inspect(&resource).await.header?.applied_index;
        sleep(OBSERVATION).await;
        let after = fixture.inspect(&resource).await;
        (after.queue == 1 && after.header?.applied_index == before).then_some(())
    })
    .await;
    fixture.vacate(&resource).await;
    fixture.expect_claimed(&resource).await;
}

async fn a_detached_waiter_joins_the_queue_again(fixture: &Fixture, proxy: &Proxy) {
    let resource = fixture.enqueue("detached").await;
    proxy.cut();
    fixture.wait_for_waiters(&resource, 0).await;
    proxy.heal();
    fixture.wait_for_waiters(&resource, 1).await;
    fixture.vacate(&resource).await;
    fixture.expect_claimed(&resource).await;
}

/// A round trip takes longer than the first timeouts of a probe and of a first renewal, so these must grow.
async fn a_waiter_keeps_its_position_on_a_slow_link(fixture: &Fixture, proxy: &Proxy) {
    proxy.set_delay(Duration::from_millis(275));
    meets_deadline("a slow link", async || {
        let resource = fixture.enqueue("slow").await;
        sleep(OBSERVATION).await;
        fixture.vacate(&resource).await;
        fixture.expect_claimed(&resource).await;
        fixture.kept_position(&resource)
    })
    .await;
}
