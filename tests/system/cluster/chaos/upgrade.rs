//! A rolling upgrade from an older build and back, with the load and the checks of the chaos tests.
//!
//! In each mixed cluster, each version leads, sends a snapshot to the other, adds and removes a voter of the other, and hands
//! over to it. While an old node leads, a new one must serve every call of the JSON API, and claim a grant from the queue.

use std::{env, fs, time::Duration};

use fencepost::{Client, Options, ReleaseOutcome, ResumeError, grant::Ttl};
use fencepost_proto::v1::{ListLocksRequest, locks_client::LocksClient};
use fencepost_testing::{
    binary::fencepost,
    history::{
        Invocation, Outcome,
        audit::{AuditLineKind, NodeAudit},
    },
    json_api::JsonConnection,
    library_locks::{hold_lock, record_lease_check},
    nodes::{Cluster, default_binary},
    process::Process,
    rng::Rng,
    waiting::{TIMEOUT, eventually},
};
use tonic::Code;

use super::{
    nemesis::{GRANTS_BETWEEN_FAULTS, Nemesis},
    run_with, seed, start,
};
use crate::{
    fixture::{caller, wait_for_queue},
    node_replacement::{run_command, wait_until_reachable},
};

/// The TTL of the leases that must outlast the test. Leaders of both versions renew them many times.
const TTL: Duration = Duration::from_secs(5);

/// So long that only a handover changes the leader, and that an election cannot be mistaken for a handover.
const ELECTION_MIN: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs an older build in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn a_rolling_upgrade_and_downgrade_lose_no_lease() {
    let old = env::var("FENCEPOST_OLD_BINARY")
        .expect("FENCEPOST_OLD_BINARY must be the path of an older build of fencepost");
    let new = default_binary();
    let read = |path| fs::read(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert!(read(&old) != read(&new), "{old} and {new} are one build");

    let mut cluster = Cluster::new_exclusive(3).await;
    let seconds = ELECTION_MIN.as_secs();
    cluster.set_flag("election-min", &format!("{seconds}s"));
    cluster.set_flag("election-max", &format!("{}s", 2 * seconds));
    for node in cluster.initial_members() {
        cluster.use_binary(node, &old);
    }
    start(&mut cluster);
    let summary = run_with(cluster, &Rng::new(seed()), async |nemesis| {
        let (endpoints, recorder) = (nemesis.cluster.endpoints(), nemesis.recorder);
        let client = Client::connect(endpoints.split(','), Options::default()).unwrap();
        let (mut locks, mut guest) = (Vec::new(), 3);
        for binary in [&new, &old] {
            for node in 1..=3 {
                let id = 400 + u32::try_from(locks.len()).unwrap();
                locks.push((id, hold_lock(&client, recorder, id, TTL).await));
                replace_binary(nemesis, node, binary).await;
                // Node 3 is replaced last, so until then it has the other version.
                if node != 3 {
                    for (leader, follower) in [(node, 3), (3, node)] {
                        hand_over_to(nemesis, leader).await;
                        let is_leader_old = (leader == node) == (*binary == old);
                        if is_leader_old {
                            call_over_http(nemesis, id, leader, follower).await;
                        }
                        send_snapshot(nemesis, leader, follower).await;
                        guest += 1;
                        add_and_remove(nemesis, guest, if is_leader_old { &new } else { &old })
                            .await;
                        hand_over_to(nemesis, follower).await;
                    }
                }
                for (id, held) in &locks {
                    held.check().unwrap();
                    record_lease_check(recorder, *id, held);
                }
            }
        }
        for (id, held) in locks {
            let token = held.token().value().get();
            let release = Invocation::Release { token };
            let pending = recorder.invoke(id, held.resource().as_str(), release);
            assert_eq!(held.release().await.unwrap(), ReleaseOutcome::Released);
            pending.complete(Outcome::Released);
        }
        Vec::new()
    })
    .await;
    assert_eq!(summary.violations, Vec::<String>::new());
}

#[tokio::test]
#[ignore = "needs an older build in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn reads_say_what_an_old_leader_lacks() {
    let cluster = start_mixed(&[1]).await;
    let run = async |line: &str| {
        let output = cluster
            .run_command(&line.split(' ').collect::<Vec<_>>())
            .await;
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    lead(&cluster, 1).await;
    run("acquire jobs --holder anna --ttl 1h").await;
    let mut waiter = fencepost(&["acquire", "jobs", "--holder", "ben", "--wait", "1h"]);
    let _waiter = Process::spawn(waiter.args(["--endpoints", &cluster.endpoints()]));
    eventually("inspect reports the queue", TIMEOUT, async || {
        let text = run("inspect jobs").await;
        text.contains("waiting   1\n\nThe node or its leader is too old")
            .then_some(())
    })
    .await;
    assert!(run("list").await.contains(" ?  anna\n"));
    let follower = format!("http://{}", cluster.layout.client_address(2));
    let mut locks = LocksClient::connect(follower).await.unwrap();
    let refusal = locks
        .list_locks(ListLocksRequest::default())
        .await
        .unwrap_err();
    assert_eq!(refusal.code(), Code::Unimplemented, "{refusal}");

    lead(&cluster, 2).await;
    assert!(run("inspect jobs").await.ends_with("  ben\n"));
    assert!(run("history jobs").await.contains("still held  anna\n"));
}

/// It has no load, because the old nodes would refuse a part of it. All releases before 0.1.5 lack `Resume`.
#[tokio::test]
#[ignore = "needs an older build in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn a_rolling_upgrade_lets_an_earlier_ticket_resume() {
    let mut cluster = start_mixed(&[1, 2, 3]).await;
    lead(&cluster, 1).await;
    let client = Client::connect(cluster.endpoints().split(','), Options::default()).unwrap();
    let (resource, hour) = ("moved".parse().unwrap(), Ttl::from_ms(3_600_000).unwrap());
    let mut sender = client.hold(&resource).ttl(hour).await.unwrap();
    let ticket = sender.detach(hour).await.unwrap();

    for node in [2, 3, 1] {
        let Err(ResumeError::Failed(error)) = client.resume(&ticket).await else {
            panic!("an old leader has answered a resume");
        };
        assert!(error.to_string().contains("upgrade all nodes"), "{error}");
        assert!(!error.can_have_had_effect(), "{error}");
        assert_eq!(cluster.terminate(node).await, 0);
        cluster.use_binary(node, default_binary());
        cluster.start(node);
        if node != 1 {
            lead(&cluster, 1).await;
            let follower = JsonConnection::open(cluster.layout.client_address(node)).await;
            let body = ticket.parse().unwrap();
            let response = follower.unwrap().call("resume", &body).await.unwrap();
            assert_eq!(response.body["effect"], "none", "{response:?}");
            let message = response.body["message"].as_str().unwrap();
            assert!(message.contains("upgrade"), "{response:?}");
        }
    }
    cluster.wait_until_ready().await;
    let receiver = client.resume(&ticket).await.unwrap();
    assert!(receiver.token().value() > sender.token().value());
}

/// Starts three nodes, of which these run the old build.
async fn start_mixed(old_nodes: &[u64]) -> Cluster {
    let old = env::var("FENCEPOST_OLD_BINARY").expect("the path of an older build of fencepost");
    let mut cluster = Cluster::new(3).await;
    cluster.set_flag("election-min", "3s");
    cluster.set_flag("election-max", "4s");
    for node in old_nodes {
        cluster.use_binary(*node, &old);
    }
    cluster.start_all();
    cluster
}

async fn lead(cluster: &Cluster, node: u64) {
    eventually("the node leads", TIMEOUT, async || {
        let leader = cluster.wait_until_ready().await;
        if leader != node {
            // The next round finds out whether it has worked.
            let _ = cluster.client(leader).transfer_leader(node).await;
        }
        (leader == node).then_some(())
    })
    .await;
}

/// Restarts a node with another build. The node leads when it gets SIGTERM, so it also hands over by itself.
async fn replace_binary(nemesis: &mut Nemesis<'_>, node: u64, binary: &str) {
    hand_over_to(nemesis, node).await;
    let command = [
        "cluster",
        "safe-to-stop",
        &node.to_string(),
        "--wait",
        "30s",
    ];
    let output = nemesis.cluster.run_command(&command).await;
    assert!(output.status.success(), "{output:?}");
    println!("node {node} restarts as {binary}");
    assert_eq!(nemesis.cluster.terminate(node).await, 0);
    eventually("another node takes over", ELECTION_MIN, async || {
        nemesis.cluster.agreed_leader().await
    })
    .await;
    let other = (node % 3 + 1).to_string();
    let command = ["cluster", "safe-to-stop", &other];
    let output = nemesis.cluster.run_command(&command).await;
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    nemesis.cluster.use_binary(node, binary);
    restart(nemesis, node).await;
}

/// Makes each call of the JSON API at a new follower of an old leader. The waiter tries the leader first.
async fn call_over_http(nemesis: &Nemesis<'_>, round: u32, leader: u64, follower: u64) {
    println!("node {follower} serves HTTP while node {leader} leads");
    let (cluster, recorder) = (&*nemesis.cluster, nemesis.recorder);
    let term = cluster.term(leader).await;
    let (resource, ttl) = (format!("http-{round}"), 2 * TIMEOUT);
    let mut holder = caller(cluster, recorder, 1_000 + round, &[follower]);
    let mut waiter = caller(cluster, recorder, 2_000 + round, &[leader, follower]);
    let request = holder.request(&resource, ttl, Duration::ZERO);
    let mut first = holder.acquire(request, TIMEOUT).await.expect("a grant");
    assert_eq!(holder.admit(&first).await, Outcome::Admitted);

    let request = waiter.request(&resource, ttl, ttl);
    let (second, ()) = tokio::join!(waiter.acquire(request, TIMEOUT), async {
        wait_for_queue(&mut holder, &resource, 1).await;
        assert_eq!(holder.renew(&mut first).await, Outcome::Renewed);
        assert_eq!(holder.release(&first, TIMEOUT).await, Outcome::Released);
    });
    let second = second.expect("a grant from the queue");
    let found = holder.inspect(&resource).await.expect("an inspection");
    assert_eq!(found["grant"]["token"], second.token.to_string());
    assert_eq!(found["grant"]["renewals"], 1, "the node claims the grant");
    assert!(second.valid_until > recorder.now() + ttl / 2);

    assert_eq!(waiter.admit(&second).await, Outcome::Admitted);
    assert_eq!(holder.admit(&first).await, Outcome::Stale(second.token));
    let ended = Outcome::Refused("ended".into());
    assert_eq!(holder.renew(&mut first).await, ended);
    assert_eq!(waiter.release(&second, TIMEOUT).await, Outcome::Released);
    assert_eq!(cluster.wait_until_ready().await, leader);
    assert_eq!(cluster.term(leader).await, term, "there was an election");
}

async fn hand_over_to(nemesis: &Nemesis<'_>, node: u64) {
    let cluster = &*nemesis.cluster;
    let leader = cluster.wait_until_ready().await;
    if leader == node {
        return;
    }
    println!("node {leader} hands over to node {node}");
    let client = cluster.client(leader).with_deadline(ELECTION_MIN);
    client.transfer_leader(node).await.unwrap();
    eventually("the chosen node takes over", ELECTION_MIN, async || {
        cluster.agreed_leader().await.filter(|new| *new == node)
    })
    .await;
    nemesis
        .wait_for_grants(GRANTS_BETWEEN_FAULTS, TIMEOUT)
        .await;
}

async fn send_snapshot(nemesis: &mut Nemesis<'_>, leader: u64, follower: u64) {
    println!("node {leader} sends a snapshot to node {follower}");
    let path = nemesis.cluster.layout.audit_log(follower);
    let installed = || {
        let lines = NodeAudit::read(follower, &path).unwrap().lines.into_iter();
        lines
            .filter(|line| line.kind == AuditLineKind::Snapshot)
            .count()
    };
    nemesis.outdate_follower(follower, leader).await;
    let before = installed();
    restart(nemesis, follower).await;
    eventually("the follower installs a snapshot", TIMEOUT, async || {
        (installed() > before).then_some(())
    })
    .await;
    assert_eq!(nemesis.cluster.wait_until_ready().await, leader);
}

async fn add_and_remove(nemesis: &mut Nemesis<'_>, node: u64, binary: &str) {
    println!("node {node} joins as {binary}, and leaves");
    let cluster = &mut *nemesis.cluster;
    cluster.use_binary(node, binary);
    cluster.start_with(node, &cluster.joining_node_args(node));
    wait_until_reachable(cluster, node).await;
    let (id, address) = (
        node.to_string(),
        cluster.layout.peer_address(node).to_string(),
    );
    run_command(cluster, &["cluster", "add-node", &id, &address]).await;
    run_command(cluster, &["cluster", "promote", &id]).await;
    nemesis
        .wait_for_grants(GRANTS_BETWEEN_FAULTS, TIMEOUT)
        .await;
    run_command(nemesis.cluster, &["cluster", "remove-node", &id]).await;
    nemesis.cluster.kill(node);
}

/// Starts a node and waits until it has the entries that it missed.
async fn restart(nemesis: &mut Nemesis<'_>, node: u64) {
    let cluster = &mut *nemesis.cluster;
    cluster.start(node);
    let leader = cluster.wait_until_ready().await;
    let target = cluster.status(leader).await.unwrap().applied_index;
    eventually("the restarted node catches up", TIMEOUT, async || {
        (cluster.status(node).await?.applied_index > target).then_some(())
    })
    .await;
    nemesis
        .wait_for_grants(GRANTS_BETWEEN_FAULTS, TIMEOUT)
        .await;
}
