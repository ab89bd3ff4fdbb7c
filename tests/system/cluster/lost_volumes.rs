//! A node that lost its volume comes back under a new id, by itself or on request.

use std::time::{Duration, Instant};

use fencepost::{Client, HeldLock, Options};
use fencepost_core::{grant::Ttl, resource::ResourceName};
use fencepost_testing::{
    binary::fencepost,
    nodes::{Cluster, pages},
    process::Process,
    waiting::{TIMEOUT, eventually},
};

use crate::{
    fixture::{IDENTITY, run_until_exit},
    node_replacement::{printed_commands, run_named_command},
    startup_errors::with_flag,
};

const SHORT_SILENCE: Duration = Duration::from_secs(1);

/// Returns the cluster with its leader and followers.
async fn start(configure: impl FnOnce(&mut Cluster)) -> (Cluster, [u64; 3]) {
    let mut cluster = Cluster::new(3).await;
    configure(&mut cluster);
    let nodes = cluster.start_and_grant().await;
    (cluster, nodes)
}

fn automatic(cluster: &mut Cluster) {
    cluster.attach_sync_delays();
    cluster.use_auto_replace();
    cluster.replace_after(SHORT_SILENCE);
}

async fn hold(cluster: &Cluster) -> HeldLock {
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    let resource = ResourceName::new("held").unwrap();
    let ttl = Ttl::from_ms(15_000).unwrap();
    client.hold(&resource).ttl(ttl).await.unwrap()
}

/// Waits until `/readyz` of a node gives this reason, and returns the whole text.
pub(crate) async fn wait_until_not_ready(cluster: &Cluster, node: u64, reason: &str) -> String {
    eventually(reason, TIMEOUT, async || {
        let page = pages::get(cluster.layout.http_address(node), "/readyz");
        let (code, text) = page.await.ok()?;
        (code == 503 && text.contains(reason)).then_some(text)
    })
    .await
}

/// A condition for the voters and the learners.
type Members<'a> = dyn Fn(&[u64], &[u64]) -> bool + 'a;

/// Waits until the voters and learners in the log of the leader are as `expected`, and returns the leader.
async fn wait_for_members(cluster: &Cluster, expected: &Members<'_>) -> u64 {
    eventually(
        "the next step of the replacement",
        2 * TIMEOUT,
        async || {
            let leader = cluster.wait_for_leader().await;
            let (voters, learners) = cluster.members(leader).await?;
            expected(&voters, &learners).then_some(leader)
        },
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blank_node_replaces_its_member_and_no_lease_is_lost() {
    let (mut cluster, [leader, lost, _]) = start(|cluster| {
        cluster.use_auto_replace();
        // Long enough to see what it waits for.
        cluster.replace_after(5 * SHORT_SILENCE);
    })
    .await;
    let held = hold(&cluster).await;
    let before = cluster.wait_for_grant(leader, "r").await;
    cluster.lose_volume(lost);
    cluster.start(lost);
    wait_until_not_ready(
        &cluster,
        lost,
        &format!("replace node {lost} by it, as node 4"),
    )
    .await;

    let ids = cluster.wait_until_all_vote().await;
    assert!(ids.contains(&4) && !ids.contains(&lost), "{ids:?}");
    assert!(
        held.remaining() > Duration::ZERO,
        "the lease was renewed all the time"
    );
    assert!(!cluster.read_log(lost).contains("ERROR"));
    let log = cluster.read_log(leader);
    assert!(
        log.contains("has an empty data directory") && !log.contains("remove-node"),
        "{log}"
    );

    // The new node counts for the quorum, and keeps its id.
    cluster.kill(lost);
    cluster.start(lost);
    cluster.kill(leader);
    assert!(cluster.wait_for_grant(lost, "r").await > before);
    assert_eq!(cluster.node_id(lost).await, Some(4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_founders_are_replaced_in_turn_with_unchanged_settings() {
    let (mut cluster, _) = start(automatic).await;
    let held = hold(&cluster).await;
    let mut token = 0;
    for node in [1, 2, 3, 1] {
        cluster.lose_volume(node);
        cluster.start(node);
        cluster.wait_until_all_vote().await;
        let next = cluster.wait_for_grant(node, "r").await;
        assert!(next > token);
        token = next;
    }
    assert!(held.remaining() > Duration::ZERO);
    cluster.kill_all();
    cluster.start_all();
    assert_eq!(cluster.wait_until_all_vote().await, [7, 5, 6]);
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_blank_nodes_of_five_get_different_ids() {
    let mut cluster = Cluster::new(5).await;
    automatic(&mut cluster);
    cluster.start_all();
    cluster.wait_until_all_vote().await;
    cluster.lose_volume(1);
    cluster.lose_volume(2);
    cluster.start_all();
    let mut ids = cluster.wait_until_all_vote().await;
    ids.sort_unstable();
    assert_eq!(ids, [3, 4, 5, 6, 7]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_replacement_continues_if_the_leader_and_the_new_node_die_at_each_step() {
    let (mut cluster, [_, lost, _]) = start(automatic).await;
    cluster.lose_volume(lost);
    cluster.start(lost);
    wait_until_not_ready(&cluster, lost, "as node 4").await;
    // Each step is in the leader's log for a while before its commit.
    for node in 1..=3 {
        cluster.delay_syncs(node, Duration::from_millis(100));
    }
    let steps: [&Members; 4] = [
        &|_, _| true,
        &|voters, learners| [voters, learners].concat().contains(&4),
        &|voters, _| !voters.contains(&lost),
        &|voters, _| voters.contains(&4),
    ];
    for step in steps {
        let leader = wait_for_members(&cluster, step).await;
        cluster.kill(leader);
        if leader != lost {
            cluster.kill(lost);
        }
        cluster.start_all();
    }
    assert!(cluster.wait_until_all_vote().await.contains(&4));
    cluster.wait_until_caught_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_replaced_after_its_silence_even_if_no_leader_lasts_that_long() {
    let (silence, term) = (7 * SHORT_SILENCE, 3 * SHORT_SILENCE);
    let (mut cluster, [_, lost, other]) = start(|cluster| {
        cluster.use_auto_replace();
        cluster.replace_after(silence);
    })
    .await;
    cluster.lose_volume(lost);
    let lost_at = Instant::now();
    cluster.start(lost);
    for round in 0.. {
        assert!(lost_at.elapsed() < 2 * TIMEOUT, "no replacement starts");
        // A transfer, a crash of the leader, and a restart of all nodes that have data.
        let leader = cluster.wait_for_leader().await;
        match round % 3 {
            0 => drop(cluster.run_command(&["cluster", "transfer-leader"]).await),
            1 => cluster.kill(leader),
            _ => (1..=3)
                .filter(|node| *node != lost)
                .for_each(|node| cluster.kill(node)),
        }
        cluster.start_all();
        cluster.wait_for_grant(other, "the term has begun").await;
        let has_started = wait_for_members(&cluster, &|voters, learners| {
            [voters, learners].concat().contains(&4)
        });
        if tokio::time::timeout(term, has_started).await.is_ok() {
            break;
        }
    }
    assert!(lost_at.elapsed() >= silence, "{:?}", lost_at.elapsed());
    assert!(cluster.wait_until_all_vote().await.contains(&4));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_old_disk_is_the_member_again_until_it_is_removed() {
    let (mut cluster, [leader, lost, other]) = start(automatic).await;
    let old_disk = cluster.lose_volume(lost);
    // Without a quorum, the replacement waits until the new node can no longer store anything.
    cluster.process(other).pause_and_wait();
    cluster.start(lost);
    wait_until_not_ready(&cluster, lost, "as node 4").await;
    cluster.hang_syncs(lost);
    cluster.process(other).resume();
    wait_for_members(&cluster, &|_, learners| learners == [4]).await;
    cluster.wait_for_grant(leader, "commits the learner").await;
    cluster.kill(lost);
    cluster.delay_syncs(lost, Duration::ZERO);
    cluster.restore_data(lost, &old_disk);
    cluster.start(lost);
    assert_eq!(cluster.wait_until_all_vote().await, [1, 2, 3]);

    let old_disk = cluster.lose_volume(lost);
    cluster.start(lost);
    assert!(cluster.wait_until_all_vote().await.contains(&5));
    let new_disk = cluster.lose_volume(lost);
    cluster.restore_data(lost, &old_disk);
    cluster.start(lost);
    assert_eq!(cluster.wait_for_exit(lost).await, IDENTITY);
    let log = cluster.read_log(lost);
    assert!(
        log.contains("was removed") && !log.contains("add-node"),
        "{log}"
    );
    let identity = |dir: &std::path::Path| std::fs::read(dir.join("IDENTITY")).unwrap();
    assert_eq!(
        identity(&cluster.layout.data_dir(lost)),
        identity(&old_disk),
        "it keeps its directory"
    );

    cluster.restore_data(lost, &new_disk);
    cluster.start(lost);
    assert!(cluster.wait_until_all_vote().await.contains(&5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_blank_nodes_beside_one_survivor_change_nothing() {
    let (mut cluster, [survivor, first, second]) = start(automatic).await;
    let before = cluster.wait_for_grant(survivor, "r").await;
    cluster.lose_volume(first);
    cluster.lose_volume(second);
    cluster.start_all();
    for node in [first, second] {
        wait_until_not_ready(&cluster, node, "needs a majority").await;
    }
    let first_id = first.to_string();
    let command = [
        "cluster",
        "replace-node",
        &first_id,
        "--wait",
        "1s",
        "--timeout",
        "3s",
    ];
    assert!(!cluster.run_command(&command).await.status.success());
    let end = Instant::now() + 4 * SHORT_SILENCE;
    while Instant::now() < end {
        assert_eq!(
            cluster.members(survivor).await,
            Some((vec![1, 2, 3], vec![]))
        );
        assert_eq!(cluster.client(first).try_grant("r", 1_000).await, None);
    }
    for node in [first, second] {
        assert_eq!(cluster.members(node).await, Some((vec![], vec![])));
    }

    // The other two have seen the cluster, and remember it across a restart.
    cluster.lose_volume(survivor);
    for _ in 0..2 {
        cluster.start_all();
        for node in [first, second] {
            wait_until_not_ready(&cluster, node, "because it has seen one").await;
        }
        wait_until_not_ready(&cluster, survivor, "move all their data directories").await;
        cluster.kill_all();
    }

    // "Lost disks"
    for node in 1..=3 {
        std::fs::remove_dir_all(cluster.layout.data_dir(node)).unwrap();
    }
    cluster.start_all();
    assert_eq!(cluster.wait_until_all_vote().await, [1, 2, 3]);
    assert!(cluster.wait_for_grant(first, "r").await > before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_setting_a_blank_node_waits_for_the_command_that_it_names() {
    let (mut cluster, [leader, lost, other]) = start(|cluster| {
        cluster.omit_node_ids();
        cluster.replace_after(SHORT_SILENCE);
    })
    .await;
    let refused = cluster
        .run_command(&["cluster", "replace-node", &other.to_string()])
        .await;
    assert_eq!(refused.status.code(), Some(3), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("needs no replacement"));

    cluster.lose_volume(lost);
    cluster.start(lost);
    let text = wait_until_not_ready(&cluster, lost, "replace-node").await;
    tokio::time::sleep(3 * SHORT_SILENCE).await;
    assert_eq!(cluster.members(leader).await, Some((vec![1, 2, 3], vec![])));
    let command = printed_commands(&text).remove(0);
    let mut arguments: Vec<_> = command.iter().map(String::as_str).collect();
    arguments.extend(["--output", "json"]);
    let replaced = cluster.run_command(&arguments).await;
    let json: serde_json::Value = serde_json::from_slice(&replaced.stdout).unwrap();
    let expected = serde_json::json!({"outcome": "replaced", "node_id": lost, "new_node_id": 4});
    assert_eq!(json, expected);
    cluster.wait_until_all_vote().await;

    // The cluster finishes what an interrupted command has started.
    cluster.lose_volume(lost);
    cluster.start(lost);
    let endpoints = cluster.endpoints();
    let mut command = fencepost(&["cluster", "replace-node", "4", "--endpoints", &endpoints]);
    let command = Process::spawn(&mut command);
    wait_for_members(&cluster, &|voters, learners| {
        [voters, learners].concat().contains(&5)
    })
    .await;
    command.kill();
    assert!(cluster.wait_until_all_vote().await.contains(&5));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_blank_node_at_a_new_address_is_added_with_the_command_that_it_names() {
    let (mut cluster, [leader, ..]) = start(automatic).await;
    let peers = cluster.layout.peer_list(1..=5);
    cluster.start_with(
        4,
        &with_flag(cluster.initial_member_args(4), "peers", peers),
    );
    let text = wait_until_not_ready(&cluster, 4, "add-node 6").await;
    run_named_command(&cluster, &text).await;
    eventually("the node votes", TIMEOUT, async || {
        (cluster.members(leader).await?.0 == [1, 2, 3, 6]).then_some(())
    })
    .await;
}

/// The entry in `peers` is not the id of a node that has replaced another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_node_without_a_fixed_id_names_no_member_to_remove() {
    let (mut cluster, [_, damaged, _]) = start(automatic).await;
    cluster.kill(damaged);
    let data = cluster.layout.data_dir(damaged);
    std::fs::write(data.join("IDENTITY"), "x").unwrap();
    let arguments = cluster.initial_member_args(damaged);
    let (_, log) = run_until_exit(&mut cluster, damaged, &arguments).await;
    assert!(
        log.contains("move it away") && !log.contains("remove-node"),
        "{log}"
    );
    std::fs::rename(&data, data.with_extension("old")).unwrap();
    cluster.start(damaged);
    assert!(cluster.wait_until_all_vote().await.contains(&4));
}
