//! The commands for operators take the address of a node as well as its id.

use std::time::Duration;

use fencepost_testing::nodes::Cluster;

use crate::{
    fake_cluster::{FakeCluster, assert_says},
    finish, shell,
};

async fn with_peer_addresses(addresses: &[&str]) -> FakeCluster {
    let cluster = FakeCluster::start(addresses.len().try_into().unwrap()).await;
    for (address, id) in addresses.iter().zip(1..) {
        cluster.report(id, |member| (*address).clone_into(&mut member.peer_address));
    }
    cluster
}

#[tokio::test]
async fn addresses_work_as_people_type_them() {
    let cluster = with_peer_addresses(&[
        "fencepost-1.fencepost.locks.svc:7200",
        "fencepost-10.fencepost.locks.svc:7200",
        "[2001:db8::3]:7200",
        "Lock.East.example.org:7200",
        "lock.west.example.org:7200",
        "10.0.0.6:7200",
        "10.0.0.6:7201",
    ])
    .await;
    let client = &cluster.node(6).address;
    for (typed, id) in [
        ("fencepost-1", 1),
        ("fencepost-1:7200", 1),
        ("fencepost-10.fencepost", 2),
        ("FENCEPOST-10.fencepost.locks.svc.cluster.local.", 2),
        ("2001:DB8:0::3", 3),
        ("[2001:db8::3]", 3),
        ("[2001:db8:0:0::3]:7200", 3),
        ("lock.east", 4),
        ("https://lock.west.example.org:7200/", 5),
        ("10.0.0.6:7201", 7),
        (client, 6),
        (&client.replace("127.0.0.1", "localhost"), 6),
        ("+2", 2),
    ] {
        let run = cluster.run(&format!("cluster safe-to-stop {typed}")).await;
        assert_says(&run, 0, &format!("It is safe to stop node {id}."));
    }
    for (typed, code, message) in [
        ("lock", 2, "lock fits 2 nodes"),
        ("10.0.0.6", 2, "node 7 (voter): clients"),
        ("lock -o json", 2, r#""kind":"invalid""#),
        ("fencepost", 3, "has no node at fencepost\n"),
        ("fencepost-1:7300", 3, "peers 10.0.0.6:7200"),
        ("10.0.0 -o json", 3, r#""kind":"no_such_node""#),
        ("lock.east.example.org.test", 3, "has no node at"),
        ("0", 2, "a node id is a number from 1"),
        ("1,2", 2, "HOST or HOST:PORT"),
        ("lock:port", 2, "HOST or HOST:PORT"),
    ] {
        let run = cluster.run(&format!("cluster safe-to-stop {typed}")).await;
        assert_says(&run, code, message);
    }
}

#[tokio::test]
async fn a_node_that_answers_is_not_removed_by_its_address_alone() {
    let cluster = with_peer_addresses(&["a:7200", "b:7200", "c:7200"]).await;
    let refused = cluster.run("cluster remove-node b").await;
    assert_says(&refused, 3, "fencepost cluster remove-node 2");
    assert_eq!(cluster.node(1).count("remove_node"), 0);
    let running = cluster.run("cluster remove-node b --running").await;
    assert_says(&running, 0, "Removed node 2.");
    cluster.lose(3);
    assert_says(
        &cluster.run("cluster remove-node c").await,
        0,
        "Removed node 3.",
    );

    // A follower does not know who answers the leader.
    cluster.hide(1);
    cluster
        .node(2)
        .configure(|node| node.members[2].peer_address = "c:7200".to_owned());
    let unknown = cluster.run_at(2, "cluster remove-node c").await;
    assert_says(&unknown, 3, "no leader confirms that it is down");
}

#[tokio::test]
async fn two_members_share_an_address_during_a_replacement() {
    let cluster = with_peer_addresses(&["a:7200", "b:7200", "c:7200", "c:7200"]).await;
    // Neither of them counts for the quorum that remains.
    assert_says(&cluster.run("cluster safe-to-stop c").await, 3, "not safe");
    cluster.lose(3);
    cluster.report(4, |member| member.voter = false);
    assert_says(
        &cluster.run("cluster safe-to-stop c").await,
        0,
        "stop node 4.",
    );
    assert_says(
        &cluster.run("cluster promote c").await,
        0,
        "Node 4 has a vote",
    );
    assert_says(
        &cluster.run("cluster remove-node c").await,
        2,
        "c fits 2 nodes",
    );
    assert_eq!(cluster.node(1).count("remove_node"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_address_names_the_new_node_after_a_replacement() {
    let mut cluster = Cluster::new(3).await;
    cluster.omit_node_ids();
    cluster.replace_after(Duration::from_secs(1));
    let [_, lost, _] = cluster.start_and_grant().await;
    cluster.lose_volume(lost);
    cluster.start(lost);
    let address = cluster.layout.peer_address(lost).to_string();
    let run = async |cluster: &Cluster, script: &str| finish(&mut shell(cluster, script)).await;
    let replace = format!("fencepost cluster replace-node {address}");
    assert_says(
        &run(&cluster, &replace).await,
        0,
        &format!("Node 4 has replaced node {lost}."),
    );
    assert_says(&run(&cluster, &replace).await, 3, "needs no replacement");

    let safe = run(
        &cluster,
        &format!("fencepost cluster safe-to-stop {address} --wait 5m"),
    )
    .await;
    assert_says(&safe, 0, "It is safe to stop node 4.");

    // The node moves. The second command no longer finds the old address.
    cluster.kill(lost);
    let new = cluster.layout.peer_address(5).to_string();
    let mut arguments = cluster.initial_member_args(lost);
    for argument in &mut arguments {
        *argument = argument.replace(&address, &new);
    }
    cluster.start_with(lost, &arguments);
    for _ in 0..2 {
        let update = format!("fencepost cluster update-node {address} {new}");
        assert_says(
            &run(&cluster, &update).await,
            0,
            "Node 4 has the peer address",
        );
    }
    cluster.wait_until_all_vote().await;
    let client = cluster.layout.client_address(lost);
    let transfer = run(
        &cluster,
        &format!("fencepost cluster transfer-leader {client}"),
    )
    .await;
    assert_says(
        &transfer,
        0,
        &format!("Node 4 ({client}) is now the leader"),
    );
}
