//! Endpoints that are DNS names: with several addresses, with a new address, and with lookups that are slow or fail.
//!
//! All nodes advertise the one name, so a client learns no other address from them.

use std::time::Duration;

use fencepost_testing::{
    nodes::{
        Cluster,
        machines::{ALL_NODES, node_name},
    },
    waiting::{eventually, wait_until},
};

use super::{
    commands::{LONG, NO_WAIT, unique},
    driver::Driver,
    failover::{Fault, inject, make_leader, repair},
    fixture::Fixture,
    language::{Language, reserve_core, start_warm},
};

/// Less than the 30 s for which gRPC's own resolvers keep an answer.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(20);

pub(super) async fn one_name_for_all_nodes(language: Language) {
    let mut cluster = named_cluster(3).await;
    cluster.attach_relays();
    let mut fixture = start(language, cluster).await;
    // Whichever address the client prefers, its node fails.
    for (fault, node) in [
        (Fault::IsolatedFollower, 1),
        (Fault::FrozenFollower, 2),
        (Fault::IsolatedFollower, 3),
    ] {
        a_holder_keeps_its_lease(&mut fixture, fault, node).await;
    }
    a_new_client_skips_the_first_address(language, &mut fixture).await;
}

pub(super) async fn one_name_with_tls(language: Language) {
    let mut cluster = named_cluster(3).await;
    cluster.use_tls();
    let mut fixture = start(language, cluster).await;
    a_holder_keeps_its_lease(&mut fixture, Fault::FrozenFollower, 1).await;
    a_new_client_skips_the_first_address(language, &mut fixture).await;
}

pub(super) async fn unreliable_lookups(language: Language) {
    let mut cluster = named_cluster(1).await;
    cluster.start_all();
    cluster.wait_for_grant(1, "formed").await;

    // This is longer than an attempt.
    cluster.names().set_delay(Duration::from_millis(1_200));
    let driver = start_cold(language, &cluster, ALL_NODES).await;
    acquires(&driver).await;
    cluster.names().set_delay(Duration::ZERO);

    // The call fails only after its timeout, so the other steps run in the meantime.
    let misled = start_cold(language, &cluster, "missing.test").await;
    misled.request("missing", LONG, NO_WAIT);
    the_last_address_serves_while_lookups_fail(&mut cluster, &driver).await;
    the_client_follows_a_new_address(&mut cluster, &driver).await;
    let error = misled.expect_error("missing", "failed").await;
    let message = error["message"].to_string();
    let names_cause = message.contains("DNS") && message.contains("missing.test");
    assert!(names_cause, "expected `DNS` and the name: {error}");

    cluster.names().set("missing.test", [2]);
    eventually_acquires("the client finds a new name", &misled).await;
}

/// An address that DNS cannot confirm is no reason to give up on the endpoint.
pub(super) async fn another_cluster_at_an_old_address(language: Language) {
    let mut nodes = named_cluster(2).await;
    nodes.layout.name_peers();
    nodes.names().set(ALL_NODES, [1]);
    let start_alone = async |nodes: &mut Cluster, node, machine| {
        nodes.layout.move_node(node, machine);
        nodes.names().set(&node_name(node), [machine]);
        let mut arguments = nodes.initial_member_args(node);
        // The value of `--peers`.
        *arguments.last_mut().unwrap() = nodes.layout.peer_list([node]);
        nodes.start_with(node, &arguments);
        nodes.wait_for_grant(node, "formed").await;
    };
    start_alone(&mut nodes, 1, 1).await;
    let driver = start_cold(language, &nodes, ALL_NODES).await;
    driver.hold("before", LONG).await;

    nodes.kill(1);
    start_alone(&mut nodes, 1, 3).await;
    start_alone(&mut nodes, 2, 1).await;
    nodes.names().set(ALL_NODES, []);
    // An answer from just before the connection would still count.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = nodes.names().lookups(ALL_NODES);
    driver.request("after", LONG, LONG);
    let has_retried = || nodes.names().lookups(ALL_NODES) >= before + 3;
    wait_until("the client asks DNS again", has_retried).await;
    nodes.names().set(ALL_NODES, [3]);
    driver.expect("after", "held").await;
    driver.release_held("before").await;
}

async fn a_holder_keeps_its_lease(fixture: &mut Fixture, fault: Fault, node: u64) {
    make_leader(&fixture.cluster, node % 3 + 1).await;
    let held = unique("held");
    fixture.driver.hold(&held, Duration::from_secs(6)).await;
    inject(fixture, fault, node);
    let renewals = fixture.wait_for_grant(&held).await.renewals;
    fixture.wait_for_renewal(&held, renewals).await;
    acquires(&fixture.driver).await;
    fixture.driver.release_held(&held).await;
    repair(fixture, fault).await;
}

async fn a_new_client_skips_the_first_address(language: Language, fixture: &mut Fixture) {
    let cluster = &mut fixture.cluster;
    make_leader(cluster, 2).await;
    cluster.process(1).pause_and_wait();
    acquires(&start_cold(language, cluster, ALL_NODES).await).await;
    let _off = cluster.switch_off(1);
    acquires(&start_cold(language, cluster, ALL_NODES).await).await;
}

async fn the_last_address_serves_while_lookups_fail(cluster: &mut Cluster, driver: &Driver) {
    cluster.names().set_failing(true);
    cluster.kill(1);
    cluster.start(1);
    cluster.wait_for_grant(1, "restarted").await;
    acquires(driver).await;
    cluster.names().set_failing(false);
}

/// The old address is silent, and the client has failed there before DNS changes.
async fn the_client_follows_a_new_address(cluster: &mut Cluster, driver: &Driver) {
    let _off = cluster.switch_off(1);
    driver.request("moved", LONG, LONG);
    cluster.layout.move_node(1, 2);
    cluster.names().set(&node_name(1), [2]);
    cluster.start(1);
    cluster.wait_for_grant(1, "restarted").await;
    cluster.names().set(ALL_NODES, [2]);
    eventually_acquires("the client follows the name", driver).await;
    driver.expect("moved", "held").await;
}

async fn named_cluster(size: u64) -> Cluster {
    let mut cluster = Cluster::with_names(size).await;
    cluster.set_flag("advertise", &cluster.endpoint(ALL_NODES));
    // The peer address of a node that moves stays the same.
    if size == 1 {
        cluster.layout.name_peers();
    }
    cluster
}

async fn start(language: Language, mut cluster: Cluster) -> Fixture {
    cluster.start_and_grant().await;
    let command = language.command(&cluster.endpoint(ALL_NODES));
    Fixture {
        driver: start_warm(&mut cluster.as_client(command)).await,
        cluster,
        failed: Default::default(),
    }
}

async fn start_cold(language: Language, cluster: &Cluster, name: &str) -> Driver {
    let _core = reserve_core().await;
    let command = language.command(&cluster.endpoint(name));
    Driver::start(&mut cluster.as_client(command)).await
}

/// Requires that one call without a wait is enough.
async fn acquires(driver: &Driver) {
    let resource = unique("free");
    driver.request(&resource, LONG, NO_WAIT);
    driver.expect(&resource, "held").await;
}

async fn eventually_acquires(what: &str, driver: &Driver) {
    eventually(what, FOLLOWS_WITHIN, async || {
        let resource = unique("free");
        driver.request(&resource, LONG, NO_WAIT);
        (driver.next(&resource).await["event"] == "held").then_some(())
    })
    .await;
}
