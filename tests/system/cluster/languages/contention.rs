//! Clients of all languages contend for one lock while leaders are killed. The history checks judge the run.

use std::{cell::Cell, time::Duration};

use fencepost_testing::{
    history::{GrantResponse, Invocation, Outcome, recorder::Recorder},
    nodes::Cluster,
    rng::Rng,
    test_client::TestClient,
    waiting::wait_until,
};
use futures_util::future::join_all;
use tokio::time::sleep;

use super::{
    commands::{LONG, token, unique},
    driver::Driver,
    language::{GO, JAVA, PYTHON, RUST, TYPESCRIPT},
};
use crate::fixture::{SAFETY_CHECKS, verify_history};

const RESOURCE: &str = "contended";
const KILLS: usize = 5;

/// A slow election can end such a lease.
const TTL: Duration = Duration::from_secs(2);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_languages_share_one_lock_while_leaders_are_killed() {
    let mut cluster = Cluster::start_three().await;
    let (recorder, endpoints) = (Recorder::new(), cluster.endpoints());
    let languages = [RUST, GO, PYTHON, JAVA, TYPESCRIPT];
    let drivers = join_all(languages.map(|language| language.start(&endpoints))).await;
    let nodes: Vec<_> = cluster
        .initial_members()
        .map(|node| cluster.client(node))
        .collect();
    let (holds, is_over) = (languages.map(|_| Cell::new(0)), Cell::new(false));

    let contenders = (1..)
        .zip(drivers.iter().zip(&holds))
        .map(async |(id, (driver, holds))| {
            let mut observer =
                TestClient::new(id, nodes.clone(), recorder.clone(), Rng::new(u64::from(id)));
            while !is_over.get() {
                hold_once(driver, &mut observer).await;
                holds.set(holds.get() + 1);
            }
        });
    let kills = async {
        for _ in 0..KILLS {
            let leader = cluster.wait_until_ready().await;
            cluster.kill(leader);
            holds.iter().for_each(|count| count.set(0));
            // The first hold may have begun under the old leader.
            wait_until("each language holds the lock twice", || {
                holds.iter().all(|count| count.get() >= 2)
            })
            .await;
            cluster.start(leader);
        }
        is_over.set(true);
    };
    tokio::join!(join_all(contenders), kills);
    verify_history(&mut cluster, &recorder, &SAFETY_CHECKS).await;
}

async fn hold_once(driver: &Driver, observer: &mut TestClient) {
    let (recorder, client_id) = (observer.recorder.clone(), observer.id);
    let invoke = |invocation| recorder.invoke(client_id, RESOURCE, invocation);
    let (id, requested_at) = (unique("hold"), recorder.now());
    driver.request_as(&id, RESOURCE, TTL, LONG);
    let held = driver.expect(&id, "held").await;
    let token = token(&held);
    // The library chooses the holder name, by which the checks find the request in the log.
    let acquire = invoke(Invocation::Acquire {
        holder: held["holder"].as_str().unwrap().into(),
        request_id: String::new(),
        ttl: TTL,
        wait: LONG,
        ticket: None,
    });
    acquire.include_earlier_attempt(requested_at);
    acquire.complete(Outcome::Granted(GrantResponse {
        token,
        index: 0,
        start_unknown: true,
        after_wait: false,
    }));
    // A driver reports no log index. This read relates the log to the clock instead.
    observer.inspect(RESOURCE).await;

    for _ in 0..=observer.rng.below(5) {
        sleep(observer.rng.millis(0, 80)).await;
        let until = recorder.now();
        if driver.check(&id).await {
            invoke(Invocation::LeaseCheck { token, until }).complete(Outcome::Renewed);
        }
    }
    let release = invoke(Invocation::Release { token });
    driver.release(&id).await;
    release.complete(Outcome::Unknown(
        "a driver does not report a failed release".into(),
    ));
}
