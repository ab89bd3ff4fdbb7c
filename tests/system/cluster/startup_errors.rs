//! Errors that prevent a node from starting. Each has its own exit code, and its message explains the conflict and the
//! solution. The running nodes are not affected.

use std::fs;

use fencepost_testing::{
    nodes::{Cluster, pages},
    waiting::{TIMEOUT, eventually},
};

use crate::fixture::{IDENTITY, run_until_exit};

const CONFIGURATION_ERROR: i32 = 10;
const ADDRESS_IN_USE: i32 = 15;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_used_data_directory_or_port_is_refused() {
    let mut cluster = Cluster::start_three().await;
    // First the same directory with other ports, then the same ports with another directory.
    let layout = &cluster.layout;
    let mut same_directory = with_flag(
        cluster.initial_member_args(1),
        "listen",
        layout.client_address(8),
    );
    same_directory = with_flag(same_directory, "peer-listen", layout.peer_address(8));
    same_directory = with_flag(same_directory, "http-listen", layout.http_address(8));
    let directory = layout.data_dir(1).display().to_string();
    let (code, log) = run_until_exit(&mut cluster, 8, &same_directory).await;
    assert_eq!(code, IDENTITY, "{log}");
    assert!(log.contains(&directory) && log.contains("in use"), "{log}");

    for (setting, port) in [
        ("listen", cluster.layout.client_address(1)),
        ("peer-listen", cluster.layout.peer_address(1)),
        ("http-listen", cluster.layout.http_address(1)),
    ] {
        let busy_port = with_flag(cluster.joining_node_args(7), setting, port);
        let (code, log) = run_until_exit(&mut cluster, 7, &busy_port).await;
        assert_eq!(code, ADDRESS_IN_USE, "{log}");
        assert!(
            log.contains(&port.to_string()) && log.contains(setting),
            "{log}"
        );
    }
    cluster.wait_until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_refuses_a_changed_issuer() {
    let mut cluster = Cluster::start_three().await;
    cluster.terminate(2).await;
    let renamed = with_flag(cluster.initial_member_args(2), "issuer", "another");
    let (code, log) = run_until_exit(&mut cluster, 2, &renamed).await;
    assert_eq!(code, IDENTITY, "{log}");
    assert!(
        log.contains("\"another\"") && log.contains("--issuer"),
        "{log}"
    );
    cluster.start(2);
    cluster.wait_until_ready().await;
}

fn contains_instructions(text: &str) -> bool {
    [
        "is mounted",
        "Only if it is lost",
        "remove-node",
        "add-node",
    ]
    .iter()
    .all(|words| text.contains(words))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_data_is_refused() {
    let mut cluster = Cluster::start_three().await;
    let leader = cluster.wait_until_ready().await;
    let wiped = cluster
        .initial_members()
        .find(|node| *node != leader)
        .unwrap();
    cluster.kill(wiped);
    fs::remove_dir_all(cluster.layout.data_dir(wiped)).unwrap();
    let arguments = cluster.initial_member_args(wiped);
    let (code, log) = run_until_exit(&mut cluster, wiped, &arguments).await;
    assert_eq!(code, IDENTITY, "{log}");
    assert!(contains_instructions(&log), "{log}");
    let directory = cluster.layout.data_dir(wiped).display().to_string();
    assert!(log.contains(&directory), "{log}");
    // With `join`, the node waits to be added and shows the same message: it may be a new node at the old address.
    cluster.start_with(wiped, &cluster.joining_node_args(wiped));
    eventually(
        "the page names the cluster that lists the node",
        TIMEOUT,
        async || {
            let page = pages::get(cluster.layout.http_address(wiped), "/readyz").await;
            contains_instructions(&page.ok()?.1).then_some(())
        },
    )
    .await;
    cluster.kill(wiped);
    cluster.wait_until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_at_a_new_address_says_what_to_do() {
    let mut cluster = Cluster::start_three().await;
    cluster.terminate(3).await;
    let (old, new) = [3, 8].map(|node| cluster.layout.peer_address(node)).into();
    let moved = with_flag(cluster.initial_member_args(3), "peer-listen", new);
    cluster.start_with(3, &with_flag(moved, "peer-advertise", new));
    eventually("the page names both addresses", TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(3), "/readyz").await;
        let (code, text) = page.ok()?;
        let parts = [&old.to_string(), &new.to_string(), "start it at the old"];
        (code == 503 && parts.iter().all(|part| text.contains(*part))).then_some(())
    })
    .await;
    cluster.terminate(3).await;
    cluster.start(3);
    cluster.wait_until_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_configuration_is_refused_before_anything_is_written() {
    let mut cluster = Cluster::new(3).await;
    for (setting, value, words) in [
        ("listen", "0.0.0.0:7100", "--insecure"),
        ("heartbeat", "1ns", "heartbeat"),
        ("node-id", "0", "node-id"),
        ("peers", "1=a:1,1=b:2,3=c:3", "peers"),
    ] {
        let wrong = with_flag(cluster.initial_member_args(1), setting, value);
        let (code, log) = run_until_exit(&mut cluster, 1, &wrong).await;
        assert_eq!(code, CONFIGURATION_ERROR, "{setting}={value}: {log}");
        assert!(log.contains(words), "{setting}={value}: {log}");
    }
    assert!(!cluster.layout.data_dir(1).exists());
}

/// Replaces the value of a flag, or adds the flag.
pub(crate) fn with_flag(
    mut arguments: Vec<String>,
    name: &str,
    value: impl ToString,
) -> Vec<String> {
    let flag = format!("--{name}");
    match arguments.iter().position(|argument| *argument == flag) {
        Some(at) => arguments[at + 1] = value.to_string(),
        None => arguments.extend([flag, value.to_string()]),
    }
    arguments
}
