//! Nodes that start with the data directory of another cluster, or with a copy. They are refused, and the healthy nodes
//! are not affected.

use fencepost_testing::{
    binary::fencepost,
    nodes::{Cluster, pages},
    process::Process,
    waiting::{TIMEOUT, eventually},
};

use crate::{
    fixture::{IDENTITY, run_until_exit},
    node_replacement::run_command,
    startup_errors::with_flag,
};

/// etcd#3710, etcd#11562: with the directory of another cluster, a node logged errors forever, or even answered for
/// both clusters.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_of_another_cluster_is_refused() {
    let mut cluster = Cluster::start_three().await;
    let mut other = Cluster::new(1).await;
    other.start_and_wait().await;
    let ours = cluster_id(&cluster, 1).await;
    let theirs = cluster_id(&other, 1).await;
    other.kill_all();
    // Node 1 starts with its own id and peer list, but with the directory of the other cluster.
    cluster.kill(1);
    let foreign = with_flag(
        cluster.initial_member_args(1),
        "data-dir",
        other.layout.data_dir(1).display(),
    );
    let (code, log) = run_until_exit(&mut cluster, 1, &foreign).await;
    assert_eq!(code, IDENTITY, "{log}");
    assert!(
        log.contains(&ours) && log.contains(&theirs),
        "the message contains both cluster ids: {log}"
    );
    // The nodes start again with their own directories.
    cluster.start_and_wait().await;
}

async fn cluster_id(cluster: &Cluster, node: u64) -> String {
    cluster
        .status(node)
        .await
        .unwrap()
        .header
        .unwrap()
        .cluster_id
}

/// An older copy of a directory lacks entries that the node has acknowledged since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_of_a_directory_is_refused() {
    let mut cluster = Cluster::start_patient().await;
    let leader = cluster.wait_until_ready().await;
    let node = cluster
        .initial_members()
        .find(|node| *node != leader)
        .unwrap();
    assert_eq!(cluster.terminate(node).await, 0);
    let copy = cluster.copy_data(node);

    // The node acknowledges an entry that the copy does not contain.
    cluster.start(node);
    cluster.wait_until_ready().await;
    run_command(&cluster, &["acquire", "r", "--holder", "h"]).await;
    cluster.wait_until_caught_up().await;
    assert_eq!(cluster.terminate(node).await, 0);
    cluster.restore_data(node, &copy);

    // The second start reads the result of the first one from disk.
    let arguments = cluster.initial_member_args(node);
    for _ in 0..2 {
        let (code, log) = run_until_exit(&mut cluster, node, &arguments).await;
        assert_eq!(code, IDENTITY, "{log}");
        for word in ["had acknowledged", "retired", "remove-node"] {
            assert!(log.contains(word), "the message contains `{word}`: {log}");
        }
    }
    assert_eq!(
        cluster.wait_until_ready().await,
        leader,
        "the leader did not change"
    );
    run_command(&cluster, &["inspect", "r"]).await;
}

/// Copies of all machines start beside the originals, for example from a backup. They know the addresses of the
/// originals, and once stopped them, because the copies had been started more often.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_copies_of_all_nodes_stop_no_original() {
    let mut cluster = Cluster::start_three().await;
    run_command(&cluster, &["acquire", "r", "--holder", "h"]).await;
    // A copy finds its original only if it contains the membership.
    cluster.wait_until_caught_up().await;
    let mut copies = Vec::new();
    for node in cluster.initial_members() {
        let elsewhere = node + 10;
        let data = cluster.copy_data(node);
        let mut arguments = with_flag(
            cluster.initial_member_args(node),
            "data-dir",
            data.display(),
        );
        for (setting, address) in [
            ("listen", cluster.layout.client_address(elsewhere)),
            ("peer-listen", cluster.layout.peer_address(elsewhere)),
            ("http-listen", cluster.layout.http_address(elsewhere)),
        ] {
            arguments = with_flag(arguments, setting, address);
        }
        let audit = cluster.layout.audit_log(elsewhere);
        arguments = with_flag(arguments, "audit-log", audit.display());
        let log = cluster.layout.log_file(elsewhere);
        let mut command = fencepost(&[]);
        command.args(arguments);
        copies.push((elsewhere, Process::with_log(&mut command, &log)));
    }
    for (copy, _) in &copies {
        eventually("the copy detects that it is one", TIMEOUT, async || {
            let log = cluster.read_log(*copy);
            log.contains("this data directory is a copy").then_some(())
        })
        .await;
        eventually("the page gives the reason", TIMEOUT, async || {
            let page = pages::get(cluster.layout.http_address(*copy), "/readyz").await;
            let (code, reason) = page.ok()?;
            (code == 503 && reason.contains("is a copy")).then_some(())
        })
        .await;
        let address = cluster.layout.client_address(*copy).to_string();
        let output = cluster
            .run_command(&["status", "--endpoints", &address])
            .await;
        let log = String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.code(), Some(4), "{log}");
        assert!(log.contains("is a copy"), "{log}");
    }
    run_command(&cluster, &["acquire", "s", "--holder", "h"]).await;
    cluster.wait_until_ready().await;
    assert_eq!(cluster.take_exited(), None, "all originals still run");
}
