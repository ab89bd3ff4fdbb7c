//! A rolling upgrade from the last release and back, with the load and the checks of the chaos tests.
//!
//! In each mixed cluster, each version leads, sends a snapshot to the other, adds and removes a voter of the other, and hands
//! over to it. While an old node leads, a new one must serve every call of the JSON API, and claim a grant from the queue.
//!
//! A cluster of the last release is finalized or not, and keeps its level until an operator raises it. The last release
//! supports the same levels as this build, so a finalized cluster can go back too.

use std::{env, fs, process::Command, time::Duration};

use fencepost::{Client, Options, ReleaseOutcome};
use fencepost_issuer::Level;
use fencepost_proto::v1::{RenewItem, begin_revocation_response};
use fencepost_testing::{
    binary::clean_command,
    history::{
        Invocation, Outcome,
        audit::{AuditLineKind, NodeAudit},
    },
    library_locks::{hold_lock, record_lease_check},
    nodes::{Cluster, default_binary, observe::HOLDER},
    rng::Rng,
    running::Running,
    waiting::{TIMEOUT, eventually},
};
use serde_json::Value;
use tonic::Code;

use super::{
    nemesis::{GRANTS_BETWEEN_FAULTS, Nemesis},
    run_with, seed, take_snapshots_often,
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
async fn a_finalized_cluster_rolls_forward_and_back_and_loses_no_lease() {
    roll_forward_and_back(Level::GRANT_STAGES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs the last release in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn a_cluster_that_is_not_finalized_rolls_forward_and_back_and_loses_no_lease() {
    roll_forward_and_back(Level::INITIAL).await;
}

async fn roll_forward_and_back(level: Level) {
    let (old, new) = (old_binary(), default_binary());
    let read = |path| fs::read(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    assert!(read(&old) != read(&new), "{old} and {new} are one build");

    let mut cluster = Cluster::new_exclusive(3).await;
    let seconds = ELECTION_MIN.as_secs();
    cluster.set_flag("election-min", &format!("{seconds}s"));
    cluster.set_flag("election-max", &format!("{}s", 2 * seconds));
    take_snapshots_often(&mut cluster);
    start_old(&mut cluster, level).await;
    let summary = run_with(cluster, &Rng::new(seed()), async |nemesis| {
        let (endpoints, recorder) = (nemesis.cluster.endpoints(), nemesis.recorder);
        let client = Client::connect(endpoints.split(','), Options::default()).unwrap();
        let (mut locks, mut guest) = (Vec::new(), 3);
        let mut stages = Stages::new(level);
        stages.add(nemesis.cluster).await;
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
                        stages.add(nemesis.cluster).await;
                        send_snapshot(nemesis, leader, follower).await;
                        guest += 1;
                        add_and_remove(nemesis, guest, if is_leader_old { &new } else { &old })
                            .await;
                        hand_over_to(nemesis, follower).await;
                        stages.assert_kept(nemesis.cluster).await;
                    }
                }
                for (id, held) in &locks {
                    held.check().unwrap();
                    record_lease_check(recorder, *id, held);
                }
            }
            stages.assert_kept(nemesis.cluster).await;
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
    for level in [Level::INITIAL, Level::GRANT_STAGES] {
        let mut cluster = Cluster::patient().await;
        start_old(&mut cluster, level).await;
        for node in cluster.initial_members() {
            restart_as(&mut cluster, node, &default_binary()).await;
        }
        let follower = cluster.wait_until_ready().await % 3 + 1;
        use_old_commands(&cluster, follower, level);
    }
}

fn use_old_commands(cluster: &Cluster, follower: u64, level: Level) {
    let run = |arguments: &[&str]| {
        let output = old_command(cluster, follower, arguments).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let json = |arguments: &[&str]| -> Value {
        serde_json::from_str(&run(&[&["--output", "json"], arguments].concat())).unwrap()
    };

    let grant = json(&["acquire", "jobs", "-H", "anna", "--take-over"]);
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

    let is_finalized = level == Level::GRANT_STAGES;
    run(&["hold", "nightly", "--at-least", "1h", "--", "true"]);
    let grant = json(&["inspect", "nightly"])["grant"].take();
    assert_eq!(grant["finished"], is_finalized);
    let token = grant["token"].as_str().unwrap();
    run(&["revoke", "nightly", token, "--now"]);
    assert_eq!(json(&["cluster", "status"])["finalize_due"], !is_finalized);
    assert_eq!(json(&["cluster", "finalize"])["already"], is_finalized);

    let token = run(&["acquire", "dead", "--ttl", "5s", "--quiet"]);
    run(&["revoke", "dead", &token]);
    assert_eq!(json(&["inspect", "dead"])["free"], true);
}

#[tokio::test]
#[ignore = "needs the last release in FENCEPOST_OLD_BINARY; `.ci/run upgrade` builds one"]
async fn either_version_finalizes_a_mixed_cluster_and_revokes_a_holder_of_the_last_release() {
    for is_leader_new in [false, true] {
        let mut cluster = Cluster::patient().await;
        start_old(&mut cluster, Level::INITIAL).await;
        restart_as(&mut cluster, 1, &default_binary()).await;
        let (leader, follower) = if is_leader_new { (1, 2) } else { (2, 1) };
        transfer_leadership(&cluster, leader).await;
        let node = cluster.client(follower).with_deadline(TIMEOUT);
        let finalized = node.finalize().await.unwrap();
        assert_eq!(
            (finalized.level, finalized.already),
            (Level::GRANT_STAGES.get(), false)
        );
        revoke_old_holder(&cluster, leader).await;

        let mut stages = Stages::new(Level::GRANT_STAGES);
        stages.add(&cluster).await;
        restart_as(&mut cluster, 1, &old_binary()).await;
        transfer_leadership(&cluster, 1).await;
        stages.assert_kept(&cluster).await;
        cluster.wait_until_caught_up().await;
    }
}

async fn revoke_old_holder(cluster: &Cluster, leader: u64) {
    let node = cluster.client(leader).with_deadline(TIMEOUT);
    let start = |arguments: &[&str]| Running::start(&mut old_command(cluster, leader, arguments));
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

/// Grants that are finished or revoked. Only a finalized cluster stores these stages.
struct Stages {
    level: Level,
    /// The number of grants of each kind.
    count: usize,
}

impl Stages {
    fn new(level: Level) -> Self {
        Self { level, count: 0 }
    }

    fn are_stored(&self) -> bool {
        self.level >= Level::GRANT_STAGES
    }

    /// Finishes one grant and revokes another, through each node.
    async fn add(&mut self, cluster: &Cluster) {
        for node in cluster.initial_members() {
            let node = cluster.client(node).with_deadline(TIMEOUT);
            let grant = async |kind: &str| {
                let resource = format!("stages/{kind}/{}", self.count);
                let token = node.try_grant(&resource, 3_600_000).await;
                (resource, token.expect("a grant"))
            };
            let (resource, token) = grant("finished").await;
            let finish = RenewItem {
                resource,
                holder: HOLDER.into(),
                token,
                ttl_ms: 0,
                finished: true,
            };
            node.renew(finish).await.unwrap();
            let (resource, token) = grant("revoked").await;
            let refusal = node.begin_revocation(&resource, token).await.err();
            let expected = (!self.are_stored()).then_some(Code::FailedPrecondition);
            assert_eq!(refusal.map(|status| status.code()), expected);
            self.count += 1;
        }
    }

    /// Checks the level of each node, and the grants that the leader has.
    async fn assert_kept(&self, cluster: &Cluster) {
        assert_level(cluster, self.level).await;
        let leader = cluster.wait_until_ready().await;
        let leader = cluster.client(leader).with_deadline(TIMEOUT);
        let stored = self.are_stored();
        for (kind, expected) in [
            ("finished", (stored, None)),
            ("revoked", (false, stored.then(|| "test".to_owned()))),
        ] {
            let listed = leader.list_after(&format!("stages/{kind}/"), 0).await;
            let grants = listed.unwrap().grants.into_iter();
            let stages = grants.map(|it| (it.finished, it.revocation.map(|it| it.reason)));
            assert_eq!(stages.collect::<Vec<_>>(), vec![expected; self.count]);
        }
    }
}

/// Starts three nodes of the last release, whose cluster has this level.
async fn start_old(cluster: &mut Cluster, level: Level) {
    // A debug build imitates an earlier release with this variable.
    let limited = [format!("FENCEPOST_TEST_LEVEL_MAX={level}"), old_binary()];
    for node in cluster.initial_members() {
        cluster.use_binary(node, "env");
        let arguments = [&limited[..], &cluster.initial_member_args(node)].concat();
        cluster.start_with(node, &arguments);
    }
    // A cluster that has issued a token no longer raises its level by itself.
    assert_level(cluster, level).await;
    cluster.wait_for_grant(1, "first").await;
    cluster.use_default_join();
    for node in cluster.initial_members() {
        restart_as(cluster, node, &old_binary()).await;
    }
    assert_level(cluster, level).await;
}

async fn assert_level(cluster: &Cluster, level: Level) {
    for node in cluster.initial_members() {
        let what = format!("node {node} has level {level}");
        eventually(&what, TIMEOUT, async || {
            (cluster.status(node).await?.level == level.get()).then_some(())
        })
        .await;
    }
}

/// Restarts a node of an idle cluster with another build.
async fn restart_as(cluster: &mut Cluster, node: u64, binary: &str) {
    assert_eq!(cluster.terminate(node).await, 0);
    cluster.use_binary(node, binary);
    cluster.start(node);
    cluster.wait_until_ready().await;
    cluster.wait_until_caught_up().await;
}

/// A command of the last release that knows only this node.
fn old_command(cluster: &Cluster, node: u64, arguments: &[&str]) -> Command {
    let mut command = clean_command(old_binary());
    let address = cluster.layout.client_address(node).to_string();
    command.env("FENCEPOST_ENDPOINTS", address).args(arguments);
    command
}

fn old_binary() -> String {
    env::var("FENCEPOST_OLD_BINARY")
        .expect("FENCEPOST_OLD_BINARY is a debug build of the last release")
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
    if transfer_leadership(nemesis.cluster, node).await {
        nemesis
            .wait_for_grants(GRANTS_BETWEEN_FAULTS, TIMEOUT)
            .await;
    }
}

/// Makes a node the leader. Returns false if it already leads.
async fn transfer_leadership(cluster: &Cluster, node: u64) -> bool {
    let leader = cluster.wait_until_ready().await;
    if leader == node {
        return false;
    }
    println!("node {leader} hands over to node {node}");
    let client = cluster.client(leader).with_deadline(ELECTION_MIN);
    client.transfer_leader(node).await.unwrap();
    eventually("the chosen node takes over", ELECTION_MIN, async || {
        cluster.agreed_leader().await.filter(|new| *new == node)
    })
    .await;
    true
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
