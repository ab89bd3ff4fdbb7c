//! A rolling upgrade from the last release and back, with the load and the checks of the chaos tests.
//!
//! In each mixed cluster, each version leads, sends a snapshot to the other, adds and removes a voter of the other, and hands
//! over to it. While an old node leads, a new one must serve every call of the JSON API, and claim a grant from the queue.
//! No call may add a command to the log that the last release lacks, until an operator finalizes the upgrade.

use std::{env, fs, process::Command, time::Duration};

use fencepost::{Client, HeldLock, Options, ReleaseOutcome};
use fencepost_issuer::Level;
use fencepost_proto::v1::begin_revocation_response;
use fencepost_testing::{
    binary::clean_command,
    history::{
        Invocation, Outcome,
        audit::{AuditLineKind, NodeAudit},
    },
    library_locks::{hold_lock, record_lease_check},
    nodes::{Cluster, default_binary},
    rng::Rng,
    running::Running,
    waiting::{TIMEOUT, eventually},
};
use serde_json::Value;
use tonic::{Code, Status};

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
#[ignore = "needs the last release in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn a_rolling_upgrade_and_downgrade_lose_no_lease() {
    let (old, new) = (old_binary(), default_binary());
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
    // The versions differ in this default.
    cluster.use_default_join();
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
                        assert_cannot_finalize(nemesis.cluster).await;
                        assert_cannot_begin_revocation(nemesis.cluster, &locks[0].1).await;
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
            assert_cannot_begin_revocation(nemesis.cluster, &locks[0].1).await;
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
#[ignore = "needs the last release in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn the_commands_of_the_last_release_work_with_new_nodes() {
    let mut cluster = Cluster::new(3).await;
    cluster.start_all();
    let follower = cluster.wait_until_ready().await % 3 + 1;
    let run = |arguments: &[&str]| {
        let output = old_command(&cluster, follower, arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };

    let grant = run(&["acquire", "jobs", "-H", "anna", "--output", "json"]);
    let grant: Value = serde_json::from_str(&grant).unwrap();
    let first = grant["token"].as_str().unwrap();
    run(&["renew", "jobs", first, "-H", "anna"]);
    assert!(run(&["inspect", "jobs"]).contains("anna"));
    assert!(run(&["list"]).contains("anna"));
    let ticket = run(&["detach", "jobs", first, "-H", "anna", "--keep", "1h"]);
    let second = run(&[
        "hold",
        "--resume",
        &ticket,
        "--",
        "printenv",
        "FENCEPOST_TOKEN",
    ]);
    assert!(second.parse::<u64>().unwrap() > first.parse().unwrap());
    assert!(run(&["history", "jobs"]).contains(&second));

    // This holder waits in the queue until the lease before it has expired.
    run(&["acquire", "jobs", "-H", "ben", "--ttl", "2s"]);
    run(&["hold", "jobs", "--wait", "30s", "--", "true"]);
    run(&["hold", "catalog", "--shared", "--", "true"]);
    run(&["cluster", "status"]);
}

#[tokio::test]
#[ignore = "needs the last release in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn a_finalized_cluster_revokes_a_holder_of_the_last_release() {
    let mut cluster = Cluster::patient().await;
    for node in cluster.initial_members() {
        cluster.use_binary(node, old_binary());
    }
    cluster.start_and_grant().await;
    cluster.use_default_join();
    for node in cluster.initial_members() {
        assert_cannot_finalize(&cluster).await;
        assert_eq!(cluster.terminate(node).await, 0);
        cluster.use_binary(node, default_binary());
        cluster.start(node);
        cluster.wait_until_ready().await;
    }
    let leader = cluster.wait_until_ready().await;
    let node = cluster.client(leader).with_deadline(TIMEOUT);
    let finalized = node.finalize().await.unwrap();
    assert_eq!(
        (finalized.level, finalized.already),
        (Level::NEWEST.get(), false)
    );

    let start = |arguments: &[&str]| Running::start(&mut old_command(&cluster, leader, arguments));
    let mut watch = start(&["watch", "jobs", "--output", "json"]);
    eventually("the watch has begun", TIMEOUT, async || {
        node.try_grant("jobs/probe", 600_000).await?;
        watch.printed().contains("granted").then_some(())
    })
    .await;
    let job = "echo working; exec sleep 600";
    let mut hold = start(&["hold", "jobs", "--ttl", "10s", "--", "sh", "-c", job]);
    hold.wait_for("working");
    let grant = node.inspect("jobs").await.unwrap().grant.unwrap();
    let token = grant.token.unwrap().value;
    let outcome = node.begin_revocation("jobs", token).await.unwrap().outcome;
    let is_pending = matches!(
        outcome,
        Some(begin_revocation_response::Outcome::Pending(_))
    );
    assert!(is_pending, "{outcome:?}");

    assert_eq!(hold.end().code(), Some(124), "{}", hold.printed());
    assert!(hold.printed().contains("revoked"), "{}", hold.printed());
    assert!(watch.wait_for("revoked").contains(&token.to_string()));
    let next = cluster.wait_for_grant(leader, "jobs").await;
    watch.wait_for(&next.to_string());
}

/// An old node knows neither call. A new one refuses it, or passes on the answer of its old leader.
#[track_caller]
fn assert_refused(result: Result<(), Status>) {
    let status = result.expect_err("a refusal");
    let codes = [Code::Unimplemented, Code::FailedPrecondition];
    assert!(codes.contains(&status.code()), "{status:?}");
}

async fn assert_cannot_finalize(cluster: &Cluster) {
    for node in cluster.initial_members() {
        let node = cluster.client(node).with_deadline(TIMEOUT);
        assert_refused(node.finalize().await.map(drop));
    }
}

async fn assert_cannot_begin_revocation(cluster: &Cluster, held: &HeldLock) {
    let (resource, token) = (held.resource().as_str(), held.token().value().get());
    for node in cluster.initial_members() {
        let node = cluster.client(node).with_deadline(TIMEOUT);
        assert_refused(node.begin_revocation(resource, token).await.map(drop));
    }
}

/// A command of the last release that knows only this node.
fn old_command(cluster: &Cluster, node: u64, arguments: &[&str]) -> Command {
    let mut command = clean_command(old_binary());
    let address = cluster.layout.client_address(node).to_string();
    command.env("FENCEPOST_ENDPOINTS", address).args(arguments);
    command
}

fn old_binary() -> String {
    env::var("FENCEPOST_OLD_BINARY").expect("FENCEPOST_OLD_BINARY is a build of the last release")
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
