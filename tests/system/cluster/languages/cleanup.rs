//! A lock that is not in use does not stay locked, and its caller does not wait for that.

use std::time::{Duration, Instant};

use fencepost_testing::proxy::Proxy;
use serde_json::json;
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, unique},
    fixture::Fixture,
    language::Language,
    network::hold_responses,
    trials::meets_deadline,
};

const CLIENT_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn cleanup(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language.with_timeout(CLIENT_TIMEOUT)).await;
    a_caller_that_cancels_waits_for_no_node(&fixture, &proxy).await;
    cleanup_outlasts_an_outage(&fixture, &proxy).await;
    closing_in_an_outage_names_the_resource(&fixture, &proxy).await;
}

async fn a_caller_that_cancels_waits_for_no_node(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    meets_deadline("cancellations at a silent node", async || {
        let held = unique("held");
        driver.hold(&held, LONG).await;
        let awaited = fixture.enqueue("awaited").await;
        proxy.pause();
        let started = Instant::now();
        for id in [&held, &awaited] {
            driver.send("cancel", id);
        }
        for id in [&held, &awaited] {
            driver.expect(id, "cancelled").await;
        }
        let elapsed = started.elapsed();
        proxy.heal();
        fixture.wait_until_free(&held).await;
        match elapsed < CLIENT_TIMEOUT * 3 / 4 {
            true => Ok(()),
            false => Err(format!("the caller waited for {elapsed:?}")),
        }
    })
    .await;
}

async fn cleanup_outlasts_an_outage(fixture @ Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    let held = ["released", "job"];
    driver.hold("released", LONG).await;
    let fields = json!({"resource": "job", "ttl_ms": LONG.as_millis(), "wait_ms": LONG.as_millis(), "at_least_ms": 600_000});
    driver.send_with("hold", "job", fields);
    driver.expect("job", "held").await;
    hold_responses(fixture, proxy).await;
    driver.request("unanswered", LONG, NO_WAIT);
    fixture.wait_for_grant("unanswered").await;
    proxy.cut();
    held.iter().for_each(|id| driver.send("release", id));
    for id in &held {
        assert_eq!(driver.expect(id, "released").await["lost"], false);
    }
    let error = driver.expect_error("unanswered", "failed").await;
    assert_eq!(error["effect"], true, "{error}");
    // A client that tries for one more timeout has stopped by then.
    sleep(CLIENT_TIMEOUT * 5 / 4).await;
    proxy.heal();
    fixture.wait_until_free("released").await;
    fixture.wait_until_free("unanswered").await;
    fixture.wait_for_renewal("job", 0).await;
    let rest = fixture.wait_for_grant("job").await.ttl_ms;
    assert!(
        (500_000..598_000).contains(&rest),
        "the last TTL is {rest} ms"
    );
}

async fn closing_in_an_outage_names_the_resource(Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    driver.hold("left/behind", LONG).await;
    proxy.cut();
    driver.send("close", "close");
    driver.expect("close", "closed").await;
    driver.wait_for_warning("left/behind").await;
}
