//! `fencepost hold` on a cluster of real processes, some of which are stopped or killed.

use std::path::Path;

use fencepost::{Client, HeldLock, Inspection, Options};
use fencepost_testing::{
    binary::{self, clean_command},
    nodes::Cluster,
    running::{PATIENCE, Running, processes_naming, wait_until_gone},
    waiting::eventually,
};
use rustix::process::Signal;

use crate::{holding::with_signals, stable_cluster};

/// The output of a command that runs.
const UP: &str = "the command is up";
/// A command that runs until the file `go` exists, with a child that ends only with it.
const UNTIL_GO: &str = "sh -c 'while :; do sleep 1; done' child $1 & \
                        echo the command is up with $FENCEPOST_TOKEN; \
                        while test ! -e $1/go; do sleep 0.05; done; kill $!; exit 9";

fn hold(cluster: &Cluster, more: &[&str], files: &Path) -> Running {
    let endpoints = cluster.endpoints();
    let start = ["hold", "jobs", "--endpoints", &endpoints];
    let command = ["--", "sh", "-c", UNTIL_GO, "sh", files.to_str().unwrap()];
    let arguments = [&start[..], more, &command[..]].concat();
    Running::start(&mut with_signals("--default-signal", &arguments))
}

fn client(cluster: &Cluster) -> Client {
    let endpoints = cluster.endpoints();
    Client::connect(endpoints.split(','), Options::default().timeout(PATIENCE)).unwrap()
}

/// Acquires the resource as another holder, waiting in the queue.
async fn acquire_as_other_holder(cluster: &Cluster) -> HeldLock {
    let (resource, holder) = ("jobs".parse().unwrap(), "else".parse().unwrap());
    let client = client(cluster);
    let hold = client.hold(&resource).take_over(&holder);
    hold.wait(PATIENCE).await.unwrap()
}

/// Parses the token from the output of a command.
fn token(line: &str) -> u64 {
    line.rsplit(' ').next().unwrap().parse().unwrap()
}

fn go(files: &Path) {
    std::fs::write(files.join("go"), "").unwrap();
}

/// The state of the resource.
async fn inspect(cluster: &Cluster) -> serde_json::Value {
    let endpoints = cluster.endpoints();
    let args = ["inspect", "jobs", "-o", "json", "--endpoints", &endpoints];
    crate::fencepost(&args).await.json()
}

/// Waits until the state of the resource is as wanted.
async fn wait_for_state(cluster: &Cluster, wanted: impl Fn(&Inspection) -> bool) {
    let (client, resource) = (client(cluster), "jobs".parse().unwrap());
    eventually("the resource has the wanted state", PATIENCE, async || {
        wanted(&client.inspect(&resource).await.ok()?).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_command_of_a_stopped_fencepost_ends_before_the_next_grant() {
    // As in consul#9788, where a protected child ran at the same time as the new holder.
    let (cluster, files) = (stable_cluster().await, tempfile::tempdir().unwrap());
    let mut stopped = hold(&cluster, &["--ttl", "3s"], files.path());
    let first = token(&stopped.wait_for(UP));
    stopped.signal(Signal::STOP);
    let held = acquire_as_other_holder(&cluster).await;
    let mut left = processes_naming(files.path());
    // The stopped `fencepost` process also has the path in its arguments.
    left.retain(|pid| *pid != stopped.pid().to_string());
    assert_eq!(left, Vec::<String>::new());
    assert!(held.token().value().get() > first);
    stopped.signal(Signal::CONT);
    assert_eq!(stopped.end().code(), Some(124), "{}", stopped.printed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_quorum_the_command_ends_before_the_next_grant() {
    let (mut cluster, files) = (Cluster::start_three().await, tempfile::tempdir().unwrap());
    let mut cut_off = hold(&cluster, &["--ttl", "3s"], files.path());
    let first = token(&cut_off.wait_for(UP));
    for node in [1, 2] {
        cluster.process(node).pause();
    }
    assert_eq!(cut_off.end().code(), Some(124), "{}", cut_off.printed());
    assert_eq!(processes_naming(files.path()), Vec::<String>::new());
    for node in [1, 2] {
        cluster.process(node).resume();
    }
    assert!(
        acquire_as_other_holder(&cluster)
            .await
            .token()
            .value()
            .get()
            > first
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_survives_the_loss_of_the_leader() {
    let (mut cluster, files) = (Cluster::start_three().await, tempfile::tempdir().unwrap());
    let mut running = hold(&cluster, &["--ttl", "8s"], files.path());
    running.wait_for(UP);
    cluster.kill(cluster.wait_until_ready().await);
    wait_for_state(&cluster, |found| {
        found
            .grant
            .as_ref()
            .is_some_and(|grant| grant.renewals >= 2)
    })
    .await;
    go(files.path());
    assert_eq!(running.end().code(), Some(9), "{}", running.printed());
    wait_until_gone(files.path());
    assert_eq!(inspect(&cluster).await["free"], true);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_commands_run_one_after_the_other() {
    let cluster = stable_cluster().await;
    let files = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let mut first = hold(&cluster, &[], files[0].path());
    let before = token(&first.wait_for(UP));
    let mut second = hold(&cluster, &["--wait", "60s"], files[1].path());
    wait_for_state(&cluster, |found| found.queue == 1).await;

    let mut impatient = hold(&cluster, &["--wait", "200ms"], files[2].path());
    assert_eq!(impatient.end().code(), Some(123), "{}", impatient.printed());
    let output = impatient.printed();
    assert!(
        output.contains("did not become free in time: it is held by "),
        "{output}"
    );

    let mut interrupted = hold(&cluster, &["--wait", "60s"], files[3].path());
    wait_for_state(&cluster, |found| found.queue == 2).await;
    interrupted.signal(Signal::INT);
    assert_eq!(interrupted.end().code(), Some(130));
    // The request has left the queue, and is not only silent.
    assert_eq!(inspect(&cluster).await["queue"], 1);

    assert!(!second.printed().contains(UP));
    go(files[0].path());
    assert_eq!(first.end().code(), Some(9), "{}", first.printed());
    let after = token(&second.wait_for(UP));
    assert!(after > before);
    go(files[1].path());
    assert_eq!(second.end().code(), Some(9), "{}", second.printed());
}

/// The lease lasts an hour, so only the release of `hold` can pass the lock on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_command_without_a_watch_ends_and_releases_despite_its_minimum() {
    let (mut cluster, files) = (Cluster::new(1).await, tempfile::tempdir().unwrap());
    cluster.set_flag("max-watchers", "1");
    cluster.start_and_wait().await;
    let mut other_watch = client(&cluster).watch(fencepost::WatchOptions::prefix(""));
    other_watch.next().await.unwrap().unwrap();
    let options = ["--at-least", "1h", "--keep-after-failure"];
    let mut revoked = hold(&cluster, &options, files.path());
    let token = token(&revoked.wait_for(UP)).to_string();
    revoked.wait_for("cannot watch jobs");

    let output = cluster.run_command(&["revoke", "jobs", &token]).await;
    assert!(output.status.success(), "{output:?}");
    let _next = acquire_as_other_holder(&cluster).await;
    assert_eq!(revoked.end().code(), Some(124), "{}", revoked.printed());
    assert!(
        revoked.printed().contains("the grant is revoked"),
        "{}",
        revoked.printed()
    );
    wait_until_gone(files.path());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_and_a_take_over_end_the_command_immediately() {
    let (cluster, files) = (stable_cluster().await, tempfile::tempdir().unwrap());
    // The next renewal is far away.
    let mut revoked = hold(&cluster, &["--ttl", "1h"], files.path());
    let token = token(&revoked.wait_for(UP)).to_string();
    let endpoints = cluster.endpoints();
    let revoke = ["revoke", "jobs", &token, "--reason", "it hangs"];
    let run = crate::fencepost(&[&revoke[..], &["--endpoints", &endpoints]].concat()).await;
    assert_eq!(run.code, Some(0), "{}", run.stderr);
    assert_eq!(revoked.end().code(), Some(124), "{}", revoked.printed());
    let reason = "the grant is revoked, because: it hangs";
    assert!(revoked.printed().contains(reason), "{}", revoked.printed());
    wait_until_gone(files.path());

    // Two commands with the same name exclude each other, unless the second one takes over.
    let named = ["--ttl", "1h", "--holder", "me"];
    let take_over = [&named[..], &["--take-over"]].concat();
    let mut first = hold(&cluster, &take_over, files.path());
    first.wait_for(UP);
    let mut refused = hold(&cluster, &named, files.path());
    assert_eq!(refused.end().code(), Some(123), "{}", refused.printed());
    let mut second = hold(&cluster, &take_over, files.path());
    second.wait_for(UP);
    assert_eq!(first.end().code(), Some(124), "{}", first.printed());
    assert!(
        first.printed().contains("superseded"),
        "{}",
        first.printed()
    );
    go(files.path());
    assert_eq!(second.end().code(), Some(9), "{}", second.printed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resource_stays_locked_for_the_rest_of_the_least_time() {
    let (cluster, files) = (stable_cluster().await, tempfile::tempdir().unwrap());
    go(files.path());
    let options = ["--ttl", "1h", "--at-least", "1m", "--keep-after-failure"];
    let mut short = hold(&cluster, &options, files.path());
    assert_eq!(short.end().code(), Some(9), "{}", short.printed());
    let mut late = hold(&cluster, &["--at-least", "1m"], files.path());
    assert_eq!(late.end().code(), Some(123), "{}", late.printed());
    let state = inspect(&cluster).await;
    let remaining = state["grant"]["remaining_ms"].as_u64().unwrap();
    assert!(remaining <= 60_000, "the lease was not shortened: {state}");
}

/// `timeout` leaves the command's group empty. In a new namespace, the script can give that id to a bystander.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_gets_the_id_of_the_empty_group_is_left_alone() {
    let cluster = stable_cluster().await;
    for (index, end) in ["echo >fifo; wait $hold", "kill -9 $hold"]
        .iter()
        .enumerate()
    {
        let script = format!(
            r#"set -e; mkfifo fifo
            "$0" hold jobs-{index} --endpoints "$1" -- bash -c 'echo $$ >group; timeout 600 cat fifo &' 2>log & hold=$!
            until grep -qs remaining log; do sleep 0.05; done
            read group <group; echo $((group - 1)) >/proc/sys/kernel/ns_last_pid
            setsid sleep 600 & test $! = $group
            until kill -0 -- -$group; do sleep 0.05; done
            {end}
            while grep -qsa 'watchdo[g]' /proc/[0-9]*/cmdline; do sleep 0.05; done
            kill $group; wait $group || echo "the bystander ended with $?""#
        );
        let files = tempfile::tempdir().unwrap();
        let mut command = clean_command("unshare");
        command
            .args([
                "--pid",
                "--kill-child",
                "--mount-proc",
                "bash",
                "-c",
                &script,
            ])
            .args([binary::path(), &cluster.endpoints()])
            .current_dir(files.path());
        Running::start(&mut command).wait_for("the bystander ended with 143");
    }
}
