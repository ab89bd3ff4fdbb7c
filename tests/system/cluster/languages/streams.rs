//! A client uses `Pipeline` where it works, and depends on it nowhere.

use std::time::Duration;

use fencepost_proto::failure::{Failure, Reason};
use fencepost_testing::{
    nodes::Cluster,
    stream_proxy::{StreamFault, StreamPolicy, StreamProxy},
    waiting::{TIMEOUT, eventually, wait_until},
};
use serde_json::json;
use tokio::time::sleep;
use tonic::Code;

use super::{
    commands::{LONG, NO_WAIT, token, unique},
    driver::Driver,
    fixture::Fixture,
    language::{GO, Language, PYTHON, RUST},
    trials::{Trial, meets_deadline},
};

const SHORT_TTL: Duration = Duration::from_secs(2);

/// A client may have a stream only while it is busy. The driver is kept busy for this long at a time.
const BURST: Duration = Duration::from_millis(300);

pub(super) async fn streams(language: Language) {
    let mut cluster = Cluster::new(1).await;
    let proxy = StreamProxy::start(cluster.layout.client_address(1)).await;
    let address = proxy.address().to_string();
    cluster.set_flag("advertise", &address);
    let mut fixture = Fixture::new(language.with_single_calls(true), &address, cluster).await;
    the_setting_prevents_streams(&fixture, &proxy).await;

    proxy.set_policy(StreamPolicy::Refuse(Code::Unimplemented));
    fixture.driver = language.with_single_calls(false).start(&address).await;
    single_calls_replace_the_stream(&fixture, &proxy, 0).await;

    proxy.set_policy(StreamPolicy::Forward);
    a_grant_on_a_cut_stream_is_replayed(&fixture, &proxy).await;
    a_cancelled_waiter_leaves_the_queue(&fixture, &proxy).await;
    a_waiter_on_a_cut_stream_keeps_its_position(&fixture, &proxy).await;
    if language.name != GO.name {
        claims_use_the_stream(&fixture, &proxy).await;
    }
    if ![RUST.name, PYTHON.name].contains(&language.name) {
        other_renewals_avoid_the_stream(&fixture, &proxy).await;
    }
    a_lease_survives_a_stalled_stream(&fixture, &proxy).await;
    a_busy_stream_ends_after_goaway(&fixture, &proxy).await;

    let streams = proxy.traffic().streams;
    proxy.set_policy(StreamPolicy::BufferResponses);
    proxy.inject(StreamFault::Reset);
    single_calls_replace_the_stream(&fixture, &proxy, streams).await;
}

/// Waits until the driver is busy on a stream, which its next operation should then use too. Returns the id of the
/// `cycle` that keeps it busy.
pub(super) async fn use_stream(driver: &Driver, proxy: &StreamProxy) -> String {
    let before = proxy.traffic().operations;
    let is_used = || proxy.traffic().operations > before;
    burst_until("a hold uses a stream", driver, is_used).await
}

/// Repeats bursts, and returns the id of the one during which the condition became true.
async fn burst_until(what: &str, driver: &Driver, condition: impl Fn() -> bool) -> String {
    eventually(what, TIMEOUT, async || {
        let id = start_burst(driver);
        tokio::select! {
            biased;
            () = wait_until(what, &condition) => return Some(id),
            _ = driver.expect(&id, "cycled") => {}
        }
        sleep(BURST).await;
        None
    })
    .await
}

fn start_burst(driver: &Driver) -> String {
    let id = unique("burst");
    let fields =
        json!({"prefix": format!("{id}/"), "holders": 8, "duration_ms": BURST.as_millis()});
    driver.send_with("cycle", &id, fields);
    id
}

/// Fails if the client had already left its stream when it asked for `resource`.
fn was_streamed(proxy: &StreamProxy, resource: &str) -> Trial {
    match proxy.has_streamed(resource) {
        true => Ok(()),
        false => Err(format!("{resource} was requested by a single call")),
    }
}

/// Like [`Fixture::enqueue`], while a stream is in use.
async fn enqueue_on_stream(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &StreamProxy,
) -> String {
    let resource = unique("awaited");
    fixture.occupy(&resource).await;
    let burst = use_stream(driver, proxy).await;
    driver.request(&resource, LONG, LONG);
    fixture.wait_for_waiters(&resource, 1).await;
    driver.expect(&burst, "cycled").await;
    resource
}

/// Runs `step` while the driver holds a short lease, which must then outlast its TTL.
async fn lease_survives(driver: &Driver, step: impl Future<Output = ()>) -> Trial {
    let resource = unique("short");
    driver.hold(&resource, SHORT_TTL).await;
    tokio::join!(step, sleep(SHORT_TTL));
    match driver.release(&resource).await["lost"] == false {
        true => Ok(()),
        false => Err("the lease was lost".into()),
    }
}

async fn the_setting_prevents_streams(Fixture { driver, .. }: &Fixture, proxy: &StreamProxy) {
    driver.expect(&start_burst(driver), "cycled").await;
    let traffic = proxy.traffic();
    assert!(traffic.single_calls > 0, "{traffic:?}");
    assert_eq!(traffic.streams, 0);
}

/// The streams after the first `streams` do not work.
async fn single_calls_replace_the_stream(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &StreamProxy,
    streams: usize,
) {
    let has_tried = || proxy.traffic().streams > streams;
    let burst = burst_until("the client tries a stream", driver, has_tried).await;
    let operations = proxy.traffic().operations;
    meets_deadline("no streams", async || {
        let other_holds = async {
            let awaited = fixture.enqueue("awaited").await;
            fixture.vacate(&awaited).await;
            fixture.expect_claimed(&awaited).await;
        };
        lease_survives(driver, other_holds).await
    })
    .await;
    driver.expect(&burst, "cycled").await;
    let sent = proxy.traffic().operations - operations;
    assert_eq!(sent, 0, "operations on a stream that has never responded");
}

/// The status of the stream claims that nothing has happened, and that no retry can help.
async fn a_grant_on_a_cut_stream_is_replayed(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &StreamProxy,
) {
    meets_deadline("a stream cut after a grant", async || {
        let resource = unique("replayed");
        let burst = use_stream(driver, proxy).await;
        proxy.inject(StreamFault::HoldResponses);
        driver.request(&resource, LONG, NO_WAIT);
        let issued = fixture.wait_for_token(&resource).await;
        let status = Failure::new(Reason::PermissionDenied, "the stream ends").into_status();
        proxy.inject(StreamFault::End(status));
        let held = driver.expect(&resource, "held").await;
        assert_eq!(token(&held), issued, "the retry had a new request id");
        assert_eq!(fixture.wait_for_token(&resource).await, issued);
        driver.release_held(&resource).await;
        fixture.wait_until_free(&resource).await;
        driver.expect(&burst, "cycled").await;
        was_streamed(proxy, &resource)
    })
    .await;
}

async fn a_cancelled_waiter_leaves_the_queue(
    fixture @ Fixture { driver, .. }: &Fixture,
    proxy: &StreamProxy,
) {
    meets_deadline("a cancelled waiter on a stream", async || {
        let resource = enqueue_on_stream(fixture, proxy).await;
        driver.send("cancel", &resource);
        driver.expect_cancelled(&resource).await;
        fixture.wait_for_waiters(&resource, 0).await;
        let events = fixture.events(&resource);
        let is_detached = events.iter().any(|event| event.how == "detached");
        fixture.vacate(&resource).await;
        assert_eq!(fixture.inspect(&resource).await.grant, None);
        match is_detached {
            true => Err("the waiter was not withdrawn".into()),
            false => was_streamed(proxy, &resource),
        }
    })
    .await;
}

async fn a_waiter_on_a_cut_stream_keeps_its_position(fixture: &Fixture, proxy: &StreamProxy) {
    let requests = || proxy.traffic().single_calls + proxy.traffic().operations;
    meets_deadline("a waiter on a cut stream", async || {
        let resource = enqueue_on_stream(fixture, proxy).await;
        let trial = was_streamed(proxy, &resource);
        let before = requests();
        proxy.inject(StreamFault::Reset);
        if trial.is_ok() {
            wait_until("the waiter retries", || requests() > before).await;
        }
        fixture.vacate(&resource).await;
        fixture.expect_claimed(&resource).await;
        trial.and(fixture.kept_position(&resource))
    })
    .await;
}

async fn claims_use_the_stream(Fixture { driver, .. }: &Fixture, proxy: &StreamProxy) {
    meets_deadline("claims on a stream", async || {
        let burst = use_stream(driver, proxy).await;
        let id = unique("contended");
        let fields = json!({
            "prefix": format!("{id}/"),
            "holders": 4,
            "shared": true,
            "wait_ms": LONG.as_millis(),
            "duration_ms": BURST.as_millis(),
        });
        let before = proxy.traffic().renewal_operations;
        driver.send_with("cycle", &id, fields);
        driver.expect(&id, "cycled").await;
        driver.expect(&burst, "cycled").await;
        match proxy.traffic().renewal_operations > before {
            true => Ok(()),
            false => Err("all claims were single calls".into()),
        }
    })
    .await;
}

async fn other_renewals_avoid_the_stream(Fixture { driver, .. }: &Fixture, proxy: &StreamProxy) {
    meets_deadline("renewals beside a stream", async || {
        let before = proxy.traffic().renewal_operations;
        let bursts = async {
            for _ in 0..SHORT_TTL.as_millis() / BURST.as_millis() {
                let burst = use_stream(driver, proxy).await;
                driver.expect(&burst, "cycled").await;
            }
        };
        lease_survives(driver, bursts).await?;
        // A grant that comes late needs a claim.
        match proxy.traffic().renewal_operations - before {
            0 => Ok(()),
            sent => Err(format!("a stream has carried {sent} renewals")),
        }
    })
    .await;
}

async fn a_lease_survives_a_stalled_stream(Fixture { driver, .. }: &Fixture, proxy: &StreamProxy) {
    meets_deadline("a stalled stream", async || {
        // After this, the client has no pause left that could keep it off a stream until the renewal.
        driver
            .expect(&use_stream(driver, proxy).await, "cycled")
            .await;
        lease_survives(driver, async {
            let burst = use_stream(driver, proxy).await;
            proxy.inject(StreamFault::Stall);
            driver.expect(&burst, "cycled").await;
        })
        .await
    })
    .await;
}

async fn a_busy_stream_ends_after_goaway(Fixture { driver, .. }: &Fixture, proxy: &StreamProxy) {
    let burst = use_stream(driver, proxy).await;
    proxy.reload();
    driver.expect(&burst, "cycled").await;
    eventually("the old connection ends", TIMEOUT, async || {
        let resource = unique("busy");
        driver.hold(&resource, LONG).await;
        driver.release_held(&resource).await;
        sleep(BURST).await;
        (proxy.traffic().draining == 0).then_some(())
    })
    .await;
    let burst = use_stream(driver, proxy).await;
    driver.expect(&burst, "cycled").await;
}
