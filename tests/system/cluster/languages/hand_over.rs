//! With a TTL of 2 s, a grant from the queue needs no claim, unless it arrives late.
//!
//! The proxy holds the client's requests when the grant arrives. So a client that starts its work has not renewed.

use std::time::Duration;

use fencepost_testing::{
    proxy::{Direction, Proxy},
    waiting::{TIMEOUT, eventually},
};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{
    commands::{LONG, token, unique},
    fixture::Fixture,
    language::Language,
    trials::{Trial, meets_deadline},
};

const TTL: Duration = Duration::from_secs(2);

/// Longer than the margin of a deadline, so that a lease which counts from a later moment outlasts the right one.
const WAIT: Duration = Duration::from_millis(200);

pub(super) async fn hand_over(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language).await;
    a_prompt_grant_counts_from_the_first_attempt(&fixture, &proxy).await;
    a_late_grant_is_claimed(&fixture, &proxy).await;
    a_late_grant_that_expires_is_never_used(&fixture, &proxy).await;
}

/// Returns a resource that the driver waits for, and a time at which it had sent its first attempt.
async fn enqueue(fixture: &Fixture) -> (String, Instant) {
    let resource = unique("hot");
    fixture.occupy(&resource).await;
    fixture.driver.request(&resource, TTL, LONG);
    fixture.wait_for_waiters(&resource, 1).await;
    (resource, Instant::now())
}

pub(super) async fn a_prompt_grant_counts_from_the_first_attempt(fixture: &Fixture, proxy: &Proxy) {
    for has_retry in [false, true] {
        let trial = async || prompt_grant(fixture, proxy, has_retry).await;
        meets_deadline("a prompt grant", trial).await;
    }
}

async fn prompt_grant(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
    has_retry: bool,
) -> Trial {
    let (resource, queued) = enqueue(fixture).await;
    sleep_until(queued + WAIT).await;
    if has_retry {
        let index = async || Some(fixture.inspect(&resource).await.header?.applied_index);
        let before = index().await;
        proxy.disconnect();
        eventually("the waiter retries", TIMEOUT, async || {
            (index().await > before).then_some(())
        })
        .await;
    }
    proxy.hold(Direction::Requests);
    // After a stall, the waiter may have started again with a new request.
    let is_in_time = queued.elapsed() < TTL / 3;
    fixture.vacate(&resource).await;
    let held = timeout(TTL / 2, driver.expect(&resource, "held")).await;
    if held.is_ok() && is_in_time {
        sleep_until(queued + TTL).await;
        assert!(
            !driver.check(&resource).await,
            "{resource} passes its check a TTL after the first attempt"
        );
        proxy.resume();
        driver.release_lost(&resource).await;
        return Ok(());
    }
    proxy.resume();
    if held.is_err() {
        driver.expect(&resource, "held").await;
    }
    driver.release(&resource).await;
    let waited = queued.elapsed();
    Err(format!(
        "the work did not start without a renewal (in time: {is_in_time}, after {waited:?})"
    ))
}

/// Makes a grant at once, and delivers it after a third of the TTL. Returns its resource and its token.
async fn deliver_late(fixture: &Fixture, proxy: &Proxy) -> (String, u64) {
    let (resource, queued) = enqueue(fixture).await;
    proxy.hold(Direction::Responses);
    fixture.vacate(&resource).await;
    let issued = fixture.wait_for_token(&resource).await;
    sleep_until(queued + TTL / 3 + Duration::from_millis(10)).await;
    proxy.hold(Direction::Requests);
    proxy.release(Direction::Responses);
    (resource, issued)
}

async fn assert_no_work_until(fixture: &Fixture, resource: &str, end: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        event = fixture.driver.next(resource) => panic!("a late grant was used without a renewal: {event}"),
        () = end => {}
    }
}

async fn a_late_grant_is_claimed(fixture @ Fixture { driver, .. }: &Fixture, proxy: &Proxy) {
    meets_deadline("a late grant", async || {
        let (resource, issued) = deliver_late(fixture, proxy).await;
        assert_no_work_until(fixture, &resource, sleep(WAIT)).await;
        proxy.resume();
        let held = driver.expect(&resource, "held").await;
        driver.release(&resource).await;
        match token(&held) == issued {
            true => Ok(()),
            false => Err("the waiter did not claim its grant".into()),
        }
    })
    .await;
}

async fn a_late_grant_that_expires_is_never_used(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &Proxy,
) {
    let (resource, issued) = deliver_late(fixture, proxy).await;
    assert_no_work_until(fixture, &resource, fixture.wait_until_free(&resource)).await;
    proxy.resume();
    let held = driver.expect(&resource, "held").await;
    assert!(token(&held) > issued, "an expired grant is used: {held}");
    driver.release(&resource).await;
}
