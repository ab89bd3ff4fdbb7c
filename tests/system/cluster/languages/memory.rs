//! The steps that need no network, against the `MemoryCluster` of a client.

use std::{collections::BTreeSet, time::Duration};

use fencepost_proto::v1::{Grant, InspectResponse, Token};
use fencepost_testing::{fake::unused_address, history::audit::AuditEvent};
use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{
    basics,
    commands::{LONG, token, unique},
    fixture::{Backend, Fixture},
    following,
    language::{Language, start_warm},
    loss, many_locks, minimum, scheduled, several, shared, slots, tickets, time_to_stop, timeouts,
    trials::meets_deadline,
};

/// The tokens of a real cluster start at the clock, in microseconds. This is the year 2023.
const REAL_TOKEN_MIN: u64 = 1_700_000_000_000_000;

async fn start(language: Language) -> Fixture<Memory> {
    let mut command = language.command(&unused_address());
    Fixture {
        driver: start_warm(command.arg("--memory")).await,
        cluster: Memory,
        failed: BTreeSet::new(),
    }
}

pub(super) async fn in_memory(language: Language) {
    let fixture = &start(language).await;
    a_revocation_is_a_loss_immediately(fixture).await;
    loss::the_release_reports_an_eviction(fixture).await;
    time_to_stop::without_a_network(fixture).await;
    time_to_stop::with_a_maximum(&fixture.driver).await;
    basics::without_a_network(fixture).await;
    several::without_a_network(fixture).await;
    slots::without_a_network(fixture).await;
    tickets::without_a_network(fixture).await;
    many_locks::a_list_has_all_pages_of_its_prefix(fixture).await;
    following::each_change_is_reported(fixture).await;
    basics::closing_withdraws_and_releases(fixture).await;
}

pub(super) async fn scheduled_jobs_in_memory(language: Language) {
    let fixture = &start(language).await;
    scheduled::maximum(fixture).await;
    minimum::without_a_network(fixture, language).await;
}

pub(super) async fn shared_locks_in_memory(language: Language) {
    let fixture = &start(language).await;
    shared::without_a_network(fixture).await;
    shared::beside_a_plain_lock(fixture).await;
}

pub(super) async fn outage_in_memory(language: Language) {
    let mut command = language.command(&unused_address());
    let driver = &start_warm(command.args(["--memory", "--events"])).await;
    let switch = async |op| {
        let id = unique(op);
        driver.send(op, &id);
        driver.expect(&id, "switched").await;
    };
    meets_deadline("the timeout of one hold", async || {
        let stop = async || switch("stop_cluster").await;
        let trial = timeouts::all_calls_return(driver, stop).await;
        switch("start_cluster").await;
        trial
    })
    .await;

    driver.hold("outlasted", Duration::from_secs(2)).await;
    switch("stop_cluster").await;
    driver.wait_for_loss("outlasted").await;
    let lost = &driver.notifications("outlasted", "lost")[0];
    assert_eq!(lost["reason"], "not_renewed", "{lost}");
    driver.elect_as("candidate", "leaderless");
    let event = driver.hear("not_acquired", "leaderless").await;
    assert_eq!(event["reason"], "unavailable", "{event}");
    switch("start_cluster").await;
    driver.expect("candidate", "held").await;
}

async fn a_revocation_is_a_loss_immediately(fixture @ Fixture { driver, .. }: &Fixture<Memory>) {
    let first = token(&driver.hold("revoked", LONG).await);
    fixture.revoke("revoked").await;
    assert!(!driver.check("revoked").await);
    let second = fixture.occupy("revoked").await;
    assert!(first < second && second < REAL_TOKEN_MIN);
    assert_eq!(driver.release_lost("revoked").await["reason"], "revoked");
    assert_eq!(fixture.wait_for_token("revoked").await, second);
}

/// The cluster is inside the driver.
struct Memory;

impl Fixture<Memory> {
    async fn command(&self, op: &str, resource: &str, event: &str) -> Value {
        let id = unique(op);
        self.driver
            .send_with(op, &id, json!({"resource": resource}));
        self.driver.expect(&id, event).await
    }
}

impl Backend for Memory {
    const ISSUER: &str = "memory";

    async fn inspect(fixture: &Fixture<Self>, resource: &str) -> InspectResponse {
        let state = fixture.command("observe", resource, "inspected").await;
        let grant = state["holder"].as_str().map(|holder| Grant {
            resource: resource.into(),
            holder: holder.into(),
            token: Some(Token {
                value: token(&state),
                ..Token::default()
            }),
            ..Grant::default()
        });
        InspectResponse {
            grant,
            queue: state["waiters"].as_u64().unwrap().try_into().unwrap(),
            ..InspectResponse::default()
        }
    }

    async fn grants(fixture: &Fixture<Self>, _: &str, resources: &[String]) -> Vec<Grant> {
        let states = join_all(resources.iter().map(|resource| fixture.inspect(resource))).await;
        states.into_iter().filter_map(|state| state.grant).collect()
    }

    async fn occupy(fixture: &Fixture<Self>, resource: &str) -> u64 {
        token(&fixture.command("occupy", resource, "occupied").await)
    }

    async fn vacate(fixture: &Fixture<Self>, resource: &str) {
        Self::revoke(fixture, resource).await;
    }

    async fn revoke(fixture: &Fixture<Self>, resource: &str) {
        fixture.command("revoke", resource, "revoked").await;
    }

    async fn supersede(fixture: &Fixture<Self>, resource: &str) {
        fixture.command("supersede", resource, "occupied").await;
    }

    fn audit(_: &Fixture<Self>, _: &str) -> Option<Vec<AuditEvent>> {
        None
    }
}
