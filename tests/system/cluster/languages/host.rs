//! Leases survive what happens in the application and on its machine.

use std::time::Duration;

use fencepost_testing::proxy::Proxy;
use serde_json::json;

use super::{
    commands::unique,
    fixture::Fixture,
    language::{Language, reserve_core},
    trials::meets_deadline,
};

pub(super) async fn busy_host(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language).await;
    forgotten_connections_are_replaced(&fixture, &proxy).await;
    a_burst_starves_no_renewal(&fixture).await;
}

async fn forgotten_connections_are_replaced(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    meets_deadline("a NAT that forgets", async || {
        let held = unique("held");
        let awaited = fixture.enqueue("awaited").await;
        driver.hold(&held, Duration::from_secs(6)).await;
        proxy.forget_connections();
        let renewals = async || Some(fixture.inspect(&held).await.grant?.renewals);
        let before = renewals().await.unwrap_or_default();
        let survives = fixture.call(
            "a renewal or the end of the lease",
            async |_| match renewals().await {
                Some(count) => (count > before).then_some(true),
                None => Some(false),
            },
        );
        let survives = survives.await;
        fixture.vacate(&awaited).await;
        fixture.expect_claimed(&awaited).await;
        match driver.release(&held).await["lost"] == false && survives {
            true => Ok(()),
            false => Err("the lease was lost".into()),
        }
    })
    .await;
}

async fn a_burst_starves_no_renewal(Fixture { driver, .. }: &Fixture) {
    let _core = reserve_core().await;
    meets_deadline("a burst", async || {
        let (held, burst) = (unique("held"), unique("burst"));
        driver.hold(&held, Duration::from_secs(3)).await;
        let fields = json!({"prefix": format!("{burst}/"), "holders": 1_000, "duration_ms": 1_500});
        driver.send_with("cycle", &burst, fields);
        let end = driver.next(&burst).await;
        let released = driver.release(&held).await;
        match end["event"] == "cycled" && released["lost"] == false {
            true => Ok(()),
            false => Err(format!("{end}, {released}")),
        }
    })
    .await;
}
