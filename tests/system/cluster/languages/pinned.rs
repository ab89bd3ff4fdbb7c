//! A client with a configured cluster id, whose endpoints lead to a second cluster for a while.

use std::time::Duration;

use fencepost_testing::waiting::{TIMEOUT, eventually, wait_until};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    commands::{LONG, unique},
    driver::Driver,
    fake_nodes::Nodes,
    fixture::POLL_PAUSE,
    language::{Language, start_warm},
    trials::meets_deadline,
};

/// The ids of the two clusters.
const OWN: u128 = 1;
const OTHER: u128 = 2;

/// Longer than a client trusts the last response of another cluster.
const CONFLICT_AGE: Duration = Duration::from_millis(1_200);

/// The first renewal comes after 5 s, and leaves 10 s for the client to meet the other cluster and to return.
const TTL: Duration = Duration::from_secs(15);

pub(super) async fn pinned_client_recovers(language: Language) {
    let nodes = &Nodes::start(2).await;
    let mut command = language.command(&nodes.endpoints());
    let driver = &start_warm(command.env("FENCEPOST_CLUSTER_ID", format!("{OWN:032x}"))).await;
    let set_cluster = |node: usize, id| nodes.fakes[node].configure(|node| node.cluster = id);

    (0..2).for_each(|node| set_cluster(node, OTHER));
    wait_for_refusal(driver).await;
    assert_stays_refused(driver, nodes).await;
    (0..2).for_each(|node| set_cluster(node, OWN));
    sleep(CONFLICT_AGE).await;
    driver.inspect("the first call after the return").await;

    for is_frozen in [false, true] {
        (0..2).for_each(|node| set_cluster(node, OTHER));
        wait_for_refusal(driver).await;
        assert_stays_refused(driver, nodes).await;
        set_cluster(0, OWN);
        if language.skips_other_clusters() {
            sleep(CONFLICT_AGE).await;
            driver.inspect("beside the other cluster").await;
        } else {
            assert_stays_refused(driver, nodes).await;
        }
        match is_frozen {
            true => nodes.proxies[1].pause(),
            false => nodes.proxies[1].cut(),
        }
        sleep(CONFLICT_AGE).await;
        let resource = unique("job");
        driver.hold(&resource, LONG).await;
        driver.release_held(&resource).await;
        set_cluster(1, OWN);
        nodes.proxies[1].resume();
        nodes.proxies[1].heal();
        nodes.move_calls(driver, 1).await;
    }

    // The other cluster keeps running, and the connections to it stay open.
    (0..2).for_each(|node| set_cluster(node, OTHER));
    wait_for_refusal(driver).await;
    assert_stays_refused(driver, nodes).await;
    let own = Nodes::start(1).await;
    for proxy in &nodes.proxies {
        proxy.redirect(&own.fakes[0].address);
    }
    wait_for_new_connection(driver).await;

    for (node, proxy) in nodes.proxies.iter().enumerate() {
        set_cluster(node, OWN);
        proxy.redirect(&nodes.fakes[node].address);
        proxy.disconnect();
    }
    wait_for_new_connection(driver).await;
    assert_holder_recovers(driver, nodes).await;
}

/// The client makes no call but renewals, so these must replace the connections to the other cluster.
async fn assert_holder_recovers(driver: &Driver, nodes: &Nodes) {
    let resource = unique("job");
    driver.hold(&resource, TTL).await;
    for fake in &nodes.fakes {
        fake.configure(|node| node.cluster = OTHER);
    }
    let renewals = |node: usize| nodes.fakes[node].count("renew");
    let before = [0, 1].map(renewals);
    wait_until("each endpoint gets a renewal", || {
        (0..2).all(|node| renewals(node) > before[node])
    })
    .await;
    let own = Nodes::start(1).await;
    for proxy in &nodes.proxies {
        proxy.redirect(&own.fakes[0].address);
    }
    eventually("the lease is renewed", TIMEOUT, async || {
        sleep(POLL_PAUSE).await;
        assert_eq!(driver.losses(&resource), 0, "the lock was lost");
        (driver.remaining(&resource).await > TTL * 3 / 4).then_some(())
    })
    .await;
    driver.release_held(&resource).await;
}

async fn wait_for_new_connection(driver: &Driver) {
    eventually("the client uses a new connection", TIMEOUT, async || {
        sleep(POLL_PAUSE).await;
        (inspect(driver).await["event"] == "inspected").then_some(())
    })
    .await;
}

async fn inspect(driver: &Driver) -> Value {
    let id = unique("inspect");
    driver.send_with("inspect", &id, json!({"resource": "any"}));
    driver.next(&id).await
}

fn is_refusal(event: &Value) -> bool {
    let names_other = event["message"]
        .to_string()
        .contains(&format!("{OTHER:032x}"));
    names_other && event["temporary"] == false
}

async fn wait_for_refusal(driver: &Driver) {
    eventually("the other cluster is refused", TIMEOUT, async || {
        sleep(POLL_PAUSE).await;
        is_refusal(&inspect(driver).await).then_some(())
    })
    .await;
}

/// The client asks again, and sends no work. On a stalled machine, it may take the other cluster for silent.
async fn assert_stays_refused(driver: &Driver, nodes: &Nodes) {
    meets_deadline("a second cluster that still answers", async || {
        let before = nodes.count("inspect");
        sleep(CONFLICT_AGE).await;
        let event = inspect(driver).await;
        match is_refusal(&event) && nodes.count("inspect") == before {
            true => Ok(()),
            false => Err(format!("expected a refusal without a call, got {event}")),
        }
    })
    .await;
}
