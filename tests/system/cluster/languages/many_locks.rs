//! One client lists, holds and waits for many locks.

use std::time::Duration;

use fencepost_testing::{running::PATIENCE, waiting::eventually};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    commands::{LONG, NO_WAIT, assert_invalid, token, unique},
    driver::Driver,
    fixture::{Backend, Fixture, POLL_PAUSE},
    language::{Language, reserve_all_cores},
    trials::{Trial, meets_deadline},
};

const CLIENT_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) async fn many_locks(language: Language) {
    // This proxy allows 100 calls on a connection.
    let (mut fixture, _proxy) = Fixture::with_single_calls(language).await;
    a_list_has_all_pages_of_its_prefix(&fixture).await;
    waiters_delay_no_other_call(&fixture).await;

    let endpoints = fixture.cluster.endpoints();
    // Closing takes this long in an outage.
    let impatient = language.with_timeout(3 * CLIENT_TIMEOUT);
    fixture.driver = impatient.start(&endpoints).await;
    an_outage_logs_a_few_lines(&mut fixture, language).await;
}

async fn list(driver: &Driver, prefix: &str) -> Value {
    let id = unique("list");
    driver.send_with("list", &id, json!({"prefix": prefix}));
    driver.next(&id).await
}

pub(super) async fn a_list_has_all_pages_of_its_prefix(
    fixture @ Fixture { driver, .. }: &Fixture<impl Backend>,
) {
    assert_eq!(list(driver, "pool/").await["grants"], json!([]));
    driver.hold_many("pool/", 110, LONG).await;
    // UTF-16 would put these two in the opposite order.
    let last = ["pool/\u{FF5E}", "pool/🔒"].map(String::from);
    for resource in ["pool", "pool0", &last[1], &last[0]] {
        fixture.occupy(resource).await;
    }
    let mut expected: Vec<_> = (0..110).map(|n| format!("pool/{n}")).chain(last).collect();
    expected.sort();

    let listed = list(driver, "pool/").await;
    let grants = listed["grants"].as_array().expect("a list of grants");
    let resources: Vec<_> = grants.iter().map(|it| it["resource"].clone()).collect();
    assert_eq!(resources, expected);
    for n in [0, 111] {
        let grant = fixture.wait_for_grant(&expected[n]).await;
        assert_eq!(grants[n]["holder"], grant.holder);
        assert_eq!(token(&grants[n]), grant.token.unwrap().value);
    }
    assert_invalid(&list(driver, &"x".repeat(161)).await, "prefix");
    driver.release("pool/").await;
}

async fn waiters_delay_no_other_call(fixture @ Fixture { driver, .. }: &Fixture) {
    fixture.occupy("busy").await;
    let waiters: Vec<_> = (0..250).map(|_| unique("waiter")).collect();
    for id in &waiters {
        driver.request_as(id, "busy", LONG, LONG);
    }
    fixture.wait_for_waiters("busy", 250).await;
    free_locks_are_granted(driver).await;
    driver.hold("renewed", Duration::from_secs(6)).await;
    fixture.wait_for_renewal("renewed", 0).await;
    driver.release_held("renewed").await;
    fixture.wait_until_free("renewed").await;

    waiters.iter().for_each(|id| driver.send("cancel", id));
    fixture.wait_for_waiters("busy", 0).await;
}

async fn free_locks_are_granted(driver: &Driver) {
    for wait in [NO_WAIT, LONG] {
        let free = unique("free");
        driver.request(&free, LONG, wait);
        driver.expect(&free, "held").await;
        driver.release_held(&free).await;
    }
}

async fn an_outage_logs_a_few_lines(fixture: &mut Fixture, language: Language) {
    let driver = &fixture.driver;
    driver.hold_many("lost/", 100, Duration::from_secs(6)).await;
    fixture.cluster.kill_all();
    let are_lost = async || (driver.losses("lost/") == 100).then_some(());
    eventually("each lease is reported as lost", PATIENCE, are_lost).await;
    driver.send("close", "close");
    driver.expect("close", "closed").await;
    if language.logs_losses() {
        driver.wait_for_warning(" more").await;
    }
    let lines = driver.warnings("lost/");
    assert!(lines <= 15, "{lines} lines name a lease");
}

/// More waiters than a stream and a connection to a node can carry.
pub(super) async fn thousands_of_waiters(language: Language) {
    const COUNT: u64 = 2_800;
    let fixture @ Fixture { driver, .. } = &Fixture::with_nodes(language, 1).await;
    let holder = language.start(&fixture.cluster.endpoints()).await;
    let _cores = reserve_all_cores().await;
    holder.hold_many("part/", COUNT, LONG).await;
    let resources: Vec<_> = (0..COUNT).map(|n| format!("part/{n}")).collect();
    for resource in &resources {
        driver.request(resource, LONG, LONG);
    }
    eventually("all requests wait", PATIENCE, async || {
        sleep(POLL_PAUSE).await;
        (fixture.cluster.status(1).await?.waiting_calls >= COUNT).then_some(())
    })
    .await;
    free_locks_are_granted(driver).await;
    holder.release("part/").await;
    for resource in &resources {
        driver.expect(resource, "held").await;
    }
}

pub(super) async fn closing_with_many_locks(language: Language) {
    let (fixture, proxy) = Fixture::with_proxy(language).await;
    let address = proxy.address().to_string();
    meets_deadline("the releases of a closing client", async || {
        let driver = language.with_timeout(CLIENT_TIMEOUT).start(&address).await;
        let _cores = reserve_all_cores().await;
        let prefix = format!("{}/", unique("closed"));
        // Eight round trips take longer than the client's timeout.
        let numbers = 0..8 * language.releases_at_once();
        let resources: Vec<_> = numbers.map(|n| format!("{prefix}{n}")).collect();
        // On a busy machine, a new process could not start them all within its short timeout.
        for batch in resources.chunks(32) {
            for resource in batch {
                driver.request(resource, LONG, NO_WAIT);
            }
            for resource in batch {
                driver.expect(resource, "held").await;
            }
        }
        proxy.set_delay(Duration::from_millis(300));
        driver.send("close", "close");
        driver.expect("close", "closed").await;
        drop(driver);
        proxy.set_delay(Duration::ZERO);
        nothing_is_held(&fixture, &prefix).await
    })
    .await;
}

async fn nothing_is_held(fixture: &Fixture, prefix: &str) -> Trial {
    let listed = list(&fixture.driver, prefix).await;
    match listed["grants"].as_array().expect("a list of grants").len() {
        0 => Ok(()),
        left => Err(format!("{left} locks are still held")),
    }
}
