//! A holder knows how much time it has, and hears in time that its lease runs out.

use std::time::{Duration, Instant};

use fencepost_testing::{proxy::Proxy, waiting::wait_until};
use serde_json::json;

use super::{
    commands::{LONG, unique},
    driver::Driver,
    fixture::{Backend, Fixture, poll},
    language::Language,
    scheduled::{hold, move_maximum},
    trials::meets_deadline,
};

pub(super) const TTL: Duration = Duration::from_secs(6);
pub(super) const NOTICE: Duration = Duration::from_secs(2);

pub(super) async fn time_to_stop(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language).await;
    without_a_network(&fixture).await;
    with_a_maximum(&fixture.driver).await;
    a_notice_that_would_always_come_is_refused(&fixture.driver).await;
    the_notice_precedes_the_next_grant(&fixture, &proxy).await;
    a_notice_is_no_loss(&fixture, &proxy).await;
}

impl Driver {
    pub(super) async fn ask_for_notice(&self, id: &str, notice: Duration) {
        self.send_with("running_out", id, json!({"notice_ms": notice.as_millis()}));
        self.expect(id, "watching").await;
    }

    pub(super) fn notices(&self, id: &str) -> usize {
        self.notifications(id, "running_out").len()
    }

    async fn wait_for_notice(&self, id: &str) {
        wait_until(&format!("{id} runs out"), || self.notices(id) > 0).await;
    }
}

/// A loss leaves no time, and gives the notice too.
pub(super) async fn without_a_network(fixture @ Fixture { driver, .. }: &Fixture<impl Backend>) {
    for op in ["hold", "hold_slot", "hold_all"] {
        let (id, _) = hold(driver, op, json!({})).await;
        driver.ask_for_notice(&id, LONG / 2).await;
        let remaining = driver.remaining(&id).await;
        assert!(
            LONG * 9 / 10 < remaining && remaining <= LONG,
            "{op}: {remaining:?}"
        );
        assert_eq!(driver.notices(&id), 0, "{op}");
        driver.release_held(&id).await;

        let fields = json!({"ttl_ms": 3_000, "wait_ms": LONG.as_millis()});
        let (id, resources) = hold(driver, op, fields).await;
        driver.ask_for_notice(&id, Duration::ZERO).await;
        fixture.revoke(resources.last().unwrap()).await;
        driver.wait_for_notice(&id).await;
        assert_eq!(driver.remaining(&id).await, Duration::ZERO, "{op}");
        driver.release_lost(&id).await;
    }
}

/// The maximum hold limits the time that is left, and the notice moves with it.
pub(super) async fn with_a_maximum(driver: &Driver) {
    let minute = Duration::from_secs(60);
    for op in ["hold", "hold_slot", "hold_all"] {
        let (id, _) = hold(driver, op, json!({"at_most_ms": 600_000})).await;
        let remaining = driver.remaining(&id).await;
        assert!(
            8 * minute < remaining && remaining <= 10 * minute,
            "{op}: {remaining:?}"
        );
        driver.ask_for_notice(&id, 5 * minute).await;
        move_maximum(driver, &id, 300_200);
        driver.expect(&id, "moved").await;
        driver.wait_for_notice(&id).await;
        driver.release_held(&id).await;
    }
    meets_deadline("a move before the notice", async || {
        let (id, _) = hold(driver, "hold", json!({"at_most_ms": 300_700})).await;
        driver.ask_for_notice(&id, 5 * minute).await;
        move_maximum(driver, &id, 600_000);
        driver.expect(&id, "moved").await;
        // The end of a later job shows that the time has passed.
        let (later, _) = hold(driver, "hold", json!({"at_most_ms": 900})).await;
        driver.release_lost(&later).await;
        let notices = driver.notices(&id);
        driver.release_held(&id).await;
        match notices {
            0 => Ok(()),
            _ => Err("the notice came at the earlier maximum".into()),
        }
    })
    .await;
}

async fn a_notice_that_would_always_come_is_refused(driver: &Driver) {
    for op in ["hold", "hold_all"] {
        let (id, _) = hold(driver, op, json!({})).await;
        for notice_ms in [json!(-1), json!((LONG * 2 / 3).as_millis())] {
            driver.send_with("running_out", &id, json!({"notice_ms": notice_ms}));
            driver.expect_invalid(&id, "notice").await;
        }
        driver.release_held(&id).await;
    }
}

async fn the_notice_precedes_the_next_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    meets_deadline("a holder that is cut off", async || {
        let resource = unique("cut-off");
        driver.hold(&resource, TTL).await;
        driver.ask_for_notice(&resource, NOTICE).await;
        // The renewal must move the notice.
        fixture.wait_for_renewal(&resource, 0).await;
        let is_renewed = async || (driver.remaining(&resource).await > TTL * 2 / 3).then_some(());
        poll("the renewal arrives", is_renewed).await;
        proxy.pause();
        let (notified, granted) = tokio::join!(
            async {
                driver.wait_for_notice(&resource).await;
                Instant::now()
            },
            async {
                fixture.take_over(&resource).await;
                Instant::now()
            }
        );
        proxy.resume();
        driver.release_lost(&resource).await;
        assert_eq!(driver.notices(&resource), 1);
        let lead = granted.saturating_duration_since(notified);
        println!("the notice came {lead:?} before the next grant");
        match (NOTICE * 9 / 10..NOTICE * 3 / 2).contains(&lead) {
            true => Ok(()),
            false => Err(format!("the notice came {lead:?} before the next grant")),
        }
    })
    .await;
}

async fn a_notice_is_no_loss(Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    meets_deadline("a short outage", async || {
        let resource = unique("recovered");
        driver.hold(&resource, TTL).await;
        driver.ask_for_notice(&resource, TTL / 2).await;
        proxy.pause();
        driver.wait_for_notice(&resource).await;
        proxy.resume();
        let is_renewed = poll("the lease is renewed or lost", async || {
            let remaining = driver.remaining(&resource).await;
            (remaining.is_zero() || remaining > TTL / 2).then_some(!remaining.is_zero())
        })
        .await;
        let released = driver.release(&resource).await;
        assert_eq!(driver.notices(&resource), 1);
        match is_renewed && released["lost"] == false {
            true => Ok(()),
            false => Err("the lease was lost after its notice".into()),
        }
    })
    .await;
}
