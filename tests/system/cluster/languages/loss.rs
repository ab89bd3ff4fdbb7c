//! A holder learns that it has lost its lock.

use std::time::{Duration, Instant};

use fencepost_testing::proxy::{Direction, Proxy};
use tokio::time::{sleep, timeout};

use super::{
    commands::{NO_WAIT, unique},
    fixture::Fixture,
    language::Language,
    trials::{Trial, meets_deadline},
};

const SHORT_TTL: Duration = Duration::from_secs(2);

pub(super) async fn lost_locks(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language).await;
    the_next_renewal_reports_a_revocation(&fixture).await;
    a_stopped_process_loses_its_lock_and_waits_again(&fixture).await;
    the_loss_precedes_the_next_grant(&fixture, &proxy).await;
    delayed_responses_extend_no_lease(&fixture, &proxy).await;
}

async fn the_next_renewal_reports_a_revocation(fixture @ Fixture { driver, .. }: &Fixture) {
    let ttl = Duration::from_secs(3);
    meets_deadline("a revocation", async || {
        let (resource, started) = (unique("revoked"), Instant::now());
        driver.hold(&resource, ttl).await;
        fixture.revoke(&resource).await;
        driver.release_lost(&resource).await;
        match started.elapsed() < ttl * 9 / 10 {
            true => Ok(()),
            false => Err("the holder noticed it only at its deadline".into()),
        }
    })
    .await;
}

async fn a_stopped_process_loses_its_lock_and_waits_again(
    fixture @ Fixture { driver, .. }: &Fixture,
) {
    let awaited = fixture.enqueue("missed").await;
    driver.hold("stopped", SHORT_TTL).await;
    driver.process.pause_and_wait();
    // The waiter is granted the resource, and this grant expires unclaimed.
    fixture.vacate(&awaited).await;
    fixture.wait_until_free("stopped").await;
    fixture.wait_until_free(&awaited).await;
    let successor = fixture.occupy("stopped").await;

    // The check is the first thing that the process does, possibly before its timers run.
    driver.send("check", "stopped");
    driver.process.resume();
    assert_eq!(driver.expect("stopped", "checked").await["ok"], false);
    driver.release_lost("stopped").await;
    assert_eq!(fixture.wait_for_token("stopped").await, successor);
    fixture.expect_claimed(&awaited).await;
}

async fn the_loss_precedes_the_next_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    meets_deadline("a silent node", async || {
        let resource = unique("cut-off");
        driver.hold(&resource, SHORT_TTL).await;
        proxy.pause();
        let trial = is_lost_at_the_next_grant(fixture, &resource).await;
        proxy.resume();
        driver.release_lost(&resource).await;
        trial
    })
    .await;
}

/// The last responses that a client receives are a late `renewed` and a late `granted`. If it counts a lease from its
/// response, it relies on it for half a second too long.
pub(super) async fn delayed_responses_extend_no_lease(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    // The shortest TTL with which a renewal may take a full second.
    let ttl = Duration::from_secs(6);
    proxy.set_delay(Duration::from_millis(100));
    meets_deadline("delayed responses", async || {
        let (renewed, granted) = (unique("renewed"), unique("granted"));
        driver.hold(&renewed, ttl).await;
        // Until shortly before the renewal: a client may give up a connection that is silent for long.
        sleep(ttl / 4).await;
        proxy.hold(Direction::Responses);
        if timeout(ttl / 3, fixture.wait_for_renewal(&renewed, 0))
            .await
            .is_err()
        {
            proxy.resume();
            driver.release(&renewed).await;
            return Err("no renewal came after a third of the TTL".into());
        }
        driver.request(&granted, ttl, NO_WAIT);
        sleep(Duration::from_millis(600)).await;
        proxy.resume();
        driver.expect(&granted, "held").await;
        proxy.pause();
        let (first, second) = tokio::join!(
            is_lost_at_the_next_grant(fixture, &renewed),
            is_lost_at_the_next_grant(fixture, &granted),
        );
        proxy.resume();
        tokio::join!(driver.release_lost(&renewed), driver.release_lost(&granted));
        first.and(second)
    })
    .await;
}

/// A stalled process sends its notification late. Its check reads the clock, and has no such excuse.
async fn is_lost_at_the_next_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    resource: &str,
) -> Trial {
    fixture.take_over(resource).await;
    let losses = driver.losses(resource);
    assert!(
        !driver.check(resource).await,
        "{resource} passes its check after the next grant"
    );
    match losses {
        0 => Err(format!(
            "{resource} was reported as lost only after the next grant"
        )),
        _ => Ok(()),
    }
}
