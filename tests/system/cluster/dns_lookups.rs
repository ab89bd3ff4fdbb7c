//! Nodes and commands whose DNS lookups are slow or fail, or return several addresses.

use std::time::{Duration, Instant};

use fencepost::{Client, Options};
use fencepost_testing::{
    binary::{fencepost, rerun_test},
    nodes::{Cluster, machines::ALL_NODES},
    running::Running,
    waiting::{TIMEOUT, eventually},
};

use crate::startup_errors::with_flag;

/// No resolver waits this long. That of glibc gives up after [`RESOLVER_TIMEOUT`].
const NEVER: Duration = Duration::from_secs(60);
const RESOLVER_TIMEOUT: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cluster_with_tls_forms_and_fails_over_with_slow_lookups() {
    let mut cluster = Cluster::with_names(3).await;
    cluster.use_tls();
    forms_and_fails_over(cluster).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_cluster_without_tls_forms_and_fails_over_with_slow_lookups() {
    forms_and_fails_over(Cluster::with_names(3).await).await;
}

async fn forms_and_fails_over(mut cluster: Cluster) {
    cluster.layout.name_peers();
    // This is longer than a node waits for a connection.
    cluster.names().set_delay(Duration::from_millis(2_200));
    let [leader, follower, _] = cluster.start_and_grant().await;

    // The followers need new connections to each other, and cannot wait for a lookup.
    cluster.names().set_delay(NEVER);
    cluster.kill(leader);
    cluster.wait_for_grant(follower, "after").await;

    let started = Instant::now();
    assert_eq!(cluster.terminate(follower).await, 0);
    assert!(
        started.elapsed() < RESOLVER_TIMEOUT * 3 / 4,
        "a lookup delayed the exit"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_command_names_a_lookup_that_hangs_and_does_not_wait_for_it() {
    let cluster = Cluster::with_names(1).await;
    cluster.names().set_delay(NEVER);
    // The first ends during the first attempt, and the second after several.
    for timeout in ["300ms", "2s"] {
        let started = Instant::now();
        let mut command = start(&cluster, &["acquire", "jobs", "--timeout", timeout]);
        assert!(!command.end().success());
        assert!(
            started.elapsed() < RESOLVER_TIMEOUT * 3 / 4,
            "a lookup delayed the exit"
        );
        let printed = command.printed();
        assert!(
            printed.contains("the DNS lookup of all.test has no answer"),
            "{printed}"
        );
    }
    assert_eq!(
        cluster.names().lookups(ALL_NODES),
        2,
        "one for each process"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn commands_use_the_other_addresses_of_a_name() {
    let mut cluster = Cluster::with_names(3).await;
    cluster.use_tls();
    cluster.set_flag("advertise", &cluster.endpoint(ALL_NODES));
    cluster.start_and_grant().await;
    let script = "echo running; read line";
    let hold = fencepost(&["hold", "jobs", "--ttl=6s", "--", "sh", "-c", script]);
    let mut hold = cluster.as_client(hold);
    let mut hold =
        Running::start_typed(hold.env("FENCEPOST_ENDPOINTS", cluster.endpoint(ALL_NODES)));
    hold.wait_for("running");

    cluster.process(1).pause_and_wait();
    let node = cluster.client(2);
    let mut first = None;
    eventually("the lease is renewed", TIMEOUT, async || {
        let grant = node.inspect("jobs").await.ok()?.grant;
        let renewals = grant.expect("the lease does not expire").renewals;
        (renewals > *first.get_or_insert(renewals)).then_some(())
    })
    .await;
    assert!(start(&cluster, &["acquire", "paused"]).end().success());

    let _off = cluster.switch_off(1);
    assert!(start(&cluster, &["acquire", "off"]).end().success());
    hold.type_in("done\n");
    assert!(hold.end().success());
}

/// The test's own binary is the program, because it must create two clients with the cluster's name server.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_new_client_does_not_choose_its_cluster_by_a_remembered_address() {
    const ENDPOINT: &str = "FENCEPOST_TEST_ENDPOINT";
    if let Ok(endpoint) = std::env::var(ENDPOINT) {
        for client in ["first", "second"] {
            let connected = Client::connect([&endpoint], Options::default()).unwrap();
            let status = connected.status().await.unwrap();
            println!("the {client} client reached node {}", status.node_id);
            std::io::stdin().read_line(&mut String::new()).unwrap();
        }
        return;
    }
    let mut cluster = Cluster::with_names(1).await;
    cluster.start(1);
    let alone = cluster.layout.peer_list([2]);
    cluster.start_with(
        2,
        &with_flag(cluster.initial_member_args(2), "peers", alone),
    );
    for node in [1, 2] {
        cluster.wait_for_grant(node, "r").await;
    }
    let name = "dns_lookups::a_new_client_does_not_choose_its_cluster_by_a_remembered_address";
    let mut program = cluster.as_client(rerun_test(name));
    let mut program = Running::start_typed(program.env(ENDPOINT, cluster.endpoint(ALL_NODES)));
    program.wait_for("the first client reached node 1");

    cluster.names().set(ALL_NODES, [2]);
    cluster.names().set_delay(Duration::from_millis(300));
    // An answer counts as current for half a second.
    tokio::time::sleep(Duration::from_secs(1)).await;
    program.type_in("\n");
    program.wait_for("the second client reached node 2");
}

fn start(cluster: &Cluster, arguments: &[&str]) -> Running {
    let mut command = cluster.as_client(fencepost(arguments));
    Running::start(command.env("FENCEPOST_ENDPOINTS", cluster.endpoint(ALL_NODES)))
}
