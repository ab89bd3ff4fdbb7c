//! A recalled waiter repeats its request at its node, while the other endpoints are silent.

use std::time::Duration;

use fencepost_proto::v1::AcquireRequest;
use fencepost_testing::{nodes::Cluster, proxy::Proxy, waiting::TIMEOUT};
use serde_json::json;
use tokio::time::sleep;

use super::{
    commands::{LONG, unique},
    fixture::{Fixture, poll},
    language::Language,
    trials::{Trial, meets_deadline},
};

/// The node takes all holders with this owner for one process.
const OWNER: &str = "replica";

/// Longer than the 3.5 s for which a recalled waiter keeps its position without a call.
const OBSERVATION: Duration = Duration::from_secs(4);

pub(super) async fn recalled_waiter(language: Language) {
    let cluster = Cluster::new(1).await;
    let node = cluster.layout.client_address(1);
    // To the client, each is another node. A timeout at each of them would cost the position.
    let others = [(); 4].map(|()| Proxy::start(node));
    let mut endpoints = vec![cluster.endpoints()];
    endpoints.extend(others.iter().map(|other| other.address().to_string()));
    let fixture = Fixture::new(language, &endpoints.join(","), cluster).await;
    meets_deadline("a recalled waiter", async || {
        a_recalled_waiter_stays_at_its_node(&fixture, &others).await
    })
    .await;
}

async fn a_recalled_waiter_stays_at_its_node(
    fixture @ Fixture { driver, .. }: &Fixture,
    others: &[Proxy],
) -> Trial {
    let (resource, ahead) = (unique("recalled"), unique("ahead"));
    let recalls = async || fixture.metric(1, "fencepost_recalls_total").await;
    let recalls_before = recalls().await;
    fixture.occupy(&resource).await;
    let hand_over = async {
        fixture.wait_for_waiters(&resource, 1).await;
        // This one gets the lock when the abandoned grant expires, so the last one still waits then.
        driver.request_as(&ahead, &resource, LONG, LONG);
        fixture.wait_for_waiters(&resource, 2).await;
        let long = LONG.as_millis();
        let fields = json!({"resource": resource, "owner": OWNER, "ttl_ms": long, "wait_ms": long});
        driver.send_with("hold", &resource, fields);
        fixture.wait_for_waiters(&resource, 3).await;
        others.iter().for_each(Proxy::pause);
        fixture.vacate(&resource).await;
    };
    tokio::join!(abandon_grant(fixture, &resource), hand_over);
    poll("the node recalls the waiter", async || {
        (recalls().await > recalls_before).then_some(())
    })
    .await;
    sleep(OBSERVATION).await;
    let has_moved = others.iter().any(|it| it.has_received(resource.as_bytes()));
    let has_left = fixture
        .events(&resource)
        .iter()
        .any(|it| it.event == "left");

    others.iter().for_each(Proxy::resume);
    // After a missed turn, the order differs.
    let finish = async |id| {
        driver.expect(id, "held").await;
        driver.release_held(id).await;
    };
    tokio::join!(finish(&ahead), finish(&resource));
    match (has_left, has_moved) {
        (true, _) => Err("the waiter lost its position".into()),
        (_, true) => Err("the waiter tried another node".into()),
        _ => Ok(()),
    }
}

/// Waits for the resource as another hold of [`OWNER`], and does not claim its grant.
async fn abandon_grant(fixture: &Fixture, resource: &str) {
    let request = AcquireRequest {
        resource: resource.into(),
        holder: format!("{OWNER}:0123456789"),
        ttl_ms: 60_000,
        wait_ms: 60_000,
        ..AcquireRequest::default()
    };
    let node = fixture.cluster.client(1).with_deadline(TIMEOUT);
    node.acquire(request).await.unwrap();
}
