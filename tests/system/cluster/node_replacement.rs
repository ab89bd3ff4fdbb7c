//! Replacing a lost or damaged node, with the commands that the node prints and that the documentation describes.

use std::{fs, path::PathBuf};

use fencepost_testing::{
    nodes::Cluster,
    waiting::{TIMEOUT, eventually},
};

const IDENTITY: i32 = 11;
const STORAGE_DAMAGED: i32 = 12;

/// The largest file of the database. Truncating it loses entries.
fn database_file(cluster: &Cluster, node: u64) -> PathBuf {
    let mut dirs = vec![cluster.layout.data_dir(node)];
    let mut files = Vec::new();
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
            let path = entry.path();
            if path.is_dir() {
                dirs.push(path);
            } else if !["IDENTITY", "WATERMARK"].contains(&entry.file_name().to_str().unwrap()) {
                files.push((entry.metadata().unwrap().len(), path));
            }
        }
    }
    files.into_iter().max().expect("the node has a database").1
}

/// Acquires a resource and returns the token.
async fn grant(cluster: &Cluster, resource: &str) -> u64 {
    let output = cluster
        .run_command(&[
            "acquire", resource, "--holder", "h", "--ttl", "1h", "--output", "json",
        ])
        .await;
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let response: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    response["token"].as_str().unwrap().parse().unwrap()
}

/// The `fencepost` commands between backticks, in order.
pub(crate) fn printed_commands(log: &str) -> Vec<Vec<String>> {
    let quoted = log.split('`').skip(1).step_by(2);
    let commands = quoted.filter_map(|text| text.strip_prefix("fencepost "));
    commands
        .map(|text| text.split_whitespace().map(str::to_owned).collect())
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_that_a_damaged_node_prints_replace_it() {
    let mut cluster = Cluster::start_three().await;
    let first = grant(&cluster, "before").await;
    let leader = cluster.wait_until_ready().await;
    let damaged = cluster
        .initial_members()
        .find(|node| *node != leader)
        .unwrap();
    cluster.kill(damaged);
    fs::write(database_file(&cluster, damaged), b"").unwrap();
    cluster.start(damaged);
    assert_eq!(cluster.wait_for_exit(damaged).await, STORAGE_DAMAGED);
    let log = cluster.read_log(damaged);

    // Run the printed commands. Words in capitals are placeholders.
    let new = 4;
    // The last message is for people, all others are log lines.
    let (_, printed) = log
        .rsplit_once("\nfencepost: ")
        .expect("the node prints a message for people");
    let commands = printed_commands(printed);
    assert_eq!(commands.len(), 4, "remove, start, add, promote: {log}");
    for command in commands {
        let arguments: Vec<String> = command
            .iter()
            .map(|argument| fill_in(&cluster, argument, new))
            .collect();
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        if arguments[0] == "serve" {
            // The message asks for "the other settings as before": here the addresses.
            let all = cluster.joining_node_args(new);
            assert!(
                arguments
                    .iter()
                    .all(|argument| all.iter().any(|one| one == argument)),
                "{arguments:?}"
            );
            cluster.start_with(new, &all);
            wait_until_reachable(&cluster, new).await;
        } else {
            run_command(&cluster, &arguments).await;
        }
    }
    wait_until_replaced(&cluster, damaged, new).await;
    assert!(grant(&cluster, "after").await > first);
}

/// Replaces a placeholder in a printed command.
fn fill_in(cluster: &Cluster, argument: &str, new: u64) -> String {
    match argument {
        "NEW-ID" => new.to_string(),
        "NEW-DIR" => cluster.layout.data_dir(new).display().to_string(),
        "HOST:PORT" => cluster.layout.peer_address(new).to_string(),
        _ => argument.to_owned(),
    }
}

pub(crate) async fn wait_until_reachable(cluster: &Cluster, node: u64) {
    eventually("the new node responds", TIMEOUT, async || {
        cluster.status(node).await
    })
    .await;
}

/// Waits until the cluster has three voters, with the new node instead of the old one, and all have the same state.
async fn wait_until_replaced(cluster: &Cluster, old: u64, new: u64) {
    eventually("the node is replaced", TIMEOUT, async || {
        let leader = cluster.agreed_leader().await?;
        let status = cluster.status(leader).await?;
        let voters: Vec<u64> = status
            .members
            .iter()
            .filter(|member| member.voter)
            .map(|member| member.node_id)
            .collect();
        (voters.len() == 3 && voters.contains(&new) && !voters.contains(&old)).then_some(())
    })
    .await;
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_node_is_replaced_with_a_new_id() {
    let mut cluster = Cluster::start_three().await;
    let first = grant(&cluster, "before").await;
    let leader = cluster.wait_until_ready().await;
    let dead = cluster
        .initial_members()
        .find(|node| *node != leader)
        .unwrap();
    cluster.kill(dead);
    fs::remove_dir_all(cluster.layout.data_dir(dead)).unwrap();

    let (dead_id, address) = (dead.to_string(), cluster.layout.peer_address(4).to_string());
    run_command(&cluster, &["cluster", "remove-node", &dead_id]).await;
    let arguments = cluster.joining_node_args(4);
    cluster.start_with(4, &arguments);
    wait_until_reachable(&cluster, 4).await;

    // The id of the dead node cannot be used again.
    let refused = cluster
        .run_command(&["cluster", "add-node", &dead_id, &address])
        .await;
    assert!(!refused.status.success(), "a node id cannot be reused");
    run_command(&cluster, &["cluster", "add-node", "4", &address]).await;
    run_command(&cluster, &["cluster", "promote", "4"]).await;
    wait_until_replaced(&cluster, dead, 4).await;
    assert!(grant(&cluster, "after").await > first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_command_removes_a_leader() {
    let mut cluster = Cluster::start_three().await;
    let first = grant(&cluster, "before").await;
    let leader = cluster.wait_until_ready().await;
    run_command(&cluster, &["cluster", "remove-node", &leader.to_string()]).await;
    assert_eq!(
        cluster.wait_for_exit(leader).await,
        IDENTITY,
        "a removed node does not start again"
    );
    assert!(grant(&cluster, "after").await > first);
}

/// The leader first waits for the dead node, for longer than the first attempt of other calls may take.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_that_is_refused_because_of_a_dead_node_has_a_known_outcome() {
    const REFUSED: i32 = 3;
    let mut cluster = Cluster::new(3).await;
    cluster.set_flag("heartbeat", "400ms");
    cluster.set_flag("election-min", "1200ms");
    cluster.set_flag("election-max", "1500ms");
    let [leader, dead, other] = cluster.start_and_grant().await;
    cluster.kill(dead);
    let [dead_id, other_id] = [dead, other].map(|node| node.to_string());
    for (change, id, at) in [
        ("remove-node", &other_id, leader),
        ("transfer-leader", &dead_id, other),
    ] {
        let at = cluster.layout.client_address(at).to_string();
        let command = ["cluster", change, id, "--endpoints", &at, "--timeout", "4s"];
        let output = cluster.run_command(&command).await;
        assert_eq!(output.status.code(), Some(REFUSED), "{output:?}");
    }
    run_command(&cluster, &["cluster", "remove-node", &dead_id]).await;
}

/// Runs the first command that a message names, which must succeed.
pub(crate) async fn run_named_command(cluster: &Cluster, message: &str) {
    let command = printed_commands(message).remove(0);
    let arguments: Vec<_> = command.iter().map(String::as_str).collect();
    run_command(cluster, &arguments).await;
}

pub(crate) async fn run_command(cluster: &Cluster, arguments: &[&str]) {
    let output = cluster.run_command(arguments).await;
    let (out, err) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    assert!(output.status.success(), "{arguments:?}: {out}{err}");
}
