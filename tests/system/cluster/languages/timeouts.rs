//! One hold has a shorter timeout than its client.

use std::time::{Duration, Instant};

use fencepost_testing::nodes::Cluster;
use futures_util::future::join_all;
use serde_json::json;

use super::{
    commands::{KEEP, LONG, unique},
    driver::Driver,
    language::{Language, reserve_core},
    trials::{Trial, meets_deadline},
};

/// Both the wait and the timeout of the holds.
const SECOND: Duration = Duration::from_secs(1);
const PROMISED: Duration = Duration::from_secs(3);

pub(super) async fn timeout_of_one_hold(language: Language) {
    let mut cluster = Cluster::new(1).await;
    cluster.start_and_wait().await;
    let core = reserve_core().await;
    let mut command = language.with_timeout(LONG).command(&cluster.endpoints());
    let driver = &Driver::start(&mut command).await;

    // The client has not seen the cluster yet. It is still loading its code, so it only must return.
    cluster.process(1).pause_and_wait();
    driver.request("patient", LONG, LONG);
    drop(core);
    let ticket = r#"{"resource":"r","holder":"h","token":"1","issuer":"fencepost"}"#;
    new_holds_fail(driver, ticket).await;
    cluster.process(1).resume();
    driver.expect("patient", "held").await;

    meets_deadline("a frozen node", async || {
        let freeze = async || cluster.process(1).pause_and_wait();
        let trial = all_calls_return(driver, freeze).await;
        cluster.process(1).resume();
        trial
    })
    .await;
    meets_deadline("a stopped node", async || {
        let trial = all_calls_return(driver, async || cluster.kill(1)).await;
        cluster.start_and_wait().await;
        trial
    })
    .await;
}

/// Starts a hold of any kind, and returns its id.
fn request(driver: &Driver, op: &str, wait: Duration) -> String {
    let id = unique("limited");
    let fields = json!({
        "resource": id, "resources": [id, unique("limited")], "slots": 2,
        "ttl_ms": LONG.as_millis(), "wait_ms": wait.as_millis(), "timeout_ms": SECOND.as_millis(),
    });
    driver.send_with(op, &id, fields);
    id
}

async fn new_holds_fail(driver: &Driver, ticket: &str) {
    let mut ids =
        Vec::from(["hold", "hold_slot", "hold_all"].map(|op| request(driver, op, SECOND)));
    let id = unique("resume");
    let fields =
        json!({"ticket": ticket, "ttl_ms": LONG.as_millis(), "timeout_ms": SECOND.as_millis()});
    driver.send_with("resume", &id, fields);
    ids.push(id);
    for id in &ids {
        driver.expect_failure(id, true).await;
    }
}

pub(super) async fn all_calls_return(driver: &Driver, stop_node: impl AsyncFnOnce()) -> Trial {
    let ticket = driver.new_ticket(&unique("ticket")).await;
    let ids = ["hold", "hold", "hold_slot", "hold_all"].map(|op| request(driver, op, LONG));
    for id in &ids {
        let event = driver.next(id).await;
        if event["event"] == "error" {
            return Err(format!("a hold has failed before the outage: {event}"));
        }
    }
    let [detached, released @ ..] = &ids;
    stop_node().await;
    let started = Instant::now();
    let (detach, ..) = tokio::join!(
        driver.try_detach(detached, KEEP),
        join_all(released.iter().map(|id| driver.release(id))),
        new_holds_fail(driver, &ticket),
    );
    detach.unwrap_err();
    match started.elapsed() {
        elapsed if elapsed < PROMISED => Ok(()),
        elapsed => Err(format!("the callers waited for {elapsed:?}")),
    }
}
